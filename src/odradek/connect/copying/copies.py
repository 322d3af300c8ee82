"""Opens, migrates, inspects and commits the copies of one session. It decides whether a table in the target belongs to the sink."""

from __future__ import annotations

import logging
import math
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.changes.database_identity import may_be_same_database
from odradek.changes.rows import TableChange, TableName
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.runtime.loop_time import monotonic_ms
from odradek.connect.copying.foreign_rows import DestructiveRebuild, check_rebuild
from odradek.connect.copying.links import links_of
from odradek.connect.copying.recent_rows import RecentRows
from odradek.connect.copying.relations import OwnedCopy, Readiness, Relation
from odradek.connect.copying.shapes import Shape, plan_migration
from odradek.connect.copying.state import CopyState, parse_state
from odradek.connect.copying.stored_entries import StoredCheck, StoredEntries
from odradek.connect.copying.table_copy import TableCopy
from odradek.connect.copying.table_events import missing_values
from odradek.connect.copying.withheld import WithheldKeys
from odradek.connect.core.copy_settings import CopySettings
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.row_target import CannotAlter, RowTarget, StoredCopy, TableFailed
from odradek.services.upstream.source_topics import SourceTopics

log = logging.getLogger("odradek.connect")

TAKE_OVER_REMEDY: Final = "Choose another name, drop it, or create the sink with TAKE_OVER = TRUE, which replaces its rows"
_SUPERSEDED_REMEDY: Final = "Stop this cluster's Connect workers. If that cluster is lost, drop the copy, and the sink writes it again"
_REPLACED_REMEDY: Final = (
    "If it was restored from a dump, repeat the sink's statement as CREATE OR REPLACE SINK with TAKE_OVER = TRUE, "
    "which writes its rows again. Otherwise rename or drop it in the target"
)
BLOCKED_RETRY_MS: Final = Backoff(1_000, 30_000)
# In a sink with more copies, the most recently written one gets an extra inspection after this many others.
_INSPECTIONS_PER_LATEST: Final = 20


class NewSession(OdradekError):
    """The session has to start again from what the target has stored. That is no failure."""


class _Conflict(ConnectError):
    """A table in the target does not belong to this copy. The target itself has not failed."""


class Block(NamedTuple):
    problem: str
    retry_ms: int
    delay_ms: int


@dataclass(slots=True)
class CheckTimes:
    """The schedule of one copy's background checks, on the monotonic clock."""

    # The start of the last check that would have noticed a restore.
    verified_s: float
    # When the last quick check has started, and when a user's last job has ended.
    quick_s: float
    requested_s: float = -math.inf
    # The earliest times for a whole check, and for finding rows by key.
    whole_s: float = -math.inf
    lookup_s: float = -math.inf
    # Zero unless the last attempt to find rows has failed.
    lookup_delay_ms: int = 0
    # When a quick check has last found a difference.
    found_s: float = -math.inf


@dataclass(slots=True)
class SinkMemory:
    """What a task keeps between its sessions, by relation."""

    withheld: dict[str, WithheldKeys] = field(default_factory=dict)
    recent_rows: dict[str, RecentRows] = field(default_factory=dict)
    # The copies that are next to be inspected. A blocked table can end each session before all have had their turn.
    inspections: deque[str] = field(default_factory=deque)
    # The inspections have kept their schedule up to this time, on the monotonic clock.
    inspected_s: float = field(default_factory=time.monotonic)
    blocks: dict[str, Block] = field(default_factory=dict)
    # The foreign keys of each copy at its last inspection. See `links`.
    links: dict[str, frozenset[int]] = field(default_factory=dict)
    check_times: dict[str, CheckTimes] = field(default_factory=dict)
    # The latest `found_s` of any copy.
    found_s: float = -math.inf
    # The topics that have lost records which were applied, perhaps after the last commit.
    diverged_topics: set[str] = field(default_factory=set)


def conflict(location: str, stored: StoredCopy) -> str:
    """Why a table that does not belong to the sink cannot be used."""
    return f"{location} already exists in the target{', and is the copy of another sink' if stored.state else ''}"


@final
class Copies:
    """`by_relation` has the open copies. A copy that the target rejects is blocked, and the session starts again without it."""

    def __init__(self, settings: CopySettings, target: RowTarget, topics: SourceTopics, entries: StoredEntries, memory: SinkMemory) -> None:
        self.by_relation: dict[str, TableCopy] = {}
        self._settings, self._target, self._topics, self._entries, self._memory = settings, target, topics, entries, memory
        self._inspection_count = 0
        self._target_identity: str | None = None
        # When the step that now uses the target has started, on the monotonic clock.
        self.waiting_since_ms: int | None = None

    @contextmanager
    def waiting(self) -> Iterator[None]:
        self.waiting_since_ms = monotonic_ms()
        try:
            yield
        finally:
            self.waiting_since_ms = None

    @contextmanager
    def blaming(self, relation: str) -> Iterator[None]:
        try:
            with self.waiting():
                yield
        except ConnectError as error:
            previous = self._memory.blocks.get(relation)
            if previous is None or previous.problem != str(error):
                log.warning("a sink cannot write one of its tables", extra={"relation": relation, "reason": str(error)})
            if previous is None:
                # It can have gained a foreign key since its last inspection. The first retry finds out.
                self._memory.links.pop(relation, None)
            delay_ms = BLOCKED_RETRY_MS.after(0 if previous is None else previous.delay_ms)
            wait_ms = max(delay_ms, error.retry_delay_ms) if isinstance(error, DestructiveRebuild) else delay_ms
            self._memory.blocks[relation] = Block(str(error), monotonic_ms() + wait_ms, delay_ms)
            if not isinstance(error, _Conflict):
                raise NewSession from error

    async def record_repair(self, relation: str, reason: str) -> None:
        """Every automatic repair has to be logged and counted here."""
        log.warning("a sink repairs its copy automatically", extra={"sink": self._settings.id, "relation": relation, "reason": reason})
        await self._entries.count_repair(relation)

    async def record_foreign_rows(self, relation: str, count: int) -> None:
        """Call it before a repair that has kept them ends, so that the copy never appears to be equal."""
        check = self._entries.checks.get(relation) or StoredCheck()
        await self._entries.store_check(relation, replace(check, foreign_count=count))

    def update(self, relations: Mapping[str, Relation]) -> None:
        for name, copy in list(self.by_relation.items()):
            relation = relations.get(name)
            if relation is not None and relation.readiness is not Readiness.DROPPED:
                copy.relation = relation
            elif copy.is_dirty:
                raise NewSession
            else:
                self.by_relation.pop(name).close()

    async def open_new(self, relations: Mapping[str, Relation], source_identity: str, *, retries_blocked: bool) -> None:
        """It commits, so no copy may be within a source transaction."""
        now_ms = monotonic_ms()
        for name, relation in relations.items():
            block = self._memory.blocks.get(name)
            if name in self.by_relation or relation.shape is None:
                continue
            if block is not None and (now_ms < block.retry_ms or not retries_blocked):
                continue
            if relation.readiness is Readiness.BLOCKED and name not in self._entries.owned:
                continue
            await self.commit()
            await self._entries.enable_repairs_if_new()
            with self.blaming(name):
                await self._reject_loop(name, relations, source_identity)
                self.by_relation[name] = await self._open(relation, relations)
                await self.commit()

    async def _reject_loop(self, name: str, relations: Mapping[str, Relation], source_identity: str) -> None:
        """CREATE SINK rejects such a sink, but a user can also configure or change its connector by hand."""
        if self._target_identity is None:
            self._target_identity = await self._target.identity()
        if not may_be_same_database(self._target_identity, source_identity):
            return
        if any(self._target.location(other.shape.table.name) == name for other in relations.values() if other.shape is not None):
            raise _Conflict("the sink writes this table itself, so copying it would be a loop. Write to a schema that the source omits")

    async def _inspect(self, name: TableName) -> StoredCopy | None:
        if self._target.is_readable:
            return await self._target.inspect(name)
        text = self._entries.states.get(self._target.location(name))
        return None if text is None else StoredCopy(text, has_rows=True)

    def _own_state(self, stored: StoredCopy | None) -> CopyState | None:
        state = None if stored is None else parse_state(stored.state)
        return state if state is not None and state.owner == self._settings.id else None

    async def _open(self, relation: Relation, relations: Mapping[str, Relation]) -> TableCopy:
        assert relation.shape is not None, "the caller has checked it"
        table = relation.shape.table
        location, stored = self._target.location(table.name), await self._inspect(table.name)
        if stored is None:
            for former_name in self._former_names(relation, relations):
                former = await self._inspect(former_name)
                stored = former if self._own_state(former) else stored
        state = self._own_state(stored)
        self._memory.links[relation.name] = links_of(stored)
        if stored is not None and state is not None:
            if state.relation != relation.name and _is_present(relations.get(state.relation)):
                raise _Conflict(f"{location} is already the copy of {state.relation}. Copy one of the two with a separate sink")
            if await self._topics.is_superseded(state.topic, state.log_positions):
                raise _Conflict(f"a cluster that has taken over from this one writes {location}. {_SUPERSEDED_REMEDY}")
            return await self._resume(relation, state, stored)
        state = CopyState(self._settings.id, relation.name, relation.topic, relation.shape, wall_clock_ms())
        withheld = self._memory.withheld[relation.name] = WithheldKeys()
        recent_rows = self._memory.recent_rows[relation.name] = RecentRows()
        copy = TableCopy(relation, state, withheld, recent_rows, self._target)
        if stored is None:
            self._memory.check_times.pop(relation.name, None)
            await self._entries.store_check(relation.name, None)
            await self._target.create(table, state.text)
            if relation.name in self._entries.owned:
                await self.record_repair(relation.name, "the copy was dropped")
        # Two sinks must not keep taking a table from each other.
        elif self._settings.takes_over and (stored.state is None or relation.name not in self._entries.owned):
            state.needs_repair = stored.has_rows
            # The user has agreed to lose the rows that the table had then, and not those that a later dump brings back.
            state.is_taking_over = stored.has_rows and relation.name not in self._entries.owned
            await self._target.take_over(table, state.text)
            copy.is_linked = stored.is_linked
        elif stored.state is not None and relation.name in self._entries.owned:
            raise _Conflict(f"another sink has taken over {location}. Drop one of the two sinks")
        elif (owned := self._entries.owned.get(relation.name)) is not None and owned.name == table.name:
            raise _Conflict(f"{conflict(location, stored)}, but has replaced the sink's copy. {_REPLACED_REMEDY}")
        else:
            raise _Conflict(f"{conflict(location, stored)}. {TAKE_OVER_REMEDY}")
        copy.is_dirty = True
        return copy

    def _former_names(self, relation: Relation, relations: Mapping[str, Relation]) -> list[TableName]:
        assert relation.shape is not None, "the caller has checked it"
        identity = relation.shape.identity
        return [
            owned.name
            for name, owned in self._entries.owned.items()
            if name == relation.name or (identity and owned.identity == identity and not _is_present(relations.get(name)))
        ]

    async def _resume(self, relation: Relation, state: CopyState, stored: StoredCopy) -> TableCopy:
        is_known = relation.name in self._memory.withheld
        withheld = self._memory.withheld.setdefault(relation.name, WithheldKeys())
        recent_rows = self._memory.recent_rows.setdefault(relation.name, RecentRows())
        copy = TableCopy(relation, state, withheld, recent_rows, self._target)
        copy.is_linked, copy.stored_text = stored.is_linked, stored.state or ""
        if state.has_withheld_rows and not is_known:
            # The keys of those rows were only in the last task's file.
            state.needs_repair |= self._target.is_readable
            copy.is_dirty = True
            if not self._target.is_readable:
                copy.replay()
        if state.has_rows and not stored.has_rows:
            await self.record_repair(relation.name, "the copy was emptied")
            state.has_rows = state.is_live = False
            copy.replay()
        return copy

    async def check_log(self, copy: TableCopy) -> None:
        """Notice a topic that was replaced or restored, or that has lost its start."""
        topic, state = copy.relation.topic, copy.state
        known = self._topics.partitions(topic)
        positions = {TopicPartition(topic, number): position for number, position in copy.positions.items()}
        has_diverged = state.topic != topic or topic in self._memory.diverged_topics or not positions.keys() <= set(known)
        if positions and not has_diverged:
            has_diverged = any(isinstance(result, LogDiverged) for result in (await self._topics.check(positions)).values())
        if has_diverged:
            log.info("a sink's topic was replaced or restored; copying it again", extra={"relation": copy.relation.name, "topic": topic})
            state.needs_repair = True
            copy.replay()
        await self._skip_deleted_records(copy)

    async def _skip_deleted_records(self, copy: TableCopy) -> None:
        """A copy without rows starts wherever its topic starts, and differs. Any other cannot continue."""
        topic = copy.relation.topic
        for partition, start in (await self._topics.starts([topic])).items():
            if start > copy.offset(partition):
                if copy.state.has_rows and partition.partition in copy.positions:
                    raise ConnectError(
                        f"the sink has stopped at offset {copy.offset(partition)} of {partition}, because the records before offset "
                        f"{start} were deleted. Create the source or the view again, or empty the table to copy the remaining records"
                    )
                position, _ = copy.unread({partition: start}, self._topics.topic_id(topic))[partition]
                copy.positions[partition.partition] = position._replace(offset=start, landmarks=())
                copy.state.has_lost_records = copy.is_dirty = True
            elif start == copy.offset(partition) and partition.partition in copy.positions:
                # Only records that the copy has were deleted. A fetch can no longer start with the last of them.
                copy.positions[partition.partition] = copy.positions[partition.partition]._replace(landmarks=())

    def needs_migration(self, copy: TableCopy) -> bool:
        is_resent = copy.state.needs_repair and not self._target.is_readable
        return is_resent or copy.migrated_to != copy.relation.shape or copy.state.topic != copy.relation.topic

    async def migrate(self, copy: TableCopy) -> None:
        """Make the copy fit its relation. A transactional target can make that visible with the next rows."""
        relation, state = copy.relation, copy.state
        assert relation.shape is not None, "only a relation with a shape is read"
        if copy.migrated_to is None or state.topic != relation.topic:
            await self.check_log(copy)
        migration = plan_migration(state.shape, relation.shape, missing_values(relation.shape))
        change = migration.change._replace(former_fields=state.former_fields)
        is_altered = change.old != change.new or bool(change.renamed or change.added)
        if migration.has_new_keys:
            state.needs_repair = True
        # The index of spellings lasts for one session and one shape.
        needs_replay = migration.has_new_keys or migration.needs_replay or state.has_key_spellings
        if needs_replay or (change.defaults and not self._target.fills_added_columns):
            copy.replay()
        former_shape = state.shape
        if (state.shape, state.relation) != (migration.shape, relation.name):
            state.shape, state.relation, copy.is_dirty = migration.shape, relation.name, True
            copy.generation += 1
            copy.recent_rows.clear()
        copy.recent_rows.use_table(copy.table)
        is_resent = state.needs_repair and not self._target.is_readable
        if is_resent and not (is_altered or copy.is_resend_requested):
            await self.record_repair(relation.name, "the receiver may have missed a delete")
        needs_rebuild = migration.needs_rebuild or is_resent
        if is_altered and not needs_rebuild:
            try:
                await self._target.alter(change, copy.state_text())
            except CannotAlter:
                needs_rebuild = True
        if needs_rebuild:
            await self._rebuild(copy, former_shape, change)
        if state.view_key != relation.view_key:
            state.view_key, copy.is_dirty = relation.view_key, True
        copy.migrated_to = relation.shape
        if not copy.positions:
            await self._skip_deleted_records(copy)

    async def _rebuild(self, copy: TableCopy, former_shape: Shape, change: TableChange) -> None:
        state, target = copy.state, self._target
        if target.is_readable:
            await check_rebuild(copy, former_shape, change, target, self._topics)
        former_fields = {*state.former_fields, *target.field_names(change.old)} - set(target.field_names(change.new))
        state.former_fields = tuple(sorted(former_fields))
        state.needs_repair, state.has_rows = target.is_readable, False
        copy.replay()
        await target.rebuild(change, copy.state_text())
        stored = await target.inspect(copy.table.name) if target.is_readable else None
        if stored is None or not stored.has_rows:
            copy.on_repaired(has_foreign_rows=False)
        copy.is_emptied, copy.is_resend_requested = not target.is_readable, False

    async def inspect_next(self, *, checks_log: bool = True) -> TableCopy | None:
        """Check and return the next copy. One that has changed in the target is opened again."""
        copy = self._next_to_inspect()
        if copy is None or copy.migrated_to is None or copy.relation.readiness is not Readiness.READY:
            return None
        await self.commit()
        with self.blaming(copy.relation.name):
            stored = await self._inspect(copy.table.name)
        if stored is None or stored.state != copy.stored_text or (copy.state.has_rows and not stored.has_rows):
            raise NewSession
        copy.is_linked = stored.is_linked
        self._memory.links[copy.relation.name] = links_of(stored)
        copy.state.has_rows |= stored.has_rows and self._target.is_readable
        if checks_log:
            with self.blaming(copy.relation.name):
                await self.check_log(copy)
        return copy

    def _next_to_inspect(self) -> TableCopy | None:
        """The copies take turns. A restore of the whole target undoes the sink's latest write, so that copy reveals it in any sink."""
        self._inspection_count += 1
        if len(self.by_relation) > _INSPECTIONS_PER_LATEST and self._inspection_count % _INSPECTIONS_PER_LATEST == 0:
            return max(self.by_relation.values(), key=lambda copy: copy.recent_rows.written_ms)
        if not self._memory.inspections:
            self._memory.inspections.extend(self.by_relation)
        return self.by_relation.get(self._memory.inspections.popleft()) if self._memory.inspections else None

    async def _flush(self, dirty: Sequence[TableCopy]) -> None:
        try:
            rejections = await self._target.flush()
        except TableFailed as failure:
            (name,) = [copy.relation.name for copy in dirty if copy.table.name == failure.table]
            with self.blaming(name):
                raise
        for copy in dirty:
            copy.on_flushed(rejections.get(copy.table.name, ()))

    async def commit(self) -> None:
        dirty = [copy for copy in self.by_relation.values() if copy.is_dirty]
        if not dirty:
            return
        with self.waiting():
            await self._flush(dirty)
            texts = {copy.table.name: copy.state_text() for copy in dirty}
            await self._target.commit(texts)
        if not self._target.is_readable:
            await self._entries.store_states({self._target.location(name): text for name, text in texts.items()})
        owned = {copy.state.relation: OwnedCopy(copy.table.name, copy.state.topic, copy.state.shape.identity) for copy in dirty}
        await self._entries.store_owned(owned, self.by_relation.keys())
        for copy in dirty:
            copy.on_committed(texts[copy.table.name])
            if copy.migrated_to is not None:
                self._memory.diverged_topics.discard(copy.state.topic)
                self._memory.blocks.pop(copy.relation.name, None)


def _is_present(relation: Relation | None) -> bool:
    return relation is not None and relation.readiness is not Readiness.DROPPED
