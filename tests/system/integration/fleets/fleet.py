"""One seed's group: it follows its plan during a fault, and must then recover without further help.

A later deployment would replace a stuck member and hide the fault. So after each episode the members stay as they are, and within
`RECOVERY_S_MAX` the stopped ones must have closed, the coordinator must report a stable group of the others, a new job in every partition
must be handled, and every earlier job must be handled or in the DLQ.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Mapping
from typing import Final

from confluent_kafka import Producer

from odradek.client import Admin, ClientError, NewTopic, Resource, ResourceType, entity
from tests.support.polling import until
from tests.support.runnable_clock import RunnableClock
from tests.system.integration.fleets.hosts import Host, Member
from tests.system.integration.fleets.jobs import DELIVERIES_MAX, PARTITIONS_COUNT, Jobs
from tests.system.integration.fleets.librdkafka_log import ASSIGNED_WHILE_CLOSING
from tests.system.integration.fleets.plan import UNLIMITED, Episode, FleetPlan, Quota, Start, Stop

# Longer than a client's request timeout plus a session, and much shorter than the rebalance timeout.
RECOVERY_S_MAX: Final = 90
CHECK_S: Final = 0.5
# A static member whose predecessor could not reach the coordinator fails with this error until that session has expired.
UNRELEASED_INSTANCE: Final = ("UnreleasedInstanceId", "instance ID is still used", "UNRELEASED_INSTANCE_ID")
# Faults that the clients also have with Apache Kafka. tests/system/conformance/FINDINGS.md explains them.
CLIENT_FAULTS: Final = {"librdkafka": ("Failed to fetch committed offsets", ASSIGNED_WHILE_CLOSING), "java": ("UnknownMemberIdException",)}
# A member's log is read only if the member has not closed by then.
INSPECT_AFTER_S: Final = 5.0
RESTART_PAUSE_S: Final = 2.0


class SeedFailed(Exception):
    """The group has violated a guarantee."""


async def set_quota(admin: Admin, client_id: str | None, key: str, value: float | None) -> None:
    """The admin client does not repeat a change after a controller failover, but this one is idempotent."""

    async def attempt() -> ClientError | None:
        try:
            (await admin.quotas.alter({entity(client_id=client_id): {key: value}})).all()
        except ClientError as error:
            return error
        return None

    await until(attempt, "a quota change", accept=lambda error: error is None)


class Fleet:
    def __init__(self, seed: int, admin: Admin, producer: Producer, hosts: Mapping[str, Host], clock: RunnableClock) -> None:
        self.plan = FleetPlan(seed)
        self.name = f"fleet-{seed}"
        self.dead_letter_topic = f"dlq.{self.name}"
        self.jobs = Jobs(self.name, producer, random.Random(f"jobs {seed}"), is_share=self.plan.is_share)
        self.history: list[str] = []
        self.failure: str | None = None
        self.recovery_s_max = 0.0
        self.client_faults_count = 0
        self._admin = admin
        self._hosts = hosts
        self._clock = clock
        self._starts: dict[str, Start] = {}
        self._members: dict[str, Member] = {}
        # A member's task ends when it has closed for good.
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._stopped: set[str] = set()
        self._quota: Quota | None = None
        self._recovery_start_s = 0.0

    async def create(self, *, has_backoff: bool) -> None:
        topics = {self.name: NewTopic(PARTITIONS_COUNT, 3)}
        if self.plan.is_share:
            topics[self.dead_letter_topic] = NewTopic(1, 3, {"errors.deadletterqueue.group.enable": "true"})
        (await self._admin.create_topics(topics)).all()
        if self.plan.is_share:
            settings = {
                "share.auto.offset.reset": "earliest",
                "share.delivery.count.limit": DELIVERIES_MAX,
                "errors.deadletterqueue.topic.name": self.dead_letter_topic,
                "errors.deadletterqueue.copy.record.enable": "true",
            }
            if has_backoff:
                settings["share.redelivery.backoff.ms"] = self.plan.backoff_ms
            (await self._admin.settings.alter({Resource(ResourceType.GROUP, self.name): settings})).all()

    async def follow(self, episode: Episode, fault_at_s: float) -> None:
        for at_s, step in episode:
            await asyncio.sleep(fault_at_s + at_s - time.monotonic())
            self._note(step)
            match step:
                case Start():
                    self._starts[step.member] = step
                    self._tasks[step.member] = asyncio.create_task(self._supervise(step))
                case Stop():
                    self._stop(step.member)
                case Quota():
                    self._quota = step
                    await self._set_quota(step.key, step.value)

    def _note(self, event: object) -> None:
        self.history.append(f"{time.strftime('%H:%M:%S')} {event}")

    async def _set_quota(self, key: str, value: float | None) -> None:
        await set_quota(self._admin, self.name, key, value)

    def _stop(self, name: str) -> None:
        self._stopped.add(name)
        if name in self._members:
            self._hosts[self._starts[name].library].stop(name)

    async def _supervise(self, start: Start) -> None:
        """Run a member, and restart it as an orchestrator would if its instance id is not free yet, or after a known client fault."""
        has_predecessor = start.predecessor is not None
        if start.predecessor is not None:
            await self._tasks[start.predecessor]
        while start.member not in self._stopped:
            member = self._members[start.member] = self._hosts[start.library].start(self.name, start, self.jobs.on_handled)
            await member.closed.wait()
            self._note(f"{start.member} closed: {member.error or 'no error'}")
            if member.error is None:
                return
            if any(text in member.error for text in CLIENT_FAULTS.get(start.library, ())):
                self.client_faults_count += 1
                has_predecessor = True
            elif not (has_predecessor and any(text in member.error for text in UNRELEASED_INSTANCE)):
                self.jobs.faults.append(f"member {start.member} ({start.library}) failed: {member.error}")
                return
            await asyncio.sleep(RESTART_PAUSE_S)

    async def recover(self, after: str) -> None:
        """Wait for the group to recover. If it does not, set `failure` and stop the members."""
        if self._quota is not None:
            await self._set_quota(self._quota.key, None)
            self._quota = None
        self._recovery_start_s = self._clock.now_s()
        try:
            await self._check_recovery()
        except SeedFailed as failure:
            self.failure = f"after {after}: {failure}"
            for name in self._starts:
                self._stop(name)
        else:
            self.recovery_s_max = max(self.recovery_s_max, self._clock.now_s() - self._recovery_start_s)
            self._note(f"recovered after {after}")

    async def _check_recovery(self) -> None:
        while closing := [name for name in self._stopped if not self._tasks[name].done()]:
            await self._pause(f"members have not closed: {'; '.join(map(self._inspect_unclosed, sorted(closing)))}")
        while problem := await self._instability():
            await self._pause(problem)
        probes = self.jobs.write_to_every_partition()
        while unread := probes - self.jobs.handled:
            await self._pause(f"partitions have no reader: {self.jobs.describe(unread)}")
        while lost := self.jobs.unfinished():
            await self._pause(f"{len(lost)} jobs are neither handled nor in the DLQ: {self.jobs.describe(lost)}")
        self._check_faults()

    def _inspect_unclosed(self, name: str) -> str:
        if name not in self._members or self._clock.now_s() - self._recovery_start_s < INSPECT_AFTER_S:
            return name
        host = self._hosts[self._starts[name].library]
        return f"{name} ({host.inspect_unclosed(name, is_share=self.plan.is_share)})"

    async def _instability(self) -> str | None:
        running = [name for name, start in self._starts.items() if name not in self._stopped and start.records_max == UNLIMITED]
        describe = self._admin.share_groups.describe if self.plan.is_share else self._admin.describe_groups
        try:
            group = (await describe([self.name])).all()[self.name]
        except ClientError as error:
            return f"the group cannot be described: {error}"
        if (group.state, len(group.members)) == ("Stable", len(running)):
            return None
        return f"the members {running} do not form a stable group: {group}"

    async def _pause(self, problem: str) -> None:
        self._check_faults()
        if self._clock.now_s() - self._recovery_start_s > RECOVERY_S_MAX:
            raise SeedFailed(f"{RECOVERY_S_MAX} s later, {problem}")
        await asyncio.sleep(CHECK_S)

    def _check_faults(self) -> None:
        if self.jobs.faults:
            raise SeedFailed(self.jobs.faults[0])

    def __str__(self) -> str:
        jobs = self.jobs
        counts = f"{len(jobs.written)} jobs, {jobs.repeated_count} repeated, {len(jobs.dead_lettered)} in the DLQ"
        if self.client_faults_count:
            counts += f", {self.client_faults_count} restarts after a client's fault"
        outcome = f"FAILED {self.failure}" if self.failure else f"recovered within {self.recovery_s_max:.0f} s"
        return f"seed {self.plan.seed} ({self.plan}): {len(self._starts)} members, {counts}; {outcome}"
