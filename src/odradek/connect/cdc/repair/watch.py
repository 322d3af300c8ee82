"""Decides which tables need a repair, and keeps their topics compacted. Its methods need the turn, unless they say otherwise.

The need for a repair is stored before the offset of the event that showed it, so a kill cannot lose it.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, final

from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.errors import ClientError
from odradek.connect.cdc.common.capture import Capture, Shape
from odradek.connect.cdc.common.envelope import ChangeEvents, table_topic
from odradek.connect.cdc.common.incremental import UnreadableTable
from odradek.connect.cdc.repair.added_columns import AddedColumns, Constant
from odradek.connect.cdc.repair.announcements import Announced, Announcements
from odradek.connect.cdc.repair.missing_value_encoding import constants_of
from odradek.connect.cdc.repair.narrowing import has_other_columns, new_constants, scope_of_change, scope_of_columns
from odradek.connect.cdc.repair.outlines import Outline, Outlines, Sighting
from odradek.connect.cdc.repair.requirements import RecordFormat
from odradek.connect.cdc.repair.scope import DEFAULTS, Scope
from odradek.connect.cdc.repair.state import KEPT_TYPES, LOG_GAP, OLDER_TOPIC, TABLE, Phase, TableState, digests
from odradek.connect.cdc.repair.topics import TopicInfo, Topics
from odradek.connect.cdc.repair.turns import Output
from odradek.connect.cdc.repair.upgrades import may_have_kept_types
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.conversion import SourceOutlet
from odradek.connect.tasks.topic_creation import COMPACT

log = logging.getLogger("odradek.connect")

# With many tables, checks are less frequent than configured, so that they take at most this share of the time.
CHECK_SHARE_MAX: Final = 0.03
CHECK_DELAY_S_MAX: Final = 60.0
RETRY_S: Final = 1.0
# With `table.catalog`, a cheap probe detects DDL, so only the topics and the privileges need this check.
UNPROMPTED_CHECK_INTERVAL_S: Final = 30.0
_FIRST_SNAPSHOT: Final = "its first snapshot is not complete"
_COLUMNS_CHANGED: Final = "columns were added, dropped or renamed"


@final
class Watch:
    """Without `topic.repair`, it watches only the tables that a user has asked to repair, until that is done."""

    def __init__(
        self,
        capture: Capture,
        topics: Topics,
        outlet: SourceOutlet,
        output: Output,
        offsets: Sequence[tuple[Fields, Fields]],
        formats: RecordFormat,
        announcements: Announcements,
    ) -> None:
        self._capture, self._topics, self._outlet, self._output, self._formats = capture, topics, outlet, output, formats
        self._is_automatic = capture.settings.topic_repair
        self.states = {name: TableState.of(one) for name, one in entries(offsets, TABLE).items()}
        self.suspended = {name for name, state in self.states.items() if state.is_suspended and self._is_automatic}
        self.shapes: dict[str, Shape] = {}
        self.topic_of: dict[str, str] = {}
        self._tables_by_topic: dict[str, str] = {}
        # The tables whose job is outdated. The caller clears it.
        self.restarted: set[str] = set()
        self.problem = ""
        # Whether a check has followed the last need for a repair.
        self.is_current = False
        self.policy_problems: dict[str, str] = {}
        self.topic_infos: dict[str, TopicInfo] = {}
        # It grows whenever the states or the shapes may have changed.
        self.revision = 0
        # By lower-case name, how often the log has shown DDL that changes a table's rows. Two checks can miss a definition between them.
        self.alteration_counts: Counter[str] = Counter()
        self._due_s, self._is_flushed = 0.0, True
        self._has_catalog = capture.settings.table_catalog
        # Whether `first_snapshots` replaces the initial snapshot of the source.
        self._reads_while_streaming = capture.starts_with_snapshot and capture.settings.snapshot_while_streaming
        # The result of the probe before the last check; when the next probe is due, and from when a change prompts one.
        self._definitions: object = None
        self._probe_due_s = self._probe_allowed_s = 0.0
        self._outlines = Outlines(output, offsets, f"{formats.fact} {formats.addition}")
        # The tables without a primary key whose topics were exact, outside the repair's ranges, when their changes were first withheld.
        self.recountable: set[str] = set()
        self._checked = asyncio.Event()
        self._announcements = announcements

    async def start(self) -> None:
        """The first check precedes the initial snapshot, so that it reveals DDL during the snapshot."""
        if self._is_automatic:
            await self._check((), is_snapshot_next=self._capture.starts_with_snapshot)
            if self._reads_while_streaming:
                await self._plan_first_snapshots()
        for name, state in () if self._is_automatic else self.states.items():
            if not state.is_pending:
                await self.update(name, definition="")  # so that turning the setting on again repairs the table
        await self._flush()

    async def _plan_first_snapshots(self) -> None:
        for name in self.shapes:
            if self.states[name].first_snapshot or not self.states[name].is_pending:
                await self.update(name, phase=Phase.SNAPSHOTTING.value, reason=_FIRST_SNAPSHOT, scope=Scope().text, first_snapshot="{}")
                self._is_flushed = False

    async def refreshed(self) -> None:
        """Wait for a new check, without the turn. If it finds that the caller's table has changed, the caller is cancelled."""
        self._checked = asyncio.Event()
        self._hurry()
        await self._checked.wait()

    def _hurry(self) -> None:
        if self._has_catalog:
            self._probe_due_s = 0.0
        else:
            self._due_s = 0.0

    async def verify(self) -> bool:
        """Notice all DDL up to now. False if the database or Kafka is unavailable. The caller must cancel outdated jobs."""
        is_checked = await self._try_check((), needs_ddl=not self.problem) is not None
        await self._flush()
        return is_checked

    async def update(self, name: str, **changes: Any) -> None:
        state = self.states.get(name, TableState())._replace(**changes)
        if state != self.states.get(name):
            self.states[name] = state
            self.revision += 1
            if "is_suspended" in changes:
                (self.suspended.add if state.is_suspended else self.suspended.discard)(name)
            await self._output.advance(partition_of(TABLE, name), state._asdict())

    async def require_repair(self, name: str, reason: str, scope: Scope | None = None) -> None:
        """A repair that is pending starts again, and also covers the new scope."""
        state = self.states.get(name, TableState())
        if state.is_pending:
            scope = _union(state.scope, scope)
        if state.next_scope is not None:
            scope = _union(state.next_scope, scope)
        if scope is not None:
            scope = Scope.parse(scope.text)
        added = state.added.interrupted_at(state.position) if state.scope == DEFAULTS.text else state.added
        added = added.without(added.constants) if scope is None else added.before_repair(is_fill=bool(scope.columns))
        if not state.needs_repair:
            log.info("a topic needs a repair", extra={"table": name, "reason": reason})
        await self.update(
            name,
            phase=Phase.WAITING.value,
            reason=reason,
            problem="",
            rows=0,
            deletes=0,
            foreign=0,
            position="",
            scope="" if scope is None else scope.text,
            next_scope=None,
            added_columns=added.text,
        )
        if state.first_snapshot and self.states[name].scope:
            await self.update(name, phase=state.phase, rows=state.rows)
        else:
            await self.update(name, first_snapshot="")
        shape = self.shapes.get(name)
        if self._has_catalog and shape is not None and (shape.problem or shape.has_row_keys):
            await self.update(name, problem=shape.problem, is_suspended=True)
        if scope is None or scope.has_deletes:
            self.recountable.discard(name)
        elif not state.needs_repair and shape is not None and shape.has_row_keys:
            self.recountable.add(name)
        self.restarted.add(name)
        self._is_flushed = self.is_current = False

    async def _queue_repair(self, name: str, reason: str, scope: Scope) -> None:
        """Like `require_repair`, but a pending repair continues first. An application can cause these faster than a repair ends."""
        state = self.states[name]
        if not state.needs_repair or state.first_snapshot or self.shapes[name].has_row_keys:
            await self.require_repair(name, reason, scope)
            return
        queued = scope if state.next_scope is None else _union(state.next_scope, scope)
        await self.update(name, next_scope="" if queued is None else queued.text)
        self._is_flushed = False

    async def finish_repair(self, name: str) -> None:
        state = self.states[name]
        finished: dict[str, Any] = {"phase": Phase.OK.value, "scope": "", "has_skipped_truncate": False, "has_truncate_event": False}
        if state.next_scope is not None:
            finished = {"phase": Phase.WAITING.value, "scope": state.next_scope, "next_scope": None, "rows": 0, "deletes": 0}
            self.restarted.add(name)
        await self.update(name, problem="", position="", added_columns=state.added.after_repair().text, **finished)
        await self._output.flush()

    def is_ruled_out(self, name: str) -> bool:
        """Whether the catalog reports that the table cannot be repaired until its definition changes."""
        return self._has_catalog and name in self.shapes and bool(self.shapes[name].problem)

    async def suspend(self, name: str, problem: str) -> None:
        """Withhold a table's changes. Its repair makes up for them."""
        log.warning("a table is suspended until its topic is repaired", extra={"table": name, "reason": problem})
        await self.require_repair(name, "a change could not be published")
        await self.update(name, problem=problem, is_suspended=True)
        await self._flush()

    def table_of(self, unrouted_topic: str) -> str | None:
        """The table whose events have this topic before any transformation."""
        return self._tables_by_topic.get(unrouted_topic)

    def added_columns(self, unrouted_topic: str) -> AddedColumns:
        return self.states.get(self.table_of(unrouted_topic) or "", TableState()).added

    def sharing_problem(self, name: str) -> str:
        others = [other for other, topic in self.topic_of.items() if topic == self.topic_of[name] and other != name]
        return f"the table {others[0]} has the same topic" if others else ""

    async def on_polled(self, records: Sequence[ConnectRecord]) -> asyncio.Event | None:
        """Call it before the records are sent. After a check, it returns an event to set once outdated jobs are cancelled."""
        capture, checked = self._capture, None
        news = capture.news
        versions, reasons, has_gap = news.take_versions(), news.take_reasons(), news.take_gap()
        is_watching = self._is_automatic or capture.control.has_job
        is_new = not all(map(self._matches_catalog, versions)) or (reasons and not reasons.keys() <= set(map(str.lower, self.shapes)))
        has_ddl = news.take_ddl()
        changed_columns = await self._take_column_news()
        now_s = time.monotonic()
        if is_watching and (is_new or has_ddl or now_s >= self._due_s):
            checked = await self._try_check({one.topic for one in records if one.key is None})
        elif self._has_catalog and (versions or now_s >= self._probe_due_s or (records and now_s >= self._probe_allowed_s)):
            checked = await self._try_check((), needs_ddl=not self.problem)
        capture.note_unlogged_changes()
        reasons = news.take_reasons() | reasons
        reasons = {
            str(one.table).lower(): "its definition has changed" for one in versions if is_watching and not self._matches_catalog(one)
        } | reasons
        if has_ddl:
            self.alteration_counts.update(reasons.keys() | changed_columns.keys())
            self.revision += 1
        for name, state in self.states.items() if reasons or has_gap else ():
            reason = LOG_GAP if has_gap else reasons.get(name.lower())
            is_blocked_at_start = state.problem and state.phase == Phase.WAITING
            if self._has_catalog:
                is_blocked_at_start = self.is_ruled_out(name)
            if reason and self._watches(name) and state.phase != Phase.MISSING and not is_blocked_at_start:
                await self.require_repair(name, reason)
        await self._require_narrow_repairs(changed_columns)
        await self._flush()
        return checked

    async def _take_column_news(self) -> dict[str, set[str]]:
        """Store the constants of a poll's statements, before a check finds their columns. Returns the columns that need a fill."""
        changed, constants = self._capture.news.take_changed_columns(), self._capture.news.take_constants()
        if not (changed or constants):
            return {}
        for name in self.states:
            await self._retire(name, changed.get(name.lower(), ()))
            values = constants.get(name.lower())
            if not values:
                continue
            await self._add_constants(name, values)
            stored = set(map(str.lower, self.states[name].added.constants))
            await self._withdraw_fill(name, stored & values.keys())
            if others := {column for column, value in values.items() if value is not None} - stored:
                changed.setdefault(name.lower(), set()).update(others)
        return changed

    async def _retire(self, name: str, columns: Collection[str]) -> None:
        if columns:
            await self.update(name, added_columns=self.states[name].added.without(columns).text)

    async def _add_constants(self, name: str, values: Mapping[str, Any]) -> None:
        """Store those that can replace a fill. The keys of a table without a primary key depend on them, so not during its count."""
        shape = self.shapes.get(name)
        is_recountable = name in self.recountable
        if shape is None or shape.problem or (shape.has_row_keys and self.states[name].needs_repair and not is_recountable):
            return
        has_defaults = self._capture.settings.table_catalog_defaults
        needed = {column: value for column, value in values.items() if (shape.has_row_keys if value is None else has_defaults)}

        def convert() -> dict[str, Constant]:
            try:
                return constants_of(self._capture.builder(shape.table), needed)
            except ConnectError, UnreadableTable:
                return {}

        try:
            constants = await self._capture.in_thread(convert) if needed else {}
        except RetriableError:
            return
        if constants:
            await self.update(name, added_columns=self.states[name].added.with_constants(constants).text)
            self._is_flushed = False
            if is_recountable:
                self.restarted.add(name)

    async def _withdraw_fill(self, name: str, constant: set[str]) -> None:
        """A check can find a column before the stream reaches the statement with its value. A fill waits for the stream."""
        state = self.states[name]
        if state.filling.isdisjoint(constant):
            return
        if remaining := state.filling - constant:
            await self.update(name, scope=Scope(columns=remaining).text)
        else:
            await self.update(name, phase=Phase.OK.value, scope="", position="")
            self.restarted.add(name)

    async def _require_narrow_repairs(self, changed_columns: Mapping[str, set[str]]) -> None:
        changed_rows = self._capture.news.take_changed_rows()
        if not (changed_columns or changed_rows):
            return
        for name in self.states:
            if self.is_ruled_out(name) or self.states[name].phase == Phase.MISSING:
                continue
            columns = changed_columns.get(name.lower())
            own_rows = [changed for changed in changed_rows if str(changed.table).lower() == name.lower()]
            if name not in self.shapes:
                # No check has succeeded yet.
                if columns or own_rows:
                    await self.require_repair(name, "it was altered")
                continue
            if columns:
                await self.require_repair(name, _COLUMNS_CHANGED, scope_of_columns(self.shapes[name], columns))
            if own_rows:
                ranges = tuple(changed.rows for changed in own_rows if changed.rows is not None)
                await self._queue_repair(name, own_rows[0].reason, Scope(ranges=ranges, has_deletes=len(ranges) < len(own_rows)))

    async def _flush(self) -> None:
        if not self._is_flushed:
            await self._output.flush()
            self._is_flushed = True

    def _watches(self, name: str) -> bool:
        return self._is_automatic or self.states.get(name, TableState()).is_pending

    def _matches_catalog(self, version: ChangeEvents) -> bool:
        """A change can reveal DDL that was undone between two checks."""
        if (shape := self.shapes.get(str(version.table))) is None:
            return version.is_signal_table
        state = self.states.get(str(version.table), TableState())
        former = {column.lower() for column in version.positions.keys() - set(shape.columns)}
        return former <= state.filling and state.added.allows(version.positions) and set(shape.key) == set(version.key_columns)

    async def _try_check(self, keyless_topics: Collection[str], *, needs_ddl: bool = False) -> asyncio.Event | None:
        """With `needs_ddl`, the probe replaces the check unless it has changed."""
        checked = self._checked
        try:
            if needs_ddl and await self._probe() == self._definitions:
                self.is_current = True
            else:
                await self._check(keyless_topics)
        except (RetriableError, ClientError) as error:
            self.problem, self._due_s = f"the tables and topics cannot be checked: {error}", time.monotonic() + RETRY_S
            self._probe_due_s = self._probe_allowed_s = self._due_s
            return None
        self.problem = ""
        if checked is not self._checked:
            self._hurry()
        return checked

    async def _probe(self) -> object:
        started_s = time.monotonic()
        definitions = await self._capture.in_thread(self._capture.definitions_version)
        now_s = time.monotonic()
        self._probe_allowed_s = now_s + min((now_s - started_s) / CHECK_SHARE_MAX, CHECK_DELAY_S_MAX)
        self._probe_due_s = max(now_s + self._capture.settings.topic_repair_check_interval_ms / 1_000, self._probe_allowed_s)
        return definitions

    async def _check(self, keyless_topics: Collection[str], *, is_snapshot_next: bool = False) -> None:
        """Records without a key are about to be sent to `keyless_topics`, which a compacted topic would reject."""
        settings, started_s = self._capture.settings, time.monotonic()
        started_ms = wall_clock_ms()
        definitions = await self._probe() if self._has_catalog else None
        self.shapes = {str(one.table): one for one in await self._capture.in_thread(self._capture.shapes)}
        if self._reads_while_streaming:
            self._capture.control.unsnapshotted = set(self.shapes)
        elif self._has_catalog:
            self._capture.control.unsnapshotted = {name for name, shape in self.shapes.items() if shape.problem or shape.has_row_keys}
        self.topic_of = {name: self._outlet.routed(table_topic(settings, one.table)) for name, one in self.shapes.items()}
        self._tables_by_topic = {table_topic(settings, one.table): name for name, one in self.shapes.items()}
        watched = list(filter(self._watches, self.shapes))
        found = await self._topics.describe({self.topic_of[name] for name in watched})
        delay_s = min((time.monotonic() - started_s) / CHECK_SHARE_MAX, CHECK_DELAY_S_MAX)
        before, announced = dict(self.states), []
        for name in watched:
            topic = found.get(self.topic_of[name])
            if self.shapes[name].has_record_keys and table_topic(settings, self.shapes[name].table) not in keyless_topics:
                topic = await self._prepared_topic(name, topic)
            if topic is not None:
                self.topic_infos[name] = topic
            await self._compare(name, topic, is_snapshot_next=is_snapshot_next)
            if self._has_catalog:
                await self._outlines.store(name, Outline.of(self.shapes[name]), self.states[name].definition, started_ms)
            if topic is not None and name in self._capture.control.compacted:
                version = f"{self.states[name].definition} {topic.version}"
                announced.append(Announced(self.shapes[name].table, self.topic_of[name], topic, version))
        await self._announcements.update(announced)
        for name in self.states.keys() - self.shapes.keys():
            if self.states[name].phase != Phase.MISSING:
                state = self.states[name]
                retired = state.added.without(state.added.constants).text
                await self.update(name, **TableState(state.topic, Phase.MISSING.value, added_columns=retired)._asdict())
                self.recountable.discard(name)
                self.topic_infos.pop(name, None)
                await self._outlines.forget(name)
                self.restarted.add(name)
        self.is_current = True
        self._is_flushed &= before == self.states
        self._definitions = definitions
        self.revision += 1
        interval_s = UNPROMPTED_CHECK_INTERVAL_S if self._has_catalog else settings.topic_repair_check_interval_ms / 1_000
        self._due_s = time.monotonic() + max(interval_s, delay_s)

    async def _prepared_topic(self, name: str, topic: TopicInfo | None) -> TopicInfo:
        """Create the table's topic, or turn on its compaction if that is possible."""
        if topic is None:
            return await self._topics.create(self.topic_of[name], is_compacted=self._is_automatic and not self.sharing_problem(name))
        if self._is_automatic and topic.policy != COMPACT and not self.sharing_problem(name):
            await self._output.flush()  # the last records may have no key
            self.policy_problems[name] = await self._topics.compact(self.topic_of[name])
            if not self.policy_problems[name]:
                return topic._replace(policy=COMPACT)
        return topic

    async def _compare(self, name: str, topic: TopicInfo | None, *, is_snapshot_next: bool) -> None:
        shape, state = self.shapes[name], self.states.get(name, TableState())
        facts, known = digests([*shape.facts, self._formats.fact]), set(state.definition.split())
        if self._has_catalog:
            # A row key is a digest of all columns.
            facts |= digests([f"catalog {shape.problem}", *(shape.additions if shape.has_row_keys else ())])
        current = facts | digests([*shape.additions, self._formats.addition])
        version = topic.version if topic and shape.has_record_keys else ""
        is_compacted = self._is_automatic and topic is not None and COMPACT in topic.policy
        (self._capture.control.compacted.add if is_compacted else self._capture.control.compacted.discard)(name)
        last = self._outlines.last(name, state.definition) if self._has_catalog and version == state.topic_version else None
        reason, scope = "", None
        if is_snapshot_next:
            reason = OLDER_TOPIC if topic and any((await self._topics.ends(topic)).values()) else ""
        elif not known:
            reason = state.reason if state.is_pending else "it has not been checked before"
        elif not facts <= known <= current or (last is not None and has_other_columns(last.outline, shape)):
            if last is not None:
                scope = await self._scope_since(name, last)
            reason = _change_reason(scope)
        elif version != state.topic_version:
            reason = "its topic was recreated, has gained partitions or has lost records"
        is_incomplete = shape.is_incomplete or (shape.has_record_keys and (shape.problem or (topic and topic.policy != COMPACT)))
        if shape.has_row_keys and not (reason or self._definitions is not None):
            reason = "it has no primary key, so its rows are counted at each start"
            scope = None if is_snapshot_next else Scope(lacks_counts=True)
        if not (reason or state.needs_repair) and is_incomplete:
            reason, scope = "its topic cannot stay complete", None
        if await self._has_kept_types(name):
            reason, scope = KEPT_TYPES, None
        if reason:
            await self.require_repair(name, reason, scope)
        elif state.phase == Phase.MISSING:
            await self.update(name, phase=Phase.OK.value)
        await self._note_hidden_columns(name, state)
        count = len(topic.partitions) if topic else 0
        grown_ms = time.time_ns() // 1_000_000 if 0 < state.partition_count < count else state.grown_ms
        await self.update(
            name,
            topic=self.topic_of[name],
            topic_version=version,
            partition_count=count,
            grown_ms=grown_ms,
            definition=" ".join(sorted(current)),
            has_catalog_types=self._has_catalog,
        )

    async def _has_kept_types(self, name: str) -> bool:
        """Only a table that an earlier release has checked can have them. Any other has an empty topic, or needs a full repair anyway."""
        shape, state = self.shapes[name], self.states.get(name, TableState())
        if not self._has_catalog or state.has_catalog_types or not state.definition or shape.problem:
            return False
        return await may_have_kept_types(self._capture, self._outlet, shape.table)

    async def _note_hidden_columns(self, name: str, old: TableState) -> None:
        """`old` is the state before this check."""
        shape = self.shapes[name]
        hidden = digests(fact for column in shape.hidden_columns for fact in shape.column_facts[column])
        has_new = not hidden <= set(old.hidden_columns.split()) or (old.is_pending and old.has_new_hidden_column)
        is_pending = self.states.get(name, old).is_pending
        await self.update(name, hidden_columns=" ".join(sorted(hidden)), has_new_hidden_column=has_new and is_pending)

    async def _scope_since(self, name: str, last: Sighting) -> Scope | None:
        shape = self.shapes[name]
        await self._retire(name, last.outline.declarations.keys() - shape.declarations.keys())
        await self._add_constants(name, new_constants(last.outline, shape))
        return scope_of_change(last.outline, Outline.of(shape), last.time_ms, self.states[name].added)


def _union(stored: str, scope: Scope | None) -> Scope | None:
    other = Scope.parse(stored)
    return None if other is None or scope is None else other.union(scope)


def _change_reason(scope: Scope | None) -> str:
    if scope is None:
        return "its definition, its storage or the record format has changed"
    if scope.ranges or scope.has_deletes:
        return "partitions were attached, removed or rewritten"
    return _COLUMNS_CHANGED if scope.columns or scope.awaited_columns else ""
