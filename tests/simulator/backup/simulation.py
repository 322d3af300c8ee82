"""A cluster with its continuous backup, and faults in the cluster, the services and the store, all from one seed.

    python -m tests.simulator.simulate --scenario backup --seconds 8

1. The applications run. Meanwhile each new point, the oldest and a random one are read from the bucket, and compared with the ledger.
2. In some seeds, the cluster then loses committed records, to power losses or unclean elections.
3. The faults end. Points must resume and equal the cluster, and whatever was erased must leave the bucket.
4. In some seeds, a cluster of another size starts from a point of the first phase.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import Final

from odradek.backup.errors import BackupError
from odradek.backup.expiry import BASES_PER_WINDOW
from odradek.backup.format import Base
from odradek.backup.histories import histories_in
from odradek.backup.names import BASE, PART, POINT, ObjectName
from odradek.backup.packing import Sizes
from odradek.backup.reader import HistoryReader
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.metadata.backup_leases import backup_leases
from tests.simulator.backup import checks
from tests.simulator.backup.journals import EXPIRING, TOPICS, Journals
from tests.simulator.backup.points import Restored, read_point
from tests.simulator.backup.restoring import check_restored_cluster
from tests.simulator.backup.services import LEASE_MS, Contents, Machine, ServiceFaults, Span, quick_takeovers, witnessed_snapshots
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import Outcome, run_scenario
from tests.simulator.standby.checks import check_consistent
from tests.simulator.standby.faults import Faults
from tests.simulator.standby.region import PATIENCE_S, PAUSE_S, Region, StoredRecord
from tests.simulator.standby.shared_settings import administer, change_settings
from tests.simulator.standby.workload import COMPACTED, Workload, create_all, create_topics

SECONDS_DEFAULT: Final = 8
ENDING_S_MAX: Final = 900
CHECK_INTERVAL_S: Final = 1.0
SIZES: Final = (Sizes(object_max=1_500, reusable_min=400, part=2_500), Sizes(object_max=4_000, reusable_min=1_000, part=12_000), Sizes())
# These lose records, so the applications do not use them.
EVENTS: Final = TopicPartition("events", 0)
TABLE: Final = TopicPartition("table", 0)
SECRET: Final = "a value that must be erased"
# Two slow calls to the store, while a base is built and while old objects are deleted.
ERASURE_SLACK_MS: Final = 1_500


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupPlan:
    """The applications run for `seconds`."""

    seconds: int = SECONDS_DEFAULT
    size: int = 1
    services_count: int = 1
    interval_ms: int = 300
    window_ms: int = 2_800
    sizes: Sizes = SIZES[0]
    pause_ms_max: int = 200
    is_tiered: bool = False
    is_secured: bool = False
    has_churn: bool = False
    has_cluster_faults: bool = False
    # Those of the services and the store.
    fault_kinds: tuple[str, ...] = ()
    losses_count: int = 0
    # Of the cluster that starts from a point, or 0 for none.
    restored_size: int = 0


def drawn_plan(seed: int, seconds: int) -> BackupPlan:
    rng = random.Random(f"{seed}/plan")
    interval_ms = rng.choice((300, 300, 500))
    size = rng.choice((1, 1, 1, 3))
    return BackupPlan(
        seconds=seconds,
        size=size,
        services_count=rng.choice((1, 2, 2)),
        interval_ms=interval_ms,
        window_ms=interval_ms * rng.choice((8, 8, 15)),
        sizes=rng.choice(SIZES),
        pause_ms_max=rng.choice((150, 300, 500)),
        is_tiered=rng.random() < 0.2,
        is_secured=rng.random() < 0.3,
        has_churn=rng.random() < 0.5,
        has_cluster_faults=rng.random() < 0.7,
        fault_kinds=ServiceFaults.KINDS,
        losses_count=rng.choice((0, 0, 1, 2)),
        restored_size=rng.choice((1, 2) if size == 3 else (0, 0, 2, 3)),
    )


def simulate_backup(seed: int, plan: BackupPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None."""
    world = World(seed, lines_max=lines_max)
    with quick_takeovers(), witnessed_snapshots(world) as spans:
        run = _Run(world, plan or drawn_plan(seed, SECONDS_DEFAULT), spans)
        return run_scenario(world, run.scenario(), run)


class _Run:
    def __init__(self, world: World, plan: BackupPlan, spans: Mapping[tuple[str, int], Span]) -> None:
        self._world = world
        self._plan = plan
        self._spans = spans
        self._rng = world.rng_for("operator")
        self.counts: Counter[str] = Counter()
        settings = {"odradek.standby.lease.ms": str(LEASE_MS), "log.retention.check.interval.ms": "700", "log.cleaner.backoff.ms": "200"}
        self._region = region = Region(world, "east", plan.size, settings, is_tiered=plan.is_tiered, is_secured=plan.is_secured)
        self._bucket = Contents()
        self._machines = [
            Machine(world, region, f"backup-{number}", self._bucket, plan.interval_ms, plan.window_ms, plan.sizes)
            for number in range(plan.services_count)
        ]
        self._cluster_faults = Faults(world, (region, region), 0, self.counts)
        self._service_faults = ServiceFaults(world, region, self._machines, plan.fault_kinds, self.counts)
        self._workload = Workload(world, region, 0, 0, plan.pause_ms_max)
        self._journals = Journals(world, region, plan.pause_ms_max)
        # The records of EVENTS before each loss. The applications' ledgers apply only to the points before the first loss.
        self._histories: list[list[StoredRecord]] = []
        self._lossy_from_ms: int | None = None
        self._lossy_points: dict[ObjectName, Restored] = {}
        self._kept: tuple[HistoryReader, Restored] | None = None

    @property
    def _now_ms(self) -> int:
        return self._world.around.clock.now_ms()

    async def scenario(self) -> None:
        plan, region = self._plan, self._region
        async with asyncio.timeout(plan.seconds + ENDING_S_MAX), asyncio.TaskGroup() as tasks:
            await self._set_up()
            self._workload.start(has_churn=plan.has_churn)
            self._workload.is_busy = True
            journals = tasks.create_task(self._journals.run())
            # The backup has a backlog to copy.
            await asyncio.sleep(self._rng.random() * 2)
            for machine in self._machines:
                machine.start()
            faults, checking = tasks.create_task(self._service_faults.run()), tasks.create_task(self._keep_checking())
            for _ in range(0, plan.seconds, 2):
                if plan.has_cluster_faults:
                    self._cluster_faults.cause_some(2, region)
                await asyncio.sleep(2)
            self._keep_point()
            self._journals.is_over, self._service_faults.is_over = True, not plan.losses_count
            await self._cluster_faults.end(region)
            await asyncio.gather(journals, self._workload.end_chain(), self._change_settings(1))
            await self._workload.stop()
            for number in range(plan.losses_count):
                await self._lose_records(number)
            self._service_faults.is_over = True
            await faults
            await self._finish()
            checking.cancel()
            for machine in self._machines:
                await machine.stop(is_killed=True)
            self._count_objects()
            if self._kept is not None:
                await region.stop()
                await check_restored_cluster(self._world, *self._kept, plan.restored_size, is_secured=plan.is_secured)
                self.counts["restored clusters"] += 1
                self.counts["restored clusters with an open transaction"] += self._kept[1].has_open_transaction

    async def _set_up(self) -> None:
        region = self._region
        await region.start()
        await create_topics(region, is_tiered=self._plan.is_tiered)
        replicas = {"assignments": [[1, 2][: region.size]]}
        lossy = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1", "write.caching": "true"}
        topics = {EVENTS.topic: NewTopic(**replicas, settings=lossy), TABLE.topic: NewTopic(**replicas, settings=COMPACTED | lossy)}
        await create_all(region, TOPICS | topics | {"erased": NewTopic(1)})
        await self._change_settings(0)
        async with region.producer() as producer:
            await producer.send("erased", SECRET.ljust(1_200, "."))

    async def _change_settings(self, version: int) -> None:
        if self._plan.is_secured:
            await administer(self._region, partial(change_settings, version=version, has_acls=True))

    # Points

    def _reader(self) -> HistoryReader | None:
        return next((HistoryReader(self._bucket, history) for history in histories_in(self._bucket.objects()).values()), None)

    def _span(self, name: ObjectName) -> Span:
        return self._spans[name.writer, name.time_ms]

    async def _keep_checking(self) -> None:
        checked: set[ObjectName] = set()
        while True:
            await asyncio.sleep(self._rng.random() * 2 * CHECK_INTERVAL_S)
            for machine in self._machines:
                machine.check()
            self.counts["expired leases"] |= any(lease.is_expired for lease in backup_leases(self._region.image).values())
            if self._bucket.overwritten:
                raise BrokenPromise(checks.NO_OVERWRITE, self._bucket.overwritten[0])
            reader = self._reader()
            points = [] if reader is None else reader.history.points
            self._check_window(points)
            for earlier, later in pairwise(points):
                if self._span(later).returned_ms < self._span(earlier).requested_ms:
                    raise BrokenPromise(checks.IN_ORDER, f"{later} follows {earlier}")
            for name in points:
                checks.check_objects_listed(reader, name)
            for name in sorted({points[0], self._rng.choice(points), *(set(points) - checked)}) if points else ():
                checked.add(name)
                self._check_point(reader, name)

    def _check_window(self, listed: list[ObjectName]) -> None:
        """A step of the clock can shorten the window by the time between two bases."""
        stored = {name: self._span(name) for name in self._bucket.stored if name.kind == POINT}
        window_ms = self._plan.window_ms * (1 - self.counts["clock steps"] / BASES_PER_WINDOW)
        start_ms = max((span.requested_ms for span in stored.values()), default=0) - window_ms
        if missing := {name for name, span in stored.items() if span.requested_ms >= start_ms} - set(listed):
            raise BrokenPromise(checks.WHOLE_WINDOW, f"{min(missing)} is not")

    def _check_point(self, reader: HistoryReader, name: ObjectName) -> Restored:
        try:
            restored = read_point(reader, name)
        except BackupError as error:
            raise BrokenPromise(checks.RESTORABLE, f"{name}: {error}") from error
        span = self._span(name)
        if self._lossy_from_ms is not None and span.returned_ms >= self._lossy_from_ms:
            self._lossy_points[name] = restored
        else:
            checks.check_journals(restored, span, self._journals.written)
            checks.check_steps(name, span, check_consistent(restored.contents), self._workload.steps)
        self.counts["checked points"] += 1
        self.counts["points with an open transaction"] += restored.has_open_transaction
        self.counts["points with a truncation"] += bool(restored.state.entry.truncations)
        self.counts["points after retention"] += restored.offsets[EXPIRING].start > 0
        return restored

    def _keep_point(self) -> None:
        """Copy the bucket for a later restore of a random point."""
        reader = self._reader()
        if self._plan.restored_size and reader is not None and reader.history.points:
            copy = Contents()
            copy.objects_by_name = dict(self._bucket.objects_by_name)
            self._kept = (HistoryReader(copy, reader.history), self._check_point(reader, self._rng.choice(reader.history.points)))

    async def _next_point(self) -> Restored:
        called_ms = self._now_ms
        while self._now_ms < called_ms + PATIENCE_S * 1_000:
            await asyncio.sleep(PAUSE_S)
            if any(name.kind == POINT and self._span(name).requested_ms > called_ms for name in self._bucket.stored):
                reader = self._reader()
                return self._check_point(reader, max(reader.history.points, key=self._span))
        problems = [machine.service and (machine.service.problem or machine.service.waits_because) for machine in self._machines]
        raise BrokenPromise(checks.RESUMES, f"the services report {problems}")

    # Losses

    async def _write_lossy(self, label: str, count: int) -> None:
        async with self._region.producer() as producer:
            for number in range(count):
                value = f"{label}-{number}".ljust(self._rng.choice((20, 450)), ".")
                await producer.send(EVENTS.topic, value, key="key", partition=0)
                await producer.send(
                    TABLE.topic, self._rng.choice((value[:60], value[:60], None)), key=str(self._rng.randrange(5)), partition=0
                )
                await asyncio.sleep(self._rng.random() * 0.2)

    async def _lose_records(self, number: int) -> None:
        region = self._region
        await self._write_lossy(f"kept-{number}", self._rng.randrange(6))
        self._lossy_from_ms = self._lossy_from_ms or self._now_ms
        if region.size == 1:
            await self._write_lossy(f"unflushed-{number}", self._rng.randint(1, 6))
            self._histories.append(await region.read(EVENTS))
            await region.nodes[0].crash(CrashKind.POWER)
            await region.start()
        else:
            await self._elect_uncleanly(number)
        self.counts["losses of committed records"] += len(await region.read(EVENTS)) < len(self._histories[-1])
        await self._write_lossy(f"later-{number}", self._rng.randrange(8))

    async def _elect_uncleanly(self, number: int) -> None:
        region = self._region
        await region.until_whole()
        lagging, leading = self._rng.sample(region.nodes[:2], 2)
        await lagging.stop()
        await self._write_lossy(f"unreplicated-{number}", self._rng.randint(1, 6))
        self._histories.append(await region.read(EVENTS))
        await leading.crash(CrashKind.PROCESS)
        await lagging.start()
        while any(region.image.topics.partition(*partition).leader != region.nodes.index(lagging) + 1 for partition in (EVENTS, TABLE)):
            await asyncio.sleep(PAUSE_S)
        await leading.start()
        await region.until_whole()
        self.counts["unclean elections"] += 1

    # The end

    async def _finish(self) -> None:
        region = self._region
        self._histories.append(await region.read(EVENTS))
        await self._next_point()
        await administer(region, lambda admin: admin.delete_topics(["erased"]))
        await self._until_erased((await self._next_point()).state.name)
        last = await self._next_point()
        await checks.check_equal(checks.SAME_CONTENTS, last, region, checks.stable_partitions(last))
        for restored in self._lossy_points.values():
            checks.check_one_history(restored, EVENTS, self._histories)

    async def _until_erased(self, first: ObjectName) -> None:
        """`first` is the first point without the secret. Only reused objects from before it may outlast the window and two bases."""
        plan = self._plan
        between_bases_ms = plan.window_ms // BASES_PER_WINDOW + 2 * plan.interval_ms
        allowed_ms = plan.window_ms + 2 * between_bases_ms + ERASURE_SLACK_MS
        while True:
            await asyncio.sleep(plan.interval_ms / 1000)
            reader, objects = self._reader(), self._bucket.objects_by_name
            kept = [name for name, content in objects.items() if SECRET.encode() in content]
            old = [name for name in self._bucket.stored if name.sequence < first.sequence and str(name) in objects]
            if not kept and all(name.kind not in (POINT, PART, BASE) for name in old):
                reused = {extent.name for base in reader.history.bases for extent in reader.open(base, Base).header.extents}
                old = [name for name in old if str(name).rpartition("/")[2] not in reused]
                self.counts["reused objects"] = sum(int(name[:12]) < first.sequence for name in reused)
                if not old:
                    return
            if self._running_ms_since(first) > allowed_ms:
                raise BrokenPromise(checks.ERASED if kept else checks.BOUNDED, f"it still has {(kept or old)[0]}")

    def _running_ms_since(self, first: ObjectName) -> int:
        """As documented, a pause between two points counts as at most a seventh of the window."""
        times_ms = sorted(self._span(name).returned_ms for name in self._bucket.stored if name.kind == POINT and name >= first)
        if self._now_ms - times_ms[-1] > PATIENCE_S * 1_000:
            raise BrokenPromise(checks.RESUMES, "they have stopped again")
        return sum(min(later - earlier, self._plan.window_ms // BASES_PER_WINDOW) for earlier, later in pairwise(times_ms))

    def _count_objects(self) -> None:
        kinds = Counter(name.kind for name in self._bucket.stored)
        self.counts.update({"points": kinds[POINT], "bases": kinds[BASE], "entries without a point": kinds[PART]})
        self.counts["takeovers"] = len({name.writer for name in self._bucket.stored}) - 1
        self.counts["policy changes"] = self._journals.policy_changes_count
        self.counts["tiered clusters"] = int(self._plan.is_tiered)
        self.counts["three-node clusters"] = int(self._plan.size == 3)
