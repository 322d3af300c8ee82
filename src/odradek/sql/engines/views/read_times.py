"""Remembers how old the records are that a view has read, so that its replacement can tell whether the deleted ones matter.

A *mark* is an offset, and the latest time in all records of the partition below it. A reader keeps a few marks in its offset metadata, more
of them for recent times. They cover the columns that `time_limits` finds. A topic's retention setting would prove nothing, because records
can also be deleted by size or on request, and because a time in the value can differ from the record's timestamp.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, MutableMapping, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Final, NamedTuple, final

from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.engines.views.time_limits import in_units, limits_by_path
from odradek.sql.language.functions.registry import Functions
from odradek.streams.records import RawRecord

if TYPE_CHECKING:
    from odradek.sql.engines.adhoc.sources import ColumnBatch

# Brokers limit the size of the metadata.
MARKS_MAX: Final = 16
_COLUMNS_MAX: Final = 2
# Younger marks count as having this age, so they are merged first.
_AGE_MS_MIN: Final = 600_000
_SPACING_MS: Final = 10_000
# The time of a mark without records. Committed marks have this value, which is in the unit of any column.
_BEFORE_ALL: Final = -(1 << 63)
_NULL: Final = "null"


class _Mark(NamedTuple):
    offset: int
    time: int


class DeletedTimes(NamedTuple):
    """The latest time in the deleted records if any has a time, and whether one of them has none."""

    latest: int | None
    has_null: bool


def noted_columns(plan: ViewPlan, step: ReadStep, functions: Functions) -> list[int]:
    """The indexes of the step's columns that get marks."""
    if not any(other.uses_clock or getattr(other, "retention", None) for other in plan.steps):
        return []
    columns = dict.fromkeys(limit.column for limits in limits_by_path(plan, step, functions) for limit in limits)
    return list(map(step.columns.index, columns))[:_COLUMNS_MAX]


def _prefix(step: ReadStep, index: int) -> str:
    return f"t{step.number}.{index}:"


def _marks(metadata: Mapping[str, int], prefix: str) -> list[_Mark]:
    suffixes = (name.removeprefix(prefix) for name in metadata if name.startswith(prefix))
    return sorted(_Mark(int(suffix), metadata[prefix + suffix]) for suffix in suffixes if suffix != _NULL)


def deleted_times(step: ReadStep, index: int, partitions: Iterable[tuple[int, Mapping[str, int]]]) -> DeletedTimes:
    """Each partition has its start offset, up to which the view must have read, and its metadata."""
    prefix, latest, has_null = _prefix(step, index), _BEFORE_ALL, False
    for start, metadata in partitions:
        # Only transaction markers follow the last mark.
        if marks := _marks(metadata, prefix):
            latest = max(latest, marks[min(bisect_left(marks, (start, _BEFORE_ALL)), len(marks) - 1)].time)
        has_null = has_null or metadata.get(prefix + _NULL, start) < start
    return DeletedTimes(None if latest == _BEFORE_ALL else latest, has_null)


@final
class ReadTimes:
    """Writes the marks of one reader."""

    def __init__(self, plan: ViewPlan, step: ReadStep, functions: Functions, metadata: MutableMapping[str, int]) -> None:
        self._columns = {index: _ColumnMarks(step, index, metadata) for index in noted_columns(plan, step, functions)}

    def add_rows(self, records: Sequence[RawRecord], changes: Sequence[Change]) -> None:
        for index, marks in self._columns.items():
            marks.add(records, [row[index] for row, _ in changes])

    def add_columns(self, records: Sequence[RawRecord], batch: ColumnBatch) -> None:
        for index, marks in self._columns.items():
            marks.add(records, batch.arrays[index].to_pylist())


@final
class _ColumnMarks:
    def __init__(self, step: ReadStep, index: int, metadata: MutableMapping[str, int]) -> None:
        self._prefix, self._metadata = _prefix(step, index), metadata
        self._spacing, self._age_min = (in_units(length_ms, step.columns[index].type) for length_ms in (_SPACING_MS, _AGE_MS_MIN))
        self._marks = _marks(metadata, self._prefix)

    def add(self, records: Sequence[RawRecord], values: list[int | None]) -> None:
        """There are fewer values than records if some records have no row."""
        if not records:
            return
        times = [_BEFORE_ALL if value is None else value for value in values]
        is_aligned = len(times) == len(records)
        if _BEFORE_ALL in times:
            self._metadata.setdefault(self._prefix + _NULL, records[times.index(_BEFORE_ALL)].offset)
        marks = list(self._marks) or [_Mark(records[0].offset, _BEFORE_ALL)]
        before = marks[-1].time
        latest = max(before, max(times, default=_BEFORE_ALL))
        if is_aligned and latest - before > self._spacing:
            marks += self._within(records, list(accumulate(times, max, initial=before)))
        marks.append(_Mark(records[-1].offset + 1, latest))
        self._replace(self._thinned(marks))

    def _within(self, records: Sequence[RawRecord], latest_before: Sequence[int]) -> list[_Mark]:
        """Return marks whose ages double, for a batch that spans a long time."""
        indexes, age = set[int](), self._spacing
        while (index := bisect_right(latest_before, latest_before[-1] - age) - 1) > 0 and latest_before[index] != _BEFORE_ALL:
            indexes.add(index)
            age = 2 * (latest_before[-1] - latest_before[index])
        return [_Mark(records[index].offset, latest_before[index]) for index in sorted(indexes)]

    def _thinned(self, marks: list[_Mark]) -> list[_Mark]:
        """Without a mark, its records count as having the next one's time. The first and the last mark stay."""
        if len(marks) > 2 and (marks[-1].time == marks[-2].time or marks[-1].time - marks[-3].time < self._spacing):
            del marks[-2]
        while len(marks) > MARKS_MAX:
            ages = [marks[-1].time - mark.time + self._age_min for mark in marks]
            gaps = {index: ages[index - 1] / ages[index + 1] for index in range(1, len(marks) - 1)}
            del marks[min(gaps, key=gaps.__getitem__)]
        return marks

    def _replace(self, marks: list[_Mark]) -> None:
        for mark in set(self._marks).difference(marks):
            self._metadata.pop(f"{self._prefix}{mark.offset}", None)
        self._metadata.update({f"{self._prefix}{mark.offset}": mark.time for mark in set(marks).difference(self._marks)})
        self._marks = marks
