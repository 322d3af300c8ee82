"""Measures the staleness of sources and views: the age of the oldest commit of a database that they may lack.

A check of a view notes how far its inputs are complete, and then waits until the view has committed the records that they have. So the
delays of the source, of Kafka and of every view on the way add up. The result is an upper bound, which grows between two checks.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from typing import Final, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.prometheus import Family, Metric, Value, escaped
from odradek.changes.catalog import TableStatus
from odradek.changes.readability import STALENESS_WARNING_MS
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs, staleness_s
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.running_view import RunningView
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.runtime.server.services import Services

SOURCE_STALENESS: Final = Metric(
    "odradek_sql_source_staleness_seconds", ("source",), "The age of the oldest commit that the ready tables of a source may lack."
)
VIEW_STALENESS: Final = Metric(
    "odradek_sql_view_staleness_seconds", ("source", "view"), "The age of the oldest commit of a source that a view may lack."
)
STALENESS_LIMIT: Final = Metric("odradek_sql_source_staleness_limit_seconds", ("source",), "The staleness above which reads fail.")
SOURCE_TABLES: Final = Metric("odradek_sql_source_tables", ("source", "state"), "The number of a source's tables in each state.")
# A view is checked again when its inputs have advanced by this part of the staleness limit.
_CHECKS_PER_LIMIT: Final = 6
_POLL_S: Final = 0.5


def view_staleness_s(view: RunningView) -> float | None:
    """None if no database source feeds the view, and during its backfill."""
    return staleness_s(min(map(CLOCK_STEPS.translate_back, view.complete_ms.values()), default=None))


@final
class Freshness:
    """`runners` has the current runner of each query."""

    def __init__(self, services: Services, catalogs: SourceCatalogs, runners: Mapping[str, Runner]) -> None:
        self._services, self._catalogs, self._runners = services, catalogs, runners

    def of_inputs(self, runner: Runner) -> dict[str, int]:
        """By database source, the time up to which all inputs of a view have its commits."""
        found: dict[str, int] = {}
        for name in runner.deployment.query.sources:
            for database, time_ms in self._of_relation(name).items():
                found[database] = min(time_ms, found.get(database, time_ms))
        return found

    def _of_relation(self, name: str) -> Mapping[str, int]:
        catalog = self._services.state.catalog
        source = catalog.sources.get(name)
        if source is not None and source.upstream is not None:
            complete_ms = self._catalogs.complete_ms(source.upstream.database)
            return {} if complete_ms is None else {source.upstream.database: complete_ms}
        query = catalog.materializing(name)
        runner = None if query is None else self._runners.get(query.id)
        return {} if runner is None or runner.view is None else runner.view.topic_complete_ms

    async def await_next_check(self, view: ViewProgress, delay_s_max: float) -> None:
        """The check of a view prompts those of its readers, so the intervals do not add up along a chain of views."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + delay_s_max
        while loop.time() < deadline_s:
            await asyncio.sleep(_POLL_S if self._services.state.catalog.databases else delay_s_max)
            if self._have_inputs_advanced(view):
                return

    def _have_inputs_advanced(self, view: ViewProgress) -> bool:
        databases = self._services.state.catalog.databases
        for name, time_ms in view.inputs_complete_ms().items():
            if name in databases:
                step_ms = min(databases[name].staleness_limit_ms, STALENESS_WARNING_MS) / _CHECKS_PER_LIMIT
                if time_ms - CLOCK_STEPS.translate_back(view.complete_ms.get(name, 0)) >= step_ms:
                    return True
        return False

    def families(self) -> Iterator[Family]:
        databases = [database for database in self._services.state.catalog.databases.values() if not database.is_dropping]
        sources: list[Value] = []
        tables: list[Value] = []
        for database in databases:
            label = escaped(database.name)
            seconds = staleness_s(self._catalogs.complete_ms(database.name))
            if seconds is not None:
                sources.append(([label], seconds))
            statuses = [table.status for table in self._catalogs.of(database).published.tables.values()]
            tables += [([label, status.value], statuses.count(status)) for status in TableStatus if status is not TableStatus.DROPPED]
        yield SOURCE_STALENESS, sources
        yield STALENESS_LIMIT, [([escaped(database.name)], database.staleness_limit_ms / 1_000) for database in databases]
        yield SOURCE_TABLES, tables
        yield VIEW_STALENESS, list(self._view_samples())

    def _view_samples(self) -> Iterator[Value]:
        for runner in self._runners.values():
            # A replacement has the same name as its view.
            if runner.view is not None and runner.deployment.phase == "LIVE":
                for database, time_ms in runner.view.complete_ms.items():
                    yield [escaped(database), escaped(runner.view.name)], staleness_s(time_ms) or 0.0
