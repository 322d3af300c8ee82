"""Finds out whether the CDC sources behind a result still follow their databases."""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property
from typing import Final, NamedTuple, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.changes.readability import Action, Reader, SourceReport, Subject, TableReport, Verdict, action_of, decide, table_condition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.source_watch import SourceReports, on_present_clock
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source, Upstream
from odradek.sql.runtime.databases.source_catalogs import DENIED_RETRY_S, LOOKUP_S_MAX, SourceCatalogs
from odradek.sql.runtime.server.cluster import Cluster

_AGE_S_MAX: Final = 1.0


class Origin(NamedTuple):
    """A topic that no query writes, so that a connector may."""

    topic: str
    is_table: bool = False
    staleness_limit_ms: int | None = None
    # Set for a table of CREATE SOURCE, which has a catalog.
    upstream: Upstream | None = None
    is_debezium: bool = False

    @classmethod
    def of(cls, source: Source) -> Origin:
        return cls(source.topic, source.needs_every_key, source.staleness_limit_ms, source.upstream, source.value_format.is_debezium)


def finding_of(verdict: Verdict) -> Finding:
    """For a read that has finished waiting."""
    is_only_stale = verdict.action is Action.WARN and verdict.subject is not Subject.TABLE
    return Finding(verdict.text, None if is_only_stale else INCOMPLETE)


@final
class SourceHealth:
    def __init__(self, cluster: Cluster, catalogs: SourceCatalogs) -> None:
        self._cluster, self._catalogs = cluster, catalogs

    @cached_property
    def _by_topic(self) -> SourceReports:
        """The reports on the topics that are not read as the tables of a database source."""
        return SourceReports(self._cluster.admin, timeout_s=LOOKUP_S_MAX, denied_retry_s=DENIED_RETRY_S)

    async def refresh(self, origins: Collection[Origin], *, force: bool = False) -> None:
        """Call this before `findings`. A fault is always read again, so that a recovery shows immediately."""
        faulty = {origin.upstream.database for origin in origins if origin.upstream is not None and self.verdicts(origin)}
        for catalog in filter(None, map(self._catalogs.named, faulty)):
            await catalog.refresh_report()
        for origin in origins:
            if origin.upstream is not None:
                continue
            age_s_max = 0.0 if force or action_of(self.verdicts(origin)) > Action.WARN else _AGE_S_MAX
            await self._by_topic.refresh(origin.topic, age_s_max, is_table=origin.is_table)

    def has_source(self, origin: Origin) -> bool:
        """Whether a CDC source has reported its progress for the topic."""
        return self._by_topic.source(origin.topic) is not None

    def connector(self, origin: Origin) -> str | None:
        """The name of that source's connector."""
        report = self._by_topic.source(origin.topic)
        return None if report is None else report.connector

    def findings(self, origin: Origin) -> list[Finding]:
        return list(map(finding_of, self.verdicts(origin)))

    def view_verdicts(self, origin: Origin, name: str, complete_ms: int) -> list[Verdict]:
        """What a view that has the commits up to this time adds to the findings of its table."""
        reader = Reader(origin.staleness_limit_ms, name=name, complete_ms=CLOCK_STEPS.translate(complete_ms))
        return [verdict for verdict in decide(*self._reports(origin), reader, wall_clock_ms()) if verdict.subject is Subject.READER]

    def verdicts(self, origin: Origin) -> list[Verdict]:
        verdicts = decide(*self._reports(origin), Reader(origin.staleness_limit_ms), wall_clock_ms())
        if origin.upstream is None:
            return verdicts
        # `database_reads` reports the table's own state, which it compares before and after a read.
        return [verdict for verdict in verdicts if verdict.subject is not Subject.TABLE]

    def _reports(self, origin: Origin) -> tuple[TableReport, SourceReport | None]:
        topic = origin.topic
        if origin.upstream is None:
            table = self._by_topic.table(topic) if origin.is_table else TableReport(topic)
            return table, on_present_clock(self._by_topic.source(topic))
        catalog = self._catalogs.named(origin.upstream.database)
        if catalog is None:
            return TableReport(topic), None
        # The staleness counts as soon as any column can be read.
        return TableReport(topic, table_condition(catalog.table(origin.upstream.collection), used=())), on_present_clock(catalog.report)
