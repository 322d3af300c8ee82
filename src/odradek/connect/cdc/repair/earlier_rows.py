"""Completes the updates that omit a large value with the row's previous event, so that every event is a row that has existed.

A table's topic is indexed when the first such update needs it. The events since then are kept in memory, so most polls do not read the
topic. Two kinds of previous event cannot be used, and the database is queried instead:

- During a repair, one from before its cause, because a migration may have rewritten the value. In a fill, that holds only for its columns.
- For a change of key, one that may be newer than the change. It could be another row's, and no later event would correct that.

After a crash, the stream repeats events that the topic has, together with later ones. Such an event gets the values of its original.
"""

from __future__ import annotations

import asyncio
import sqlite3
import time
from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any, Final, NamedTuple, final

from odradek.changes.source_state import SourceState
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.errors import ClientError
from odradek.connect.cdc.common.envelope import OddRow
from odradek.connect.cdc.common.partial_rows import PartialRow, PartialRows
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.odd_values import OddValues
from odradek.connect.cdc.repair.stored_values import StoredValues
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import RetriableError
from odradek.security.acl import AclOperation
from odradek.serde.errors import SerdeError

# The approximate memory for the recent events of all tables.
RECENT_BYTES_MAX: Final = 32 << 20
_EVENT_OVERHEAD_BYTES: Final = 1_500
_ITEM_BYTES: Final = 60
# After a longer outage, the table is left to a repair.
ATTEMPTS_MAX: Final = 30
_RETRY_S: Final = 1.0
# Between the commit times of the database and the timestamps of the records.
_CLOCK_SKEW_MS: Final = 300_000

Event = Mapping[str, Any]


class _Doubt(NamedTuple):
    """When a table was found to need a repair. The time rules out an event with another server's position."""

    lsn: int
    time_ms: int


@final
class _TableRows:
    def __init__(self, stored: StoredValues) -> None:
        self.stored = stored
        # The events after those in `stored`, by key. None if some were not kept.
        self.recent: dict[str, Event | None] | None = None


@final
class EarlierRows:
    """Its methods need the turn."""

    def __init__(self, parts: Parts, source: PartialRows, odd_values: OddValues, state: SourceState) -> None:
        self._odd_values, self._state = odd_values, state
        self._parts, self._watch, self._source = parts, parts.watch, source
        self._tables: dict[str, _TableRows] = {}
        self._versions: dict[str, str] = {}
        self._recent_bytes = 0
        self._doubts: dict[str, _Doubt] = {}
        self._newly_doubted = {name for name, state in self._watch.states.items() if state.is_pending}

    def close(self) -> None:
        for name in list(self._tables):
            self._forget(name)

    def _forget(self, name: str) -> None:
        if (table := self._tables.pop(name, None)) is not None:
            table.stored.close()

    def on_repair_needed(self, name: str) -> None:
        self._doubts.pop(name, None)
        self._newly_doubted.add(name)
        topic = self._watch.topic_infos.get(name)
        if topic is None or topic.version != self._versions.get(name):
            self._forget(name)
        elif name in self._tables:
            self._tables[name].recent = None

    async def complete(self, records: Sequence[ConnectRecord]) -> None:
        """Call it for each poll. A table whose rows cannot be completed is added to the capture's failures."""
        await self._note_doubts()
        partials = {id(partial.first): partial for partial in self._source.take()}
        names = {*self._tables, *(str(partial.builder.table) for partial in partials.values())}
        if not names:
            return
        by_table: dict[str, list[ConnectRecord]] = {}
        for record in records:
            name = self._watch.table_of(record.topic)
            if name is not None and name in names and name not in self._watch.suspended:
                by_table.setdefault(name, []).append(record)
        for name, own in by_table.items():
            if problem := await self._try_table(name, own, partials):
                self._forget(name)
                self._parts.capture.news.note_failure(name, f"an unchanged large value could not be read: {problem}")
        for partial in partials.values():
            self._source.abandon(partial)
        for name, own in by_table.items():
            self._remember(name, own)

    async def _note_doubts(self) -> None:
        if self._newly_doubted:
            with suppress(RetriableError):
                doubt = _Doubt(await self._parts.capture.in_thread(self._source.position), time.time_ns() // 1_000_000)
                self._doubts |= dict.fromkeys(self._newly_doubted, doubt)
                self._newly_doubted.clear()

    async def _try_table(self, name: str, records: Sequence[ConnectRecord], partials: Mapping[int, PartialRow]) -> str:
        """Returns why it has failed, if so."""
        problem = ""
        for _ in range(ATTEMPTS_MAX):
            try:
                await self._complete_table(name, records, partials)
                return ""
            except (RetriableError, ClientError) as error:
                problem = str(error) or type(error).__name__
                await asyncio.sleep(_RETRY_S)
            except (DataError, SerdeError, sqlite3.Error) as error:
                return str(error)
        return problem

    async def _complete_table(self, name: str, records: Sequence[ConnectRecord], partials: Mapping[int, PartialRow]) -> None:
        own = [partials[id(record)] for record in records if id(record) in partials]
        if not own:
            return
        first_records = {_key(record): record for record in reversed(records)}
        table = self._tables.get(name) or await self._open(name, own[0])
        leading = [record for record in first_records.values() if id(record) in partials]
        events = await self._previous_events(name, table, leading)
        is_repairing = self._watch.states[name].is_pending
        originals = {} if is_repairing else await self._originals(name, table, own, leading, events)
        unknown = [record for record in leading if _key(record) not in events and id(record) not in originals]
        if unknown and (not is_repairing or self._watch.states[name].filling):
            table.stored.include_small_records()
            table.recent = None
            events |= await self._previous_events(name, table, unknown)
        for record in records:
            if id(record) in originals:
                self._copy_values(name, partials[id(record)], originals[id(record)]["after"], set())
            elif id(record) in partials:
                self._fill(name, partials[id(record)], events.get(_key(record)))
            events[_key(record)] = record.value
        if incomplete := [partial for partial in own if partial.missing_fields]:
            has_read_table = await self._parts.capture.in_thread(lambda: self._source.query(incomplete))
            if has_read_table:
                self._state.on_reselected(name, wall_clock_ms())

    def _fill(self, name: str, partial: PartialRow, previous: Event | None) -> None:
        is_overtaken, is_repairing = self._source.may_be_overtaken(partial), self._watch.states[name].is_pending
        if is_overtaken and partial.first is not partial.record:
            return
        doubtful_fields: set[str] = set()
        if is_repairing and self._is_doubtful(name, previous):
            filling = self._watch.states[name].filling
            if not filling:
                return
            doubtful_fields = {field for column, field in partial.builder.field_names.items() if column.lower() in filling}
        earlier_row = (previous or {}).get("after") or {}
        # A row that starts to match the publication's filter arrives as an insert.
        if not (earlier_row or is_overtaken or is_repairing or partial.first.value["op"] == "c"):
            raise DataError("the topic lacks the row")
        self._copy_values(name, partial, earlier_row, doubtful_fields)

    def _copy_values(self, name: str, partial: PartialRow, earlier_row: Event, doubtful_fields: set[str]) -> None:
        # The earlier value of such a column may be a substitute.
        odd_columns = [*self._odd_values.columns(name), *(earlier_row.reasons if isinstance(earlier_row, OddRow) else ())]
        doubtful_fields |= {partial.builder.field_names.get(column, column) for column in odd_columns}
        for field in partial.kept_fields:
            if earlier_row.get(field) is not None and field not in doubtful_fields:
                partial.row[field] = earlier_row[field]

    def _is_doubtful(self, name: str, event: Event | None) -> bool:
        doubt = self._doubts.get(name)
        return doubt is None or event is None or event["source"]["lsn"] < doubt.lsn or event["ts_ms"] < doubt.time_ms

    async def _originals(
        self,
        name: str,
        table: _TableRows,
        partials: Sequence[PartialRow],
        leading: Sequence[ConnectRecord],
        events: Mapping[str, Event | None],
    ) -> dict[int, Event]:
        """By the `id` of a repeated change's first record. A key's further events follow from its `leading` one."""
        topic, (key_converter, value_converter) = self._watch.topic_of[name], self._parts.outlet.converters
        overtaken = {id(record) for record in leading if _lsn(events.get(_key(record)) or record.value) >= _lsn(record.value)}
        originals = {}
        for partial in filter(self._source.may_be_overtaken, partials):
            record = partial.record
            if partial.first is record and id(record) not in overtaken:
                continue
            async with aclosing(table.stored.history(key_converter.write(topic, record.key, record.key_schema, []) or b"")) as values:
                async for value in values:
                    event = value_converter.read(topic, value, ())[0]
                    if _lsn(event) == _lsn(record.value) and event["op"] == record.value["op"]:
                        originals[id(partial.first)] = event
                    if _lsn(event) <= _lsn(record.value):
                        break
        return originals

    async def _previous_events(self, name: str, table: _TableRows, records: Sequence[ConnectRecord]) -> dict[str, Event | None]:
        """The last events that were sent with the keys of these records."""
        if not records:
            return {}
        if table.recent is None:
            await self._parts.output.flush()
            await table.stored.catch_up()
            table.recent = {}
        events = {key: table.recent[key] for key in map(_key, records) if key in table.recent}
        topic, (key_converter, value_converter) = self._watch.topic_of[name], self._parts.outlet.converters
        wanted = {
            key_converter.write(topic, record.key, record.key_schema, []) or b"": _key(record)
            for record in records
            if _key(record) not in events
        }
        for key, value in (await table.stored.find(wanted)).items():
            events[wanted[key]] = value_converter.read(topic, value, ())[0]
        return events

    async def _open(self, name: str, first: PartialRow) -> _TableRows:
        if problem := await self._parts.host.topic_problem(AclOperation.READ, self._watch.topic_of[name]):
            raise DataError(problem)
        if (topic := self._watch.topic_infos.get(name)) is None:
            raise DataError("the table has no topic yet")
        self._versions[name] = topic.version
        may_repeat = self._source.may_be_overtaken(first) and not self._watch.states[name].is_pending
        history_ms = first.record.value["source"]["ts_ms"] - _CLOCK_SKEW_MS if may_repeat else None
        self._tables[name] = _TableRows(StoredValues(self._parts.topics, topic, history_ms))
        return self._tables[name]

    def _remember(self, name: str, records: Sequence[ConnectRecord]) -> None:
        table = self._tables.get(name)
        if table is None or table.recent is None:
            return
        if self._watch.states[name].is_pending:
            # The records of a repair do not pass through here.
            table.recent = None
            return
        for record in records:
            table.recent[_key(record)] = record.value
            self._recent_bytes += _size_bytes(record.value)
        if self._recent_bytes > RECENT_BYTES_MAX:
            self._recent_bytes = 0
            for indexed in self._tables.values():
                indexed.recent = None


def _key(record: ConnectRecord) -> str:
    return repr(record.key)


def _lsn(event: Event) -> int:
    lsn: int = event["source"]["lsn"]
    return lsn


def _size_bytes(event: Event | None) -> int:
    size = _EVENT_OVERHEAD_BYTES
    for value in ((event or {}).get("after") or {}).values():
        for item in value if isinstance(value, list) else (value,):
            size += _ITEM_BYTES + (len(item) if isinstance(item, str | bytes) else 0)
    return size
