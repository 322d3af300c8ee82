"""Finds out what CDC sources report about their topics, for the readers that know only a topic and its events.

Those are sinks, Iceberg tables, Streams applications and the tables that a user has declared in SQL. This module assembles the reports
from the catalog that lists the topic, if there is one, and from the adapter `source_groups`.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from typing import Final, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.changes.readability import Reader, SourceReport, TableReport, decide, report_for_events, source_report
from odradek.changes.source_types import SourceTable
from odradek.changes.transactions import is_unsettled
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.services.upstream.source_groups.offsets import read_reasons, read_source_table
from odradek.services.upstream.source_groups.reader import GroupReader
from odradek.services.upstream.table_record import TableRecord

# A running source reports at least every three seconds.
_SILENCE_MS: Final = 10_000
_TIMEOUT_S: Final = 5.0
# A query can name any topic. The oldest entry is read again when it is needed.
_TOPICS_MAX: Final = 10_000
_READER: Final = Reader(only_warns=True)


@final
class SourceReports:
    """A reader needs no permission for this. During an outage, the last reports stay."""

    def __init__(self, admin: AdminClient, *, timeout_s: float, denied_retry_s: float) -> None:
        self._admin, self._timeout_s, self._denied_retry_s = admin, timeout_s, denied_retry_s
        self._groups = GroupReader(admin, timeout_s=timeout_s, denied_retry_s=denied_retry_s)
        self._records: dict[str, TableRecord] = {}

    async def refresh(self, topic: str, age_s_max: float = 0.0, *, is_table: bool = True, follows_progress: bool = True) -> None:
        """A result younger than `age_s_max` is kept."""
        record = self._record(topic)
        await record.refresh(age_s_max)
        if record.catalog is not None:
            return
        if is_table:
            await self._groups.refresh_table(topic, age_s_max)
        if follows_progress:
            await self._groups.refresh_source(topic, age_s_max)

    def table(self, topic: str, *, includes_routine: bool = False) -> TableReport:
        """See `report_for_events`."""
        record = self._record(topic)
        table = self._groups.table(topic) if record.catalog is None else record.table
        return TableReport(topic) if table is None else report_for_events(table, includes_routine=includes_routine)

    def source(self, topic: str) -> SourceReport | None:
        catalog = self._record(topic).catalog
        return self._groups.source(topic) if catalog is None else source_report(catalog)

    def _record(self, topic: str) -> TableRecord:
        if topic not in self._records:
            if len(self._records) >= _TOPICS_MAX:
                del self._records[next(iter(self._records))]
            self._records[topic] = TableRecord(self._admin, topic, timeout_s=self._timeout_s, denied_retry_s=self._denied_retry_s)
        return self._records[topic]


@final
class SourceWatch:
    """The warning for a reader of one topic. A denied request is not repeated."""

    def __init__(self, admin: AdminClient, topic: str, *, follows_progress: bool) -> None:
        """Without `follows_progress`, it omits staleness and the routine states that end within moments."""
        self._topic, self._follows_progress = topic, follows_progress
        self._reports = SourceReports(admin, timeout_s=_TIMEOUT_S, denied_retry_s=math.inf)

    async def warning(self) -> str:
        """Why the topic may differ from its table now, if so."""
        await self._reports.refresh(self._topic, follows_progress=self._follows_progress)
        table = self._reports.table(self._topic, includes_routine=self._follows_progress)
        source = self._reports.source(self._topic)
        if source is not None and not (self._follows_progress or source.has_failed):
            source = None
        return " ".join(verdict.text for verdict in decide(table, on_present_clock(source), _READER, wall_clock_ms()))


async def describe_source_table(admin: AdminClient, topic: str) -> SourceTable | None:
    """None unless a source repairs the topic. Raises ClientError."""
    record = TableRecord(admin, topic, timeout_s=_TIMEOUT_S, denied_retry_s=math.inf)
    await record.refresh()
    if record.table is not None and record.table.columns:
        return SourceTable(record.table.source_types)
    return await read_source_table(admin, topic)


async def has_unsettled_topic(admin: AdminClient, transaction_topic: str, topics: Collection[str]) -> bool:
    """For a caller without the source's catalog: whether one of the topics gets a snapshot or a repair. Raises ClientError."""
    reasons = await read_reasons(admin, [transaction_topic])
    return is_unsettled(reasons.get(transaction_topic, ""), topics)


def on_present_clock(report: SourceReport | None) -> SourceReport | None:
    """Return the report with times whose age is right even if the wall clock has stepped since."""
    if report is None:
        return None
    complete_ms = None if report.complete_ms is None else CLOCK_STEPS.translate(report.complete_ms)
    return report._replace(polled_ms=CLOCK_STEPS.translate(report.polled_ms), complete_ms=complete_ms)


def complete_ms_for_ordering(report: SourceReport | None) -> int | None:
    """The time up to which the source's topics are complete, on the clock that stamps their newest records.

    The source's clock may have been set back together with this one since the report. That matters only if it has written records since.
    """
    if report is None or report.complete_ms is None:
        return None
    translated_ms = CLOCK_STEPS.translate_back(report.complete_ms)
    is_silent = wall_clock_ms() - CLOCK_STEPS.translate_back(report.polled_ms) > _SILENCE_MS
    return report.complete_ms if is_silent else translated_ms
