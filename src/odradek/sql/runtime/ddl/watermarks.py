"""The watermark of a stream, in CREATE STREAM and in ALTER STREAM."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from odradek.base.units import span_words
from odradek.sql.engines.streaming.environment import HAS_WATERMARK, Facts
from odradek.sql.engines.views.event_time.late_records import late_listing
from odradek.sql.engines.views.event_time.steps import timed_reads
from odradek.sql.errors import SqlError, nearest
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import ROWTIME, Source, Watermark
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.syntax.sql_names import sql_relation
from odradek.sql.language.syntax.watermarks import EXAMPLE, WatermarkClause
from odradek.sql.language.types.sql_types import BIGINT, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US
from odradek.sql.runtime.ddl.replacing import feeding_views
from odradek.sql.runtime.ddl.view_query import view_plan_of

LATENESS_MS_MAX: Final = 3_650 * 86_400_000


def with_watermark(source: Source, clause: WatermarkClause | None, facts: Facts) -> Source:
    """None drops the watermark. Raises SqlError."""
    facts.recorded[HAS_WATERMARK] = True
    if clause is None:
        return replace(source, watermark=None)
    _check(source, clause.column)
    return replace(source, watermark=Watermark(clause.column, _lateness_ms(clause.interval or "0")))


def late_listings(view: str, catalog: Catalog) -> list[str]:
    """Return the queries that list the late records which a view lacks, also through the views that it reads."""
    reads = [step for query in feeding_views(view, catalog) for step in timed_reads(view_plan_of(query).view.steps)]
    streams = {step.source.name for step in reads if step.source.definition.view is None}
    return [late_listing(sql_relation(stream)) for stream in sorted(streams)]


def _lateness_ms(interval: str) -> int:
    with suppress(ValueError):
        months, _, _ = intervals.parts(interval)
        lateness_ms = -(-intervals.span(interval) // 1_000)
        if not months and 0 <= lateness_ms <= LATENESS_MS_MAX:
            return lateness_ms
    message = f"The lateness of a watermark must be an interval from 0 to {span_words(LATENESS_MS_MAX)}, without months."
    raise SqlError(message, hint=f"Write {EXAMPLE}.")


def _check(source: Source, name: str) -> None:
    if source.kind != "STREAM":
        hint = "Declare a stream over the same topic, in which each record is a new row."
        raise SqlError("A table cannot have a watermark, because a record can change a row of any age.", hint=hint)
    column = ROWTIME if name == ROWTIME.name else source.schema.column(name)
    if column is None:
        names = [known.name for known in source.schema.columns]
        raise SqlError(f"The watermark names the column {name}, which {source.name} does not have.", hint=nearest(name, names))
    if column.type not in (TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ, BIGINT):
        hint = "For a time in text, set TIMESTAMP and TIMESTAMP_FORMAT, and declare the watermark for ROWTIME."
        raise SqlError(f"A watermark needs a timestamp, or a BIGINT of epoch milliseconds, but {name} is {column.type}.", hint=hint)
