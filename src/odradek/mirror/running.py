"""Runs flows until they are cancelled. A failed flow restarts from the state stored in the clusters.

A flow that has failed over waits until it is resumed, so that the other flows of its process keep running.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.errors import ClientError
from odradek.client.producer.transactions import Fenced
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.mirror.access_keeping import AccessKeeping, require_protected_target
from odradek.mirror.announcing import Announcing
from odradek.mirror.copying import Copying
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.lag_age import LagAge
from odradek.mirror.core.properties import MirrorPlan
from odradek.mirror.failover_log import FailoverLog
from odradek.mirror.groups import Groups
from odradek.mirror.metrics import FlowMetrics
from odradek.mirror.target_history import CHECK_INTERVAL_MS, TargetHistory
from odradek.mirror.topic_keeping import TopicKeeping, ready_internal
from odradek.services.cluster_role import ClusterRole
from odradek.services.core.progress import STALL_S, PartPositions
from odradek.services.fencing import is_fenced_by_restore
from odradek.services.health import ServiceHealth
from odradek.services.state_topics import compact_often

log = logging.getLogger("odradek.mirror")

STEP_MS_MAX: Final = 1_000
RESUME_CHECK_S: Final = 1.0


@final
class _FailedOver(ClientError):
    """A failover has fenced the flow."""


async def run_plan(plan: MirrorPlan, metrics: dict[str, FlowMetrics] | None = None) -> None:
    """Run all flows until cancelled. Their measurements are added to `metrics` by flow name.

    Raises:
        Fenced: another mirror has taken over one of the flows, which stops all flows of this mirror.
        SettingError: a flow would expose the records of a secured source.
    """
    if plan.ignored:
        log.warning("settings have no effect on this mirror", extra={"settings": ", ".join(plan.ignored)})
    flows = {str(flow): FlowRun(flow) for flow in plan.flows}
    if metrics is not None:
        metrics.update({name: one.metrics for name, one in flows.items()})
    runs = [asyncio.create_task(one.run(), name=name) for name, one in flows.items()]
    try:
        await asyncio.gather(*runs)
    finally:
        for task in runs:
            task.cancel()
        await asyncio.wait(runs)


@final
class FlowRun:
    """Runs one flow and restarts it after errors."""

    def __init__(self, flow: Flow, rng: random.Random | None = None) -> None:
        self.flow = flow
        self.metrics = FlowMetrics()
        self._rng = rng or random.Random()
        self._positions: dict[TopicPartition, int | None] = {}
        self._stepped_ms = 0
        self._lag_age = LagAge(0)

    @property
    def copied(self) -> int:
        """How many records were copied."""
        return self.metrics.records.total()

    async def run(self) -> None:
        """Copy until cancelled.

        Raises:
            Fenced: another mirror has taken over the flow.
            SettingError: the flow would expose the records of a secured source.
        """
        flow, self._stepped_ms = self.flow, monotonic_ms()
        self._lag_age = LagAge(monotonic_ms())
        self.metrics.lag_s = lambda: (monotonic_ms() - self._lag_age.caught_up_ms) / 1_000
        async with (
            Admin(settings=flow.source.admin()) as source,
            Admin(settings=flow.target.admin()) as target,
            ServiceHealth(f"mirror {flow} source", source.requester, self._parts, other_problems=self._problems) as reading,
            ServiceHealth(f"mirror {flow} target", target.requester, _no_parts) as writing,
        ):
            self.metrics.health = reading, writing
            async with ClusterRole(flow.source.admin()) as source_role, ClusterRole(flow.target.admin()) as target_role:
                await asyncio.gather(source_role.wait_for_standbys(), target_role.wait_for_standbys())
                while True:
                    await self._wait_while_passive({"source": source_role, "target": target_role})
                    await self._run_until_passive([source_role, target_role])

    async def _wait_while_passive(self, roles: Mapping[str, ClusterRole]) -> None:
        """A mirror of a standby would fence the mirror of its primary, and a read-only target rejects everything."""
        while passive := [(side, role) for side, role in roles.items() if role.is_passive]:
            side, role = passive[0]
            self.metrics.passive_reason = f"the {side} cluster is a standby, or a standby has taken over from it"
            log.warning("the service is passive", extra={"service": f"mirror {self.flow}", "reason": self.metrics.passive_reason})
            self.metrics.is_up, self.metrics.lag, self.metrics.blocked, self._positions = False, {}, (), {}
            await role.until(is_passive=False)
            self._stepped_ms, self._lag_age = monotonic_ms(), LagAge(monotonic_ms())
        self.metrics.passive_reason = ""

    async def _run_until_passive(self, roles: Sequence[ClusterRole]) -> None:
        copying = asyncio.create_task(self._run_with_restarts(), name=f"copy {self.flow}")
        tasks = [copying, *(asyncio.create_task(role.until(is_passive=True)) for role in roles)]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            if copying.done():
                copying.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _parts(self) -> PartPositions:
        return {f"the copy of {partition}": {partition: offset} for partition, offset in self._positions.items()}

    def _problems(self) -> list[str]:
        if self.metrics.passive_reason:
            return []
        idle_s = (monotonic_ms() - self._stepped_ms) / 1_000
        return [f"the flow has been starting or waiting for a cluster for {idle_s:.0f} s"] if idle_s >= STALL_S else []

    async def _run_with_restarts(self) -> None:
        attempt = 0
        while True:
            copied = self.copied
            try:
                await self._run_once()
            except _FailedOver:
                self.metrics.is_up = False
            except Fenced:
                raise
            except ClientError as error:
                self.metrics.is_up = False
                self.metrics.restarts += 1
                attempt = 0 if self.copied > copied else attempt + 1
                pause_ms = retry_backoff_ms(attempt, self._rng)
                log.warning("a flow was interrupted; restarting it", extra={"flow": str(self.flow), "reason": str(error)})
                await asyncio.sleep(pause_ms / 1_000)

    async def _run_once(self) -> None:
        flow = self.flow
        async with Admin(settings=flow.source.admin()) as source, Admin(settings=flow.target.admin()) as target:
            failovers = FailoverLog(flow, target)
            await self._wait_until_resumed(failovers)
            fence_count = failovers.fence_count
            await require_protected_target(flow, source, target)
            await ready_internal(target, [flow.places_topic, flow.runs_topic])
            await compact_often(target, [flow.places_topic, flow.runs_topic], log=log)
            # Only the metrics use the IDs, so a cluster that cannot be described is still mirrored.
            with suppress(ClientError):
                self.metrics.cluster_ids = (await source.describe_cluster()).cluster_id, (await target.describe_cluster()).cluster_id
            history = TargetHistory(target, flow.places_topic)
            await history.start()
            async with Announcing(flow, source, target) as announcing, Copying(flow, source, target, self.metrics) as copying:
                try:
                    await self._copy(source, target, announcing, copying, history, failovers)
                except Fenced as fenced:
                    await failovers.catch_up()
                    if failovers.fenced_ms is not None or failovers.fence_count != fence_count:
                        raise _FailedOver from fenced
                    # A restored target rejects the producer too, although no other mirror has taken over.
                    await history.check(copying.written())
                    if await is_fenced_by_restore(target, fenced):
                        raise ClientError("the target cluster was restored") from fenced
                    raise

    async def _wait_until_resumed(self, failovers: FailoverLog) -> None:
        await failovers.catch_up()
        while failovers.fenced_ms is not None:
            if not self.metrics.is_failed_over:
                log.warning(
                    "a flow has failed over; it copies nothing until it is resumed",
                    extra={"flow": str(self.flow), "help": "stop the mirror, or run `odradek mirror resume` after the failback"},
                )
            self.metrics.is_failed_over, self.metrics.lag, self.metrics.blocked = True, {}, ()
            self._positions, self._stepped_ms, self._lag_age = {}, monotonic_ms(), LagAge(monotonic_ms())
            await asyncio.sleep(RESUME_CHECK_S)
            await failovers.catch_up()
        self.metrics.is_failed_over = False

    async def _copy(
        self,
        source: AdminClient,
        target: AdminClient,
        announcing: Announcing,
        copying: Copying,
        history: TargetHistory,
        failovers: FailoverLog,
    ) -> None:
        flow = self.flow
        keeping, access = TopicKeeping(flow, source, target, copying.services), AccessKeeping(flow, source, target)
        groups = Groups(flow, source, target, announcing)
        periods_ms = flow.refresh_interval_ms, flow.checkpoint_interval_ms, flow.heartbeat_interval_ms, flow.access_interval_ms
        intervals = [Interval(one, monotonic_ms()) for one in (*periods_ms, CHECK_INTERVAL_MS)]
        refreshing, checking, beating, allowing, verifying = intervals
        copied_topics = copying.copied_topics()
        while True:
            # Topic settings, group offsets and ACLs are not written in transactions, so fencing the producer does not stop them.
            if any(timer.left_ms(monotonic_ms()) == 0 for timer in (verifying, refreshing, checking, allowing)):
                await failovers.catch_up(retries_denial=False)
                if failovers.fenced_ms is not None:
                    raise _FailedOver
            if verifying.is_due(monotonic_ms()):
                await history.check(copying.written())
            if refreshing.is_due(monotonic_ms()):
                await copying.use(topics := await keeping.refresh())
                self.metrics.targets = {partition.topic: flow.naming.in_target(partition.topic) for partition in topics.partitions}
                if not topics.copy_ids.keys() <= copied_topics:
                    # A new copy needs its denials before its first record.
                    copied_topics |= topics.copy_ids.keys()
                    allowing.expire()
            if beating.is_due(monotonic_ms()):
                announcing.heartbeat(wall_clock_ms())
            if checking.is_due(monotonic_ms()):
                await groups.step(copying.offsets, copying.origins)
            if allowing.is_due(monotonic_ms()):
                await access.step(copied_topics)
            wait_ms = min(one.left_ms(monotonic_ms()) for one in intervals)
            await copying.step(wait_ms / 1_000)
            self.metrics.is_up, self.metrics.lag = True, copying.lag()
            self._positions, self._stepped_ms = copying.positions(), monotonic_ms()
            self._lag_age.note(self._positions, self.metrics.lag, self._stepped_ms)
            if pairs := copying.last_pairs():
                announcing.offset_syncs(pairs)


async def _no_parts() -> PartPositions:
    return {}


@final
class Interval:
    """A periodic timer. An interval of 0 disables it."""

    def __init__(self, interval_ms: int, now_ms: int) -> None:
        self._interval_ms = interval_ms
        self._due_ms = now_ms

    def is_due(self, now_ms: int) -> bool:
        """Whether the timer has expired. If so, it restarts."""
        if not self._interval_ms or now_ms < self._due_ms:
            return False
        self._due_ms = now_ms + self._interval_ms
        return True

    def expire(self) -> None:
        self._due_ms = 0

    def left_ms(self, now_ms: int) -> int:
        """The time until the timer expires, capped at one second."""
        return min(max(self._due_ms - now_ms, 0), STEP_MS_MAX) if self._interval_ms else STEP_MS_MAX
