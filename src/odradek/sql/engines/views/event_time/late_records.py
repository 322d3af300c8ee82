"""Notes a view's late records in the offset metadata of its readers, and finds them again in the topic.

The order of a partition makes most of them late, and `skipped_records` repeats those decisions. An adopted time makes the others late.
For each such time, the reader notes a *span* of offsets. In it, exactly the records that precede that watermark are late.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, MutableMapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple, final

from odradek.base.units import span_words
from odradek.sql.engines.views.event_time.lateness import PartitionTime, in_ms
from odradek.sql.language.catalog.model import Source, Watermark
from odradek.sql.language.catalog.skips import SKIPPED_SCHEMA
from odradek.sql.language.rows.source_rows import source_columns
from odradek.sql.language.syntax.sql_names import sql_relation
from odradek.streams.records import RawRecord

# Offset metadata is small, so a reader merges its oldest spans beyond this number.
SPANS_MAX: Final = 12
# The names of the counts continue with the source. Those of the first kind include the second.
_OF_STREAM: Final = "view:late\0"
_AFTER_IDLENESS: Final = "view:late-idle\0"
_OF_VIEW: Final = "view:late-row\0"
_SPAN: Final = "view:late-span"
_IDLE_REMEDY: Final = (
    "To wait longer, run SET 'watermark.idle.partition.ms' = '600000'; or more, and then the view's statement with CREATE OR REPLACE, "
    "which reads them again."
)
_INTERVAL_REMEDY: Final = (
    "To include those that have a time, run ALTER STREAM {stream} ADD WATERMARK with a longer interval, "
    "and then the view's statement with CREATE OR REPLACE."
)


class LateSpan(NamedTuple):
    """A span that `is_merged` has the later of several watermarks, so it can also cover records that the view has."""

    first: int
    last: int
    watermark_ms: int
    is_merged: bool = False

    def covers(self, offset: int, time_ms: int) -> bool:
        return self.first <= offset <= self.last and time_ms < self.watermark_ms


class ViewLateness(NamedTuple):
    """How one view reads a stream. `spans` are by partition, and `name` is None if the user may not see the view."""

    name: str | None
    watermark: Watermark
    spans: Mapping[int, Sequence[LateSpan]]


def count_late(values: MutableMapping[str, int], source: Source, *, count: int, adopted_count: int) -> None:
    """An adopted time has made `adopted_count` of the records late."""
    counts = {_OF_VIEW: count} if source.view else {_OF_STREAM: count, _AFTER_IDLENESS: adopted_count}
    for prefix, added in counts.items():
        if added:
            name = prefix + sql_relation(source.name)
            values[name] = values.get(name, 0) + added


def late_spans(values: Mapping[str, int], step_number: int) -> list[LateSpan]:
    prefix, spans = f"{_SPAN} {step_number} ", []
    for name, watermark_ms in values.items():
        if name.startswith(prefix):
            first, last, is_merged = map(int, name.removeprefix(prefix).split())
            spans.append(LateSpan(first, last, watermark_ms, bool(is_merged)))
    return sorted(spans)


def add_span(values: MutableMapping[str, int], step_number: int, span: LateSpan) -> None:
    """The span follows the earlier ones."""

    def name_of(named: LateSpan) -> str:
        return f"{_SPAN} {step_number} {named.first} {named.last} {named.is_merged:d}"

    spans = late_spans(values, step_number)
    for earlier in spans:
        del values[name_of(earlier)]
    if spans and spans[-1].watermark_ms == span.watermark_ms:
        span = spans.pop()._replace(last=span.last)
    spans.append(span)
    if len(spans) > SPANS_MAX:
        spans[:2] = [spans[1]._replace(first=spans[0].first, is_merged=True)]
    values.update({name_of(kept): kept.watermark_ms for kept in spans})


def late_count(counts: Mapping[str, int]) -> int:
    return sum(count for name, count in counts.items() if name.startswith((_OF_STREAM, _OF_VIEW)))


def late_listing(stream: str) -> str:
    """Takes the name as SQL."""
    return f"SELECT * FROM {SKIPPED_SCHEMA.lower()}.{stream} WHERE cause = 'late';"


def late_warnings(counts: Mapping[str, int]) -> list[str]:
    warnings = []
    for name in sorted(name for name in counts if name.startswith((_OF_STREAM, _OF_VIEW))):
        source = name.partition("\0")[2]
        parts = [f"Late records of {source}, which the view lacks: {counts[name]:,}."]
        if idle_count := counts.get(_AFTER_IDLENESS + source):
            parts.append(f"Of these, {idle_count:,} arrived in a partition that had been idle. {_IDLE_REMEDY}")
        if name.startswith(_OF_STREAM) and counts[name] > (idle_count or 0):
            parts.append(_INTERVAL_REMEDY.format(stream=source))
        parts.append("The processing log has their offsets." if name.startswith(_OF_VIEW) else f"To list them: {late_listing(source)}")
        warnings.append(" ".join(parts))
    return warnings


def late_check(source: Source, views: Sequence[ViewLateness] = ()) -> Callable[[RawRecord, Any], str | None]:
    """Return the function that explains why a record is late, if it is. It takes each readable record in order, with its row.

    A view keeps its watermark until it is replaced, so the stream can have another one.
    """
    watermarks = dict.fromkeys([source.watermark, *(view.watermark for view in views)])
    checks = [
        _WatermarkCheck(replace(source, watermark=watermark), [view for view in views if view.watermark == watermark])
        for watermark in watermarks
        if watermark is not None
    ]

    def reason(record: RawRecord, row: Any) -> str | None:
        # Each check has to see each record.
        reasons = [] if row is None else [check.reason(record, row) for check in checks]
        return next(filter(None, reasons), None)

    return reason


@final
class _WatermarkCheck:
    def __init__(self, source: Source, views: Sequence[ViewLateness]) -> None:
        watermark, column = source.watermark, source.event_time
        assert watermark is not None
        assert column is not None
        self._views, self._index, self._type = views, source_columns(source).index(column), column.type
        self._partitions = defaultdict[int, PartitionTime](partial(PartitionTime, watermark.lateness_ms))
        self._distance = f"more than {span_words(watermark.lateness_ms)} " if watermark.lateness_ms else ""

    def reason(self, record: RawRecord, row: Any) -> str | None:
        (time_ms,) = in_ms([row[self._index]], self._type)
        if time_ms is None:
            return "Its time is NULL."
        if self._partitions[record.partition].late_indexes([time_ms], [record]):
            return f"Its time is {self._distance}before that of an earlier record in its partition."
        effects = []
        for view in self._views:
            for span in view.spans.get(record.partition, ()):
                if span.covers(record.offset, time_ms):
                    verb = "may lack" if span.is_merged else "lacks"
                    effects.append(f"{view.name or 'another view'} {verb} it")
        return f"Its partition had been idle while the time advanced, so {', and '.join(effects)}." if effects else None
