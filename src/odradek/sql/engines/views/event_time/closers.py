"""Removes the state that no later change can reach, without any output. Each removed key becomes a tombstone in the changelog."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple, final

from odradek.sql.engines.views.encoding import END, Change, key_getter, pack, unpack
from odradek.sql.engines.views.event_time.time_index import EARLIEST, TimeIndex
from odradek.sql.engines.views.operators.base import PAGE_ROWS, chunks
from odradek.sql.engines.views.operators.window import Window
from odradek.sql.engines.views.plan import AggregateStep, Closing, Step, TopStep, WindowStep
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import Row
from odradek.streams.stores.backend import prefix_end

# Removing a key costs less than processing a row, and has to keep up with a backlog.
_KEYS_PER_COST: Final = 8
# MessagePack sorts the integers from zero by their value, and the negative ones after those.
_FIRST_NEGATIVE: Final = b"\xd0"
_INTEGER_MAX: Final = (1 << 64) - 1
# An entry of an index of rows lists at most this many rows. Their times differ by at most this share of the lag, or by a second.
_ROWS_PER_ENTRY: Final = 256
_BUCKETS_PER_LAG: Final = 8
_SECOND_US: Final = 1_000_000
_INDEX_ENTRIES_PER_PAGE: Final = 64
_PRESENT: Final = b"1"


class Closer:
    """The scheduler calls `close` only while the step's operator has no jobs."""

    def note_input(self, side: int, items: list[Any]) -> None:
        """The operator is about to accept these."""

    def note_output(self, changes: list[Change]) -> None:
        pass

    def close(self, time_ms: int) -> int:
        """Do a part of the work for a watermark. Return its cost in rows, which is 0 if none was left."""
        raise NotImplementedError


def removal_cost(key_count: int) -> int:
    return -(-key_count // _KEYS_PER_COST)


def _remove_page(section: Section, start: bytes, end: bytes | None) -> list[bytes]:
    keys = [key for key, _ in section.synced().scan(start, end, PAGE_ROWS)]
    section.writes.update(dict.fromkeys(keys))
    return keys


@final
class GroupCloser(Closer):
    """The state keys start with the packed key of their group, whose first column is the time. So closed groups are one range."""

    def __init__(self, step: Step, closing: Closing, sections: Mapping[int, Section]) -> None:
        self._closing = closing
        array_header = pack((None,) * step.inputs[0].key_width).rstrip(pack(None))
        # The keys of section 2 of these steps contain those of section 0.
        nested = {2: sections[0].prefix} if isinstance(step, TopStep | WindowStep) else {}
        self._heads = {section: section.prefix + nested.get(number, b"") + array_header for number, section in sections.items()}
        self._starts = dict(self._heads)
        self._with_negative_times = list(self._heads)

    def close(self, time_ms: int) -> int:
        bound = self._closing.bound(time_ms)
        if bound <= 0:
            return 0
        while self._with_negative_times:
            section = self._with_negative_times[-1]
            if keys := _remove_page(section, self._heads[section] + _FIRST_NEGATIVE, prefix_end(self._heads[section])):
                return removal_cost(len(keys))
            self._with_negative_times.pop()
        count = 0
        for section, head in self._heads.items():
            start, end = self._starts[section], head + pack(min(bound, _INTEGER_MAX))
            if start < end:
                keys = _remove_page(section, start, end)
                self._starts[section] = keys[-1] if len(keys) == PAGE_ROWS else end
                count += len(keys)
        return removal_cost(count)


@final
class SessionCloser(Closer):
    """The index has each group by the time of its last row."""

    def __init__(self, step: AggregateStep, closing: Closing, sections: Sequence[Section], index: TimeIndex) -> None:
        self._closing, self._sections, self._index = closing, sections, index
        self._key_of, self._end = key_getter(step.inputs[0].keys), step.columns.index(closing.column)

    def note_output(self, changes: list[Change]) -> None:
        index = self._index
        for row, weight in changes:
            if row[self._end] is not None:
                index.section.writes[index.key(row[self._end], pack(self._key_of(row)))] = _PRESENT if weight > 0 else None

    def close(self, time_ms: int) -> int:
        due = self._index.take(self._closing.bound(time_ms), PAGE_ROWS)
        groups, count = sorted(group for _, group, _ in due), len(due)
        for section in self._sections if due else ():
            page = section.synced().scan_many([(section.prefix + group, section.prefix + group + END) for group in groups], 4 * PAGE_ROWS)
            section.writes.update({key: None for key, _ in page})
            count += len(page)
            if len(page) == 4 * PAGE_ROWS:
                self._index.section.writes.update({self._index.key(time, group): _PRESENT for time, group, _ in due})
        return removal_cost(count)


class StoredRows(NamedTuple):
    """Where an operator keeps the rows of one input."""

    entries: Section
    entry_of: Callable[[Row], bytes]


@final
class EntryIndex:
    """A coarse index for entries that are not sorted by time, as those of a join. It lists the entries that came together."""

    def __init__(self, closing: Closing, entries: Section, index: TimeIndex) -> None:
        self._closing, self._entries, self._index = closing, entries, index
        self._width = max(max(closing.lag_us // _BUCKETS_PER_LAG, _SECOND_US) // closing.unit_us, 1)

    def add(self, timed_entries: Iterable[tuple[int, bytes]]) -> None:
        buckets: defaultdict[int, list[tuple[int, bytes]]] = defaultdict(list)
        for timed_entry in timed_entries:
            buckets[timed_entry[0] // self._width].append(timed_entry)
        for bucket in buckets.values():
            for part in chunks(bucket, _ROWS_PER_ENTRY):
                data = pack([entry for _, entry in part])
                self._index.section.writes[self._index.key(max(part)[0], blake2b(data, digest_size=16).digest())] = data

    def remove_closed(self, time_ms: int) -> int:
        """Remove a page of entries, and return the cost."""
        count = 0
        for _, _, data in self._index.take(self._closing.bound(time_ms), _INDEX_ENTRIES_PER_PAGE):
            entries = unpack(data)
            self._entries.writes.update(dict.fromkeys(entries))
            count += len(entries)
        return removal_cost(count)


@final
class RowCloser(Closer):
    """For an operator with one entry per row."""

    def __init__(self, step: Step, sides: Sequence[StoredRows], indexes: Sequence[TimeIndex]) -> None:
        self._step, self._sides = step, sides
        self._indexes = {
            side: EntryIndex(closing, sides[side].entries, indexes[side])
            for side, closing in enumerate(step.closings)
            if closing is not None
        }

    def note_input(self, side: int, items: list[Change]) -> None:
        closing = self._step.closings[side]
        if closing is None:
            return
        column, entry_of = self._step.inputs[side].columns.index(closing.column), self._sides[side].entry_of
        # A row without a time has no match.
        self._indexes[side].add((EARLIEST if row[column] is None else row[column], entry_of(row)) for row, _ in items)

    def close(self, time_ms: int) -> int:
        return sum(index.remove_closed(time_ms) for index in self._indexes.values())


@final
class HistoryCloser(Closer):
    """Removes the rows of a window that no later result reads. The index has the partitions by the times of their rows."""

    def __init__(self, step: WindowStep, closing: Closing, window: Window, index: TimeIndex) -> None:
        self._closing, self._window, self._index = closing, window, index
        self._column = step.inputs[0].columns.index(closing.column)
        self._width = max(_SECOND_US // closing.unit_us, 1)
        self._reach = step.time_reach

    def note_input(self, side: int, items: list[Change]) -> None:
        partition_of, index, width = self._window.partition_of, self._index, self._width
        due = {(row[self._column] // width, partition_of(row)) for row, _ in items if row[self._column] is not None}
        for bucket, partition in due:
            index.section.writes[index.key((bucket + 1) * width - 1 + (self._reach or 0), partition)] = _PRESENT

    def close(self, time_ms: int) -> int:
        bound = self._closing.bound(time_ms)
        due = {partition: time for time, partition, _ in self._index.take(bound, PAGE_ROWS)}
        cost = len(due)
        for partition, time in due.items():
            read_count, is_done = self._window.trim(partition, bound, None if self._reach is None else bound - self._reach)
            cost += removal_cost(read_count)
            if not is_done:
                self._index.section.writes[self._index.key(time, partition)] = _PRESENT
        return cost
