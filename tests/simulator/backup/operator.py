"""An operator runs a cluster's backup, and knows of its faults only from the status.

    python -m tests.simulator.simulate --scenario backup-operator --seconds 8

Each step is a change by the operator or a fault, and `seconds` is their number. A fault stays until the status has printed a problem and
the operator has followed its remedy, so faults overlap. The service's times are a tenth of the real ones.
`operator_checks.py` has the rules.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Final
from unittest.mock import patch

from odradek.backup import expirer, histories, lacking, lease, service, store, watch, window, writer
from odradek.backup.packing import Sizes
from odradek.backup.verification import Verification
from odradek.base.backoff import Backoff
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.health import backup as health
from odradek.health.verdict import Problem
from odradek.protocol import standby
from odradek.protocol.standby import BackupStatus
from odradek.standby.status import backup_statuses
from tests.simulator.backup import operator_checks as rules
from tests.simulator.backup.journals import TOPICS, Journals, Written
from tests.simulator.backup.locations import LARGE_OBJECT_BYTES, LOCKED, Location
from tests.simulator.backup.operator_checks import MINUTE_MS, StatusChecks, is_noticed
from tests.simulator.backup.services import EXPIRED_KEY, TAKEOVER_MS, Machine, Span, quick_takeovers, witnessed_snapshots
from tests.simulator.backup.simulation import SIZES
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import LOG_DIRECTORY
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.virtual_loop import InlineExecutor
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario
from tests.simulator.standby.region import PAUSE_S, Region, StoredRecord
from tests.simulator.standby.shared_settings import administer
from tests.simulator.standby.workload import create_all

INTERVALS_MS: Final = (800, 800, 1_500)
# The operator's first window is longer than the default, so falling back to that deletes points.
DEFAULT_WINDOW_MS: Final = 3_500
WINDOWS_MS: Final = (7_000, 10_500, 14_000)
PATIENCE_S: Final = 45
RUN_S_MAX: Final = 1_500
STEPS: Final = (
    *("restarts", "other windows", "other intervals", "new locations", "moves", "undeletes", "emptied buckets", "forced new copies"),
    *("lost services", "expired keys", "expired keys", "store outages", "stalled stores", "locked buckets", "archive rules"),
    *("lost partitions", "lost partitions", "lost partitions"),
)
SCALED: Final = (
    (health, "BACKUP_DELAY_MS_MAX", MINUTE_MS),
    (health, "BACKUP_TAKEOVER_MS", TAKEOVER_MS),
    (health, "FRESH_POINT_AGE_MS_MAX", health.FRESH_POINT_AGE_MS_MAX // 10),
    (health, "FRESH_INTERVAL_MS_MAX", health.FRESH_INTERVAL_MS_MAX // 10),
    (lease, "RETRY_S", lease.RETRY_S / 10),
    (window, "WINDOW_MS_DEFAULT", DEFAULT_WINDOW_MS),
    (histories, "LARGE_OBJECT_BYTES", LARGE_OBJECT_BYTES),
    (lacking, "INCOMPLETE_AFTER_S", 1.0),
    (service, "PROBE_INTERVAL_S", 0.8),
    (store, "FAILING_S", 0.5),
    (store, "UPLOAD_OVERDUE_S", 1.0),
    (store, "READ_OVERDUE_S", 3.0),
    (store, "RETRY_S", Backoff(0.1, 1.0)),
    (writer, "RETRY_S", Backoff(0.1, 0.4)),
    (expirer, "RETRY_S", Backoff(0.1, 6.0)),
    (watch, "BASE_CHECK_INTERVAL_S", MINUTE_MS / 1000),
    (watch, "LARGE_OBJECT_BYTES", LARGE_OBJECT_BYTES),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class OperatorPlan:
    """A lost partition is offline in a cluster of three, and corrupt on a single node."""

    steps: tuple[str, ...]
    size: int = 1
    services_count: int = 2
    sizes: Sizes = SIZES[0]
    # How often the operator reads the status after a step.
    attention_ratio: float = 0.5


def drawn_plan(seed: int, steps_count: int) -> OperatorPlan:
    rng = random.Random(f"{seed}/plan")
    steps = tuple(rng.choices(STEPS, k=steps_count))
    size = rng.choice((1, 3)) if "lost partitions" in steps else 1
    return OperatorPlan(steps=steps, size=size, services_count=rng.choice((1, 2, 2)), sizes=rng.choice(SIZES))


@contextmanager
def _tenth_of_the_times() -> Iterator[None]:
    with ExitStack() as stack:
        stack.enter_context(quick_takeovers())
        for module, name, value in SCALED:
            stack.enter_context(patch.object(module, name, value))
        yield


def simulate_operator(seed: int, plan: OperatorPlan, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    world = World(seed, lines_max=lines_max)
    with _tenth_of_the_times(), witnessed_snapshots(world) as spans:
        operator = _Operator(world, plan, spans)
        return run_scenario(world, operator.scenario(), operator)


class _Operator:
    def __init__(self, world: World, plan: OperatorPlan, spans: Mapping[tuple[str, int], Span]) -> None:
        self._world = world
        self._plan = plan
        self._rng = world.rng_for("operator")
        self.counts: Counter[str] = Counter()
        self._region = region = Region(world, "east", plan.size, {"log.retention.check.interval.ms": "1500"})
        self._location = Location("s3://backups/0")
        self._locations = {self._location.url: self._location}
        self._interval_ms = INTERVALS_MS[0]
        self._machines = [
            Machine(world, region, f"backup-{number}", self._location, self._interval_ms, None, plan.sizes)
            for number in range(plan.services_count)
        ]
        self._stopped = set(self._machines)
        self._stalled: set[Machine] = set()
        self._journals = Journals(world, region, 900)
        self._checks = StatusChecks(spans, world.rng_for("checks"), self.counts)
        self._checks.ledgers |= self._journals.written
        self._scratch = TopicPartition("", 0)
        self._scratch_written: list[Written] = []

    @property
    def _now_ms(self) -> int:
        return self._world.around.clock.now_ms()

    @property
    def _backups(self) -> dict[str, BackupStatus]:
        return {backup.url: backup for backup in backup_statuses(self._region.image, self._now_ms)}

    async def scenario(self) -> None:
        async with asyncio.timeout(RUN_S_MAX), asyncio.TaskGroup() as tasks:
            await self._region.start()
            await create_all(self._region, TOPICS)
            await self._create_scratch()
            background = [tasks.create_task(self._journals.run()), tasks.create_task(self._keep_checking())]
            await self._ask_for_window(self._rng.choice(WINDOWS_MS))
            for step in self._plan.steps:
                self._world.trace.note("operator", step)
                self.counts[step] += 1
                await self._write_scratch()
                await self._take(step)
                await self._expect_points()
                await asyncio.sleep(self._rng.choice((0.5, 2, 4, 11)))
                if self._rng.random() < self._plan.attention_ratio:
                    await self._follow_remedies()
            await self._until_ok()
            self._check()
            self._journals.is_over = True
            background[1].cancel()
            for machine in self._machines:
                await self._stop(machine, is_killed=True)

    async def _keep_checking(self) -> None:
        rng = self._world.rng_for("check times")
        while True:
            await asyncio.sleep(rng.uniform(0.2, 2.5))
            self._check()

    def _check(self) -> None:
        for machine in self._machines:
            if machine not in self._stopped:
                machine.check()
        for url, backup in self._backups.items():
            self._checks.check(backup, self._locations[url], self._now_ms)

    async def _until(self, guarantee: str, condition: Callable[[], object]) -> None:
        deadline_ms = self._now_ms + PATIENCE_S * 1_000
        while not condition():
            if self._now_ms > deadline_ms:
                raise BrokenPromise(guarantee, f"the status is {list(self._backups.values())}")
            await asyncio.sleep(PAUSE_S)

    async def _expect_points(self) -> None:
        """As long as one machine can store, neither the other's faults nor a lost partition nor the bucket's rules stop the points."""
        if any(not machine.link.is_down and machine not in self._stopped | self._stalled for machine in self._machines):
            called_ms = self._now_ms
            await self._until(rules.KEEPS_WORKING, lambda: any(point.time_ms > called_ms for point in self._location.owed))

    # Services

    def _start(self, machine: Machine, window_ms: int | None = None) -> None:
        machine.configure(self._location.url, self._location, self._interval_ms, window_ms)
        machine.start()
        self._stopped.discard(machine)

    async def _stop(self, machine: Machine, *, is_killed: bool) -> None:
        if machine not in self._stopped:
            self._stopped.add(machine)
            self._stalled.discard(machine)
            await machine.stop(is_killed=is_killed)

    async def _stop_all(self) -> None:
        for machine in self._machines:
            await self._stop(machine, is_killed=self._rng.random() < 0.3)

    def _start_all(self) -> None:
        for machine in self._machines:
            if machine in self._stopped:
                self._start(machine)

    async def _ask_for_window(self, window_ms: int) -> None:
        """The operator passes the option to one start of one service, and never again."""
        machine = self._rng.choice(self._machines)
        await self._stop(machine, is_killed=False)
        self._checks.window_ms = min(self._checks.window_ms or window_ms, window_ms)
        self._start(machine, window_ms)
        await self._until(rules.OK_HAS_WINDOW, lambda: self._stored_window_ms == window_ms)
        self._start_all()
        # The writer learns of the window with its next snapshot.
        await self._expect_points()
        await self._expect_points()
        self._checks.forget_expired(self._location)
        self._checks.window_ms = window_ms

    @property
    def _stored_window_ms(self) -> int | None:
        backup = self._backups.get(self._location.url)
        return None if backup is None else backup.window_ms

    # Steps

    async def _take(self, step: str) -> None:
        rng, location = self._rng, self._location
        machine = rng.choice([machine for machine in self._machines if machine.is_writing] or self._machines)
        match step:
            case "restarts":
                await self._stop(machine, is_killed=rng.random() < 0.5)
                self._start(machine)
            case "other windows":
                await self._ask_for_window(rng.choice(WINDOWS_MS))
            case "other intervals":
                self._interval_ms = rng.choice(INTERVALS_MS)
                await self._stop_all()
                self._start_all()
            case "new locations" | "moves":
                await self._relocate(is_moved_first=step == "moves")
            case "undeletes":
                location.objects_by_name |= location.deleted
            case "emptied buckets":
                location.empty(self._now_ms)
            case "forced new copies":
                await self._force_new_copy(location)
            case "lost services":
                await self._stop(machine, is_killed=rng.random() < 0.7)
            case "expired keys" | "store outages":
                for failing in [machine] if step == "expired keys" else self._machines:
                    failing.link.is_down = True
            case "stalled stores" if machine not in self._stopped:
                machine.pool.stall(True)
                self._stalled.add(machine)
            case "locked buckets":
                location.is_locked = True
                for unlucky in self._machines:
                    unlucky.link.lost_response_ratio = 0.2
            case "archive rules":
                location.archive_oldest(rng.choice((0.2, 0.6, 1)))
                location.changed_ms = self._now_ms
            case "lost partitions":
                await self._lose_partition()

    async def _force_new_copy(self, location: Location) -> None:
        await self._region.command(standby.FORGET_BACKUP, url=location.url, is_forced=True)
        location.accept_loss(self._now_ms)

    async def _relocate(self, *, is_moved_first: bool) -> None:
        """The old objects arrive before the services start, or later."""
        await self._stop_all()
        old, new = self._location, Location(f"s3://backups/{len(self._locations)}")
        self._location = self._locations[new.url] = new
        if not is_moved_first:
            self._start_all()
            await asyncio.sleep(self._rng.choice((0.5, 3, 6)))
        # A new location cannot know what the old one had lost.
        old.accept_loss(self._now_ms)
        new.objects_by_name |= old.objects_by_name
        new.owed |= {point for point in old.owed if point.time_ms >= old.owed_since_ms}
        old.empty(self._now_ms)
        self._start_all()

    async def _create_scratch(self) -> None:
        self._checks.ledgers.pop(self._scratch, None)
        self.counts["scratch topics"] += 1
        self._scratch, self._scratch_written = TopicPartition(f"scratch{self.counts['scratch topics']}", 0), []
        broker_id = self._region.size if self._region.nodes[-1].is_running else 1
        settings = {"min.insync.replicas": "1", "internal.segment.bytes": "2000"}
        await create_all(self._region, {self._scratch.topic: NewTopic(assignments=[[broker_id]], settings=settings)})
        self._checks.ledgers[self._scratch] = self._scratch_written

    async def _write_scratch(self) -> None:
        written = self._scratch_written
        if not self._region.nodes[self._region.image.topics.partition(*self._scratch).replicas[0] - 1].is_running:
            return
        async with self._region.producer() as producer:
            for _ in range(self._rng.randint(1, 3)):
                record = StoredRecord(len(written), "key", f"<{len(written)}@scratch>".ljust(450, "."))
                written.append(Written(record, self._now_ms, None))
                await producer.send(self._scratch.topic, record.value, key=record.key, partition=0)
                written[-1] = written[-1]._replace(acknowledged_ms=self._now_ms)

    async def _lose_partition(self) -> None:
        node = self._region.nodes[-1]
        if self._region.size > 1:
            if node.is_running:
                await self._region.until_whole()
                await node.crash(CrashKind.PROCESS)
            return
        await node.stop()
        offset = self._rng.choice((len(self._scratch_written) - 1, self._rng.randrange(len(self._scratch_written))))
        directory = f"{LOG_DIRECTORY}/{self._scratch}"
        for name in node.disk.mount().list_names(directory):
            position = node.disk.mount().read_bytes(f"{directory}/{name}").find(f"<{offset}@scratch>".encode())
            if position >= 0:
                node.disk.flip_bit(f"{directory}/{name}", self._rng, first=position, end=position + 1)
        await node.start()

    # Remedies

    async def _until_ok(self) -> None:
        deadline_ms = self._now_ms + 2 * PATIENCE_S * 1_000
        while await self._follow_remedies() or not is_noticed(self._location.changed_ms, self._backups[self._location.url].point_ms):
            if self._now_ms > deadline_ms:
                raise BrokenPromise(rules.REMEDIES_WORK, f"the status is {list(self._backups.values())}")
            await asyncio.sleep(1)

    async def _follow_remedies(self) -> bool:
        """Returns whether the status had a problem."""
        problems = {url: problem for url, backup in self._backups.items() if (problem := health.backup_problem(backup))}
        if self._location.url not in self._backups:
            # The status shows no backup.
            self._start_all()
            return True
        for url, problem in problems.items():
            self._world.trace.note("operator", f"reads: {problem.title}. {problem.detail}")
            await self._follow(self._locations[url], problem)
        return bool(problems)

    async def _follow(self, location: Location, problem: Problem) -> None:
        detail = problem.detail.lower()
        title = problem.title.removeprefix(f"The backup to {location.url} ").partition(" for ")[0]
        self.counts[f"remedies for '{title}'"] += 1
        if location is not self._location:
            # The new location has to inherit the window first.
            if "run `backup forget`" in detail and self._stored_window_ms is not None:
                await self._region.command(standby.FORGET_BACKUP, url=location.url)
            return
        if EXPIRED_KEY in detail:
            for machine in self._machines:
                machine.link.is_down = False
        if "the store has not completed" in detail:
            self._end_stalls()
        if LOCKED in detail:
            location.is_locked = False
        if "archive storage class" in detail:
            location.archived.clear()
        if "`backup forget --force`" in detail and self._rng.random() < 0.1:
            await self._force_new_copy(location)
        match problem.command:
            case ("backup", "run", _):
                await self._stop_all()
                self._start_all()
            case ("backup", "verify", _):
                await self._verify(location)
            case ("topic", "truncate", selection, "--before", offset):
                topic, _, index = selection.partition(":")
                await administer(self._region, lambda admin: admin.delete_records({TopicPartition(topic, int(index)): int(offset)}))
            case ("topic", "describe", topic) if "start a broker that has the partition, or delete the topic" in detail:
                await self._recover_partition(topic)
        if title == "is stale" and all(machine in self._stopped or machine.link.is_down for machine in self._machines):
            await self._expect_cause()

    def _end_stalls(self) -> None:
        for machine in self._machines:
            if machine in self._stalled:
                machine.pool.stall(False)
        self._stalled.clear()

    async def _expect_cause(self) -> None:
        await self._until(rules.NAMES_CAUSE, lambda: "is stale" not in health.backup_problem(self._backups[self._location.url]).title)

    async def _verify(self, location: Location) -> None:
        reader = location.reader()
        if reader is not None and reader.history.points:
            findings = Verification(location, InlineExecutor(), lambda _: None, lambda _: None).run(reader.history)
            if findings.spans and not findings.spans[-1].is_intact:
                await self._force_new_copy(location)

    async def _recover_partition(self, topic: str) -> None:
        if topic != self._scratch.topic or self._rng.random() < 0.6:
            await self._region.start()
            return
        self._checks.ledgers.pop(self._scratch)
        await administer(self._region, lambda admin: admin.delete_topics([topic]))
        await self._create_scratch()
