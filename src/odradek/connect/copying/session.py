"""A sink's work with one open target, in rounds. A round lists the end offsets, then reads the relations, and then applies records.

A transactional target gets its *members* together, up to a cut, in one transaction. All other copies are *loaded* independently: those of
any other target, and a large first copy that no foreign key ties to another table.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import islice
from typing import Final, Protocol, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.changes.commits.commit_order import Mark, Offsets
from odradek.changes.copy_status import CopyPhase, JobKind, JobState, JobStatus, TableCopyStatus
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.connect.copying.background_checks import BackgroundChecks
from odradek.connect.copying.copies import Copies, NewSession, SinkMemory
from odradek.connect.copying.cuts import Cuts
from odradek.connect.copying.job import Job
from odradek.connect.copying.links import waiting_for
from odradek.connect.copying.reading import fetch_after
from odradek.connect.copying.relations import Readiness, Relation, open_relations
from odradek.connect.copying.stored_entries import StoredEntries
from odradek.connect.copying.table_copy import TableCopy, ready_offsets
from odradek.connect.core.copy_settings import CopySettings
from odradek.connect.plugin.row_target import RowTarget
from odradek.connect.tasks.rest import Rested, SinkInput
from odradek.serde.registry_client import RegistryClient
from odradek.services.upstream.completeness import TableTopic
from odradek.services.upstream.source_topics import Listing, SourceTopics, has_gaps

# A first copy with a longer backlog is loaded in several transactions, so that it can resume and delays no other table.
JOINING_OFFSETS_MAX: Final = 50_000
# How long loading and a job may take in one round.
SLICE_S: Final = 0.5
DESCRIPTION_INTERVAL_S: Final = 2.0
# Each copy is inspected at this interval, unless that would exceed the rate.
INSPECTION_INTERVAL_S: Final = 5.0
_INSPECTIONS_PER_S: Final = 2
# How long the inspections may delay a round, after a slow one has delayed them.
_INSPECTION_SLICE_S: Final = 1.0
# A transaction that waits this long for a cut after a gap is rolled back.
_OPEN_WAIT_S_MAX: Final = 30.0
_FETCHED_PARTITIONS_MAX: Final = 16
_REPORTED_STALL_MS: Final = 15_000
# No tombstone is assumed to expire sooner, so that a copy that keeps up never looks up its topic's settings.
_TOMBSTONE_MS_MIN: Final = 1_000
_RETENTION_AGE_S: Final = 60.0


class Task(Protocol):
    """What a session needs from its task."""

    # The verification or repair that a user is waiting for, with its tables.
    request: tuple[JobStatus, Sequence[str]] | None

    def registry(self) -> RegistryClient: ...

    async def use_topics(self, topics: Collection[str]) -> None:
        """Raises AccessDenied."""

    def on_records(self, count: int) -> None: ...

    def on_job(self, status: JobStatus) -> None: ...


@final
class Session:
    """Its methods raise NewSession, and the errors of Kafka, the registry and the target."""

    def __init__(
        self, settings: CopySettings, target: RowTarget, admin: AdminClient, entries: StoredEntries, memory: SinkMemory, task: Task
    ) -> None:
        self._target, self._entries, self._memory, self._task = target, entries, memory, task
        self._topics = SourceTopics(admin)
        self.relations = open_relations(settings, self._topics, task.registry)
        self.copies = Copies(settings, target, self._topics, entries, memory)
        self._checks = BackgroundChecks(self.relations, self.copies, target, self._topics, entries, memory)
        # Whether a round has seen all relations, and whether the last one had new records.
        self.is_started = self.has_news = False
        # Whether it has committed records, or has found none to apply. Only that ends the failure of an earlier session.
        self.has_progressed = False
        self._cuts = Cuts(self._topics, task.registry)
        self._listing = Listing({}, 0)
        self._described: list[str] = []
        self._described_s = self._committed_s = -math.inf
        # While the target's transaction is not at a cut: its members, and since when.
        self._unfinished: tuple[list[TableCopy], float] | None = None
        # The relations that are not written, because they wait for another one or are not ready themselves.
        self._held: set[str] = set()
        self._retentions: dict[str, tuple[TableTopic, float]] = {}
        self._job: Job | None = None

    async def close(self) -> None:
        for copy in self.copies.by_relation.values():
            copy.close()
        await self._checks.close()
        if self._job is not None:
            await self._job.close()

    async def run_round(self) -> bool:
        """Return whether the next round can make progress immediately."""
        mark = Mark(0, wall_clock_ms(), self.relations.complete_ms, {}, self.relations.latest_ms)
        listed, version = self._topic_names(), self.relations.version
        await self._list(listed, mark.time_ms)
        await self.relations.refresh(self._entries.owned, has_news=self.has_news)
        if self._topic_names() != listed or self.relations.version != version:
            return True
        self.copies.update(self.relations.by_name)
        if self._unfinished is None:
            await self.copies.open_new(self.relations.by_name, self.relations.identity, retries_blocked=not self._has_job)
            for copy in self.copies.by_relation.values():
                await copy.follow_skips()
            if self._is_inspection_due():
                await self._inspect(checks_log=True)
        self.is_started = True
        members, loaded = self._divide()
        is_busy = await self._advance_members(members, mark)
        if self._unfinished is None:
            is_busy |= await self._load(loaded, mark)
            is_busy |= await self._run_job()
        for copy in self.copies.by_relation.values():
            copy.lag = self._lag(copy)
        current = [copy for copy in (*members, *loaded) if not (copy.lag or copy.is_dirty or self.copies.needs_migration(copy))]
        for copy in current:
            self._memory.blocks.pop(copy.relation.name, None)
        self.has_progressed = len(current) == len(members) + len(loaded) or self._committed_s > -math.inf
        return is_busy

    @property
    def _has_job(self) -> bool:
        """Nothing that has failed is retried meanwhile, because another failure would end the session, and with it the job."""
        return self._job is not None or self._checks.is_running

    def resting_input(self) -> SinkInput | None:
        """None unless further rounds have nothing to do or to report until this input changes."""
        if self._unfinished or self._job or self._task.request or self._held or self._memory.blocks or self.problem:
            return None
        if self.complete_ms() is None or (origin := self.relations.origin) is None or self._checks.needs_round:
            return None
        for copy in self._live_copies():
            state, relation = copy.state, copy.relation
            if copy.lag or copy.is_dirty or self.copies.needs_migration(copy) or relation.readiness is not Readiness.READY:
                return None
            if copy.withheld.has_changes or copy.awaits_skips or self._checks.delay_warning(copy):
                return None
            if not state.is_complete or state.needs_repair or state.has_lost_records or not copy.has_reached(ready_offsets(relation)):
                return None
        topics = {name: topic for name in self._described if (topic := self._topics.description(name)) is not None}
        return SinkInput(self._listing.ends, topics, origin)

    async def after_rest(self, rested: Rested, *, checks_log: bool) -> None:
        """Take over what the worker has confirmed. Then prepare the next round, or inspect a copy before the next rest."""
        if rested.listed_ms is not None:
            for copy in self._live_copies():
                copy.on_covered(Mark(0, rested.listed_ms, rested.complete_ms, {}))
        if rested.must_wake:
            # A round starts from the source's last report, which would be as old as the rest.
            await self.relations.refresh(self._entries.owned, has_news=True)
        else:
            await self._inspect(checks_log=checks_log)

    def _live_copies(self) -> list[TableCopy]:
        return [copy for copy in self.copies.by_relation.values() if copy.relation.readiness is not Readiness.DROPPED]

    def _topic_names(self) -> list[str]:
        names = [relation.topic for relation in self.relations.by_name.values() if relation.readiness is not Readiness.DROPPED]
        if self._target.is_transactional and self.relations.transaction_topic:
            names.append(self.relations.transaction_topic)
        return names

    async def _list(self, names: list[str], now_ms: int) -> None:
        described, now_s = [*names, *self.relations.own_topics], time.monotonic()
        is_new = described != self._described
        if is_new or now_s - self._described_s >= DESCRIPTION_INTERVAL_S:
            await self._task.use_topics(described)
            topic_ids = {name: self._topics.topic_id(name) for name in names}
            if described and await self._topics.describe(described):
                self._cuts.reset()
            for name in described:
                self._topics.check_readable(name)
            if any(topic_id not in ("", self._topics.topic_id(name)) for name, topic_id in topic_ids.items()):
                raise NewSession
            self._described, self._described_s = described, now_s
        ends = await self._topics.ends(names)
        if missing := [partition for name in names for partition in self._topics.partitions(name) if partition not in ends]:
            raise TimeoutError(f"the end of {missing[0]} is unknown")
        self.has_news, self._listing = is_new or ends != self._listing.ends, Listing(ends, now_ms)

    def _ends(self, copy: TableCopy, offsets: Offsets | None = None) -> Offsets:
        ends = self._listing.ends if offsets is None else offsets
        return {partition: ends[partition] for partition in self._topics.partitions(copy.relation.topic) if partition in ends}

    def _lag(self, copy: TableCopy) -> int:
        return sum(max(end - copy.offset(partition), 0) for partition, end in self._ends(copy).items())

    @property
    def inspection_interval_s(self) -> float:
        return max(INSPECTION_INTERVAL_S / max(len(self.copies.by_relation), 1), 1 / _INSPECTIONS_PER_S)

    def _is_inspection_due(self) -> bool:
        # Before a session's first migrations, each copy would lose its turn.
        is_due = self.is_started and time.monotonic() - self._memory.inspected_s >= self.inspection_interval_s
        return is_due and not self._is_buffering()

    async def _inspect(self, *, checks_log: bool) -> None:
        """Inspect and check the next copy, and any others that are due. The schedule is behind by at most one turn of each copy."""
        memory, interval_s, started_s = self._memory, self.inspection_interval_s, time.monotonic()
        memory.inspected_s = max(memory.inspected_s, started_s - interval_s * len(self.copies.by_relation))
        while True:
            memory.inspected_s = min(memory.inspected_s + interval_s, time.monotonic())
            copy = await self.copies.inspect_next(checks_log=checks_log)
            if copy is not None:
                await self._checks.check_quickly(copy, retries_lookup=not self._has_job)
            if not self._is_inspection_due() or time.monotonic() - started_s >= _INSPECTION_SLICE_S:
                return

    def _is_buffering(self) -> bool:
        return time.monotonic() - self._committed_s < self._target.commit_interval_s and self._is_dirty()

    def _is_dirty(self) -> bool:
        return any(copy.is_dirty for copy in self.copies.by_relation.values())

    def _divide(self) -> tuple[list[TableCopy], list[TableCopy]]:
        """Return the members and the loaded copies. A table that is not ready can make others wait."""
        members, loaded, unready = [], [], []
        for name, relation in self.relations.by_name.items():
            copy, readiness = self.copies.by_relation.get(name), relation.readiness
            if copy is None:
                if name in self._entries.owned and readiness is not Readiness.DROPPED:
                    unready.append(relation)
                continue
            is_usable = relation.shape is not None and bool(self._ends(copy))
            is_ready = is_usable and readiness is Readiness.READY
            is_first_copy = is_usable and not copy.state.is_live and readiness is not Readiness.BLOCKED
            if not self._target.is_transactional:
                if is_ready or is_first_copy:
                    loaded.append(copy)
            elif is_first_copy and not (copy.is_linked or copy.has_joined) and self._lag(copy) > JOINING_OFFSETS_MAX:
                loaded.append(copy)
            elif is_ready:
                copy.has_joined = True
                members.append(copy)
            elif copy.state.is_live or copy.is_linked:
                unready.append(relation)
        self._held = self._held_by(unready, members) if self._target.is_transactional else set()
        return [copy for copy in members if copy.relation.name not in self._held], loaded

    def _held_by(self, unready: Sequence[Relation], members: Sequence[TableCopy]) -> set[str]:
        """All members wait for a table that will soon be ready. A block can last, so only foreign keys make tables wait for that."""
        held = {relation.name for relation in unready}
        if any(relation.readiness is not Readiness.BLOCKED and relation.name not in self._memory.blocks for relation in unready):
            return held | {copy.relation.name for copy in members}
        return held | waiting_for(held, [copy.relation.name for copy in members if copy.is_linked], self._memory.links)

    async def _advance_members(self, members: list[TableCopy], mark: Mark) -> bool:
        if self._unfinished is not None:
            former_members, since_s = self._unfinished
            is_changed = members != former_members or any(map(self.copies.needs_migration, members))
            if is_changed or time.monotonic() - since_s > _OPEN_WAIT_S_MAX:
                raise NewSession
        if not members:
            self._cuts.reset()
            return False
        cut: Offsets | None = self._listing.ends
        covered: Mark | None = mark
        # The end offsets of a view are between its transactions.
        if topic := self.relations.transaction_topic:
            cut = await self._cuts.advance({copy.relation.topic: copy.relation.name for copy in members}, topic, self._listing, mark)
            covered = self._cuts.covered
        if cut is None or not all(_includes(cut, ready_offsets(copy.relation)) for copy in members):
            return self._cuts.has_more
        await self._migrate(members)
        if await self._apply(members, cut, math.inf):
            # Compaction has removed a record for a later one, which may be after this cut.
            self._cuts.doubt()
            self._unfinished = members, time.monotonic()
            return True
        self._unfinished = None
        if covered is not None:
            for copy in members:
                copy.on_covered(covered)
        await self._retry_rejected(members)
        await self._commit()
        return self._cuts.has_more

    async def _load(self, copies: list[TableCopy], mark: Mark) -> bool:
        await self._migrate(copies)
        await self._apply(copies, self._listing.ends, time.monotonic() + SLICE_S)
        # In a transactional target, a copy is complete only at a cut.
        if not self._target.is_transactional:
            for copy in copies:
                copy.note_progress(self._ends(copy), mark)
            await self._retry_rejected(copies)
        if self._target.is_transactional or not self._is_buffering():
            await self._commit()
        return any(map(self._lag, copies))

    async def _retry_rejected(self, copies: Sequence[TableCopy]) -> None:
        is_due = any(copy.is_retry_due for copy in copies)
        for copy in copies:
            if is_due and copy.is_linked:
                copy.join_retry()
            with self.copies.blaming(copy.relation.name):
                await copy.retry_rejected()

    async def _commit(self) -> None:
        if self._is_dirty():
            await self.copies.commit()
            self._committed_s = time.monotonic()

    async def _migrate(self, copies: Sequence[TableCopy]) -> None:
        for copy in copies:
            if self.copies.needs_migration(copy):
                if self._job is not None:
                    await self._job.restart()
                await self._checks.interrupt()
                is_opening = copy.migrated_to is None
                if not self._target.is_transactional:
                    await self._commit()
                with self.copies.blaming(copy.relation.name):
                    await self.copies.migrate(copy)
                if is_opening:
                    await self._checks.recall_recent_rows(copy)
            if any(end < copy.offset(partition) for partition, end in self._ends(copy).items()):
                with self.copies.blaming(copy.relation.name):
                    await self.copies.check_log(copy)

    async def _apply(self, copies: Sequence[TableCopy], ends: Offsets, deadline_s: float) -> bool:
        """Return whether compaction has left a gap. The copies with the shortest backlog come first, so a long one delays no other."""
        is_compacted = False
        by_topic = {copy.relation.topic: copy for copy in sorted(copies, key=self._lag)}
        while time.monotonic() < deadline_s:
            unread = (copy.unread(self._ends(copy, ends), self._topics.topic_id(topic)) for topic, copy in by_topic.items())
            wanted = dict(islice((item for partitions in unread for item in partitions.items()), _FETCHED_PARTITIONS_MAX))
            if not wanted:
                break
            try:
                fetches = await fetch_after(self._topics, wanted)
            except LogDiverged as divergence:
                self._memory.diverged_topics.add(divergence.partition.topic)
                raise NewSession from divergence
            for fetched in fetches:
                copy = by_topic[fetched.read.partition.topic]
                if has_gaps(fetched.read):
                    is_compacted = True
                    await self._check_tombstones(copy)
                is_partitioned = len(self._topics.partitions(copy.relation.topic)) > 1
                with self.copies.blaming(copy.relation.name):
                    self._task.on_records(await copy.apply(fetched, is_partitioned=is_partitioned))
        return is_compacted

    async def _check_tombstones(self, copy: TableCopy) -> None:
        """A copy that was behind for longer than delete.retention.ms may have missed a delete."""
        if copy.is_emptied:
            # It has no row to delete. Otherwise the gap that has caused the resend would cause the next one.
            copy.state.caught_up_ms = wall_clock_ms()
        topic, behind_ms = copy.relation.topic, wall_clock_ms() - CLOCK_STEPS.translate_back(copy.state.caught_up_ms)
        if copy.state.needs_repair or behind_ms < _TOMBSTONE_MS_MIN:
            return
        if topic not in self._retentions or time.monotonic() - self._retentions[topic][1] > _RETENTION_AGE_S:
            described = TableTopic(self._topics.admin, topic, checks_source=False)
            await described.refresh()
            self._retentions[topic] = described, time.monotonic()
        copy.state.needs_repair = behind_ms > self._retentions[topic][0].retention.tombstone_ms

    async def _run_job(self) -> bool:
        """A user's request replaces any job. Without one, the copies that may have extra rows are repaired, or else one is checked."""
        request = self._task.request
        wanted_id = "" if request is None else request[0].id
        if self._job is not None and self._job.status.id != wanted_id:
            await self._job.close()
            self._job = None
        if self._job is None:
            self._job = self._new_job(request or self._automatic_repair())
        job, deadline_s, is_busy = self._job, time.monotonic() + SLICE_S, True
        if job is None:
            return await self._checks.step()
        await self._checks.interrupt()
        while is_busy and time.monotonic() < deadline_s:
            is_busy = await job.step()
            await asyncio.sleep(0)
        if job.status.state != JobState.RUNNING:
            self._job = None
            await self._checks.on_job_end(job)
        if job.status.id:
            self._task.on_job(job.status)
        return is_busy

    def _automatic_repair(self) -> tuple[JobStatus, Sequence[str]] | None:
        def is_due(copy: TableCopy) -> bool:
            state = copy.state
            return state.needs_repair and state.is_complete and not state.has_lost_records and copy.relation.readiness is Readiness.READY

        names = [name for name, copy in self.copies.by_relation.items() if is_due(copy)]
        return (JobStatus("", JobKind.REPAIR, JobState.WAITING), names) if names and self._target.is_readable else None

    def _new_job(self, request: tuple[JobStatus, Sequence[str]] | None) -> Job | None:
        if request is None:
            return None
        status, names = request
        return Job(status, names, self.relations, self.copies, self._target, self._topics, self._memory, self._cancellation(status.id))

    def _cancellation(self, job_id: str) -> Callable[[], None]:
        def check() -> None:
            if job_id and (self._task.request is None or self._task.request[0].id != job_id):
                raise NewSession

        return check

    @property
    def problem(self) -> str:
        """What concerns all tables."""
        waiting_since_ms = self.copies.waiting_since_ms
        obstacle = self._cuts.obstacle(wall_clock_ms(), _REPORTED_STALL_MS)
        if waiting_since_ms is not None and monotonic_ms() - waiting_since_ms >= _REPORTED_STALL_MS:
            obstacle = f"its target, which has not responded for more than {_REPORTED_STALL_MS // 1_000} seconds"
        return self.relations.problem or (f"The sink waits for {obstacle}." if obstacle else "")

    def table_statuses(self) -> Mapping[str, TableCopyStatus]:
        return {name: self._table_status(relation) for name, relation in self.relations.by_name.items()}

    def _table_status(self, relation: Relation) -> TableCopyStatus:
        name = relation.name
        copy, block, owned = self.copies.by_relation.get(name), self._memory.blocks.get(name), self._entries.owned.get(name)
        table_name = relation.shape.table.name if relation.shape is not None else owned and owned.name
        location = self._target.location(table_name) if table_name else ""
        problem = relation.problem
        if relation.readiness is Readiness.DROPPED:
            phase = CopyPhase.DROPPED
        elif relation.readiness is Readiness.BLOCKED:
            phase = CopyPhase.BLOCKED
        elif block is not None:
            phase, problem = CopyPhase.BLOCKED, block.problem
        elif copy is None:
            phase = CopyPhase.WAITING
        else:
            phase = CopyPhase.WAITING if name in self._held and copy.phase is CopyPhase.STREAMING else copy.phase
            problem = copy.problem if copy.state.is_complete and copy.problem else problem
            if (finding := self._checks.problem(name)) and phase in (CopyPhase.STREAMING, CopyPhase.DIFFERS):
                phase, problem = CopyPhase.DIFFERS, ". ".join(filter(None, (finding, problem)))
            if phase is CopyPhase.STREAMING:
                problem = ". ".join(filter(None, (problem, self._checks.delay_warning(copy))))
        lag = copy.lag if copy and phase is CopyPhase.COPYING else 0
        repairs = self._entries.repair_counts.get(name, 0)
        return TableCopyStatus(name, relation.topic, location, phase, problem, lag, self._checks.checked_ms(name), repairs)

    def complete_ms(self) -> int | None:
        """None unless every copy has reached a commit in this session."""
        times = []
        for name, relation in self.relations.by_name.items():
            if relation.readiness is not Readiness.DROPPED:
                copy = self.copies.by_relation.get(name)
                if copy is None or copy.complete_ms is None:
                    return None
                times.append(CLOCK_STEPS.translate_back(copy.complete_ms))
        return min(times, default=None)


def _includes(cut: Offsets, offsets: Offsets) -> bool:
    return all(cut.get(partition, 0) >= offset for partition, offset in offsets.items())
