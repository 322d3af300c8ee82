"""Reports the condition of a materialized view to the readers of its topic, such as sinks."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.changes.readability import Subject
from odradek.changes.view_status import ViewCondition, ViewStatus
from odradek.client import ClientError
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.view_heartbeats import ViewHeartbeat, view_heartbeat_group, write_view_heartbeat
from odradek.sql.runtime.databases.source_catalogs import DENIED_RETRY_S, LOOKUP_S_MAX
from odradek.sql.runtime.databases.source_health import Origin, SourceHealth
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.output_guard import OutputGuard
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.server.feeders import feeders_of
from odradek.sql.runtime.server.services import Services

log = logging.getLogger("odradek.sql")

CHECK_S: Final = 5.0
# An unchanged status is repeated after this time, which is well below that after which readers take the view for stopped.
_REPEAT_MS: Final = 9_000


@final
class ViewReports:
    def __init__(
        self, services: Services, runners: Mapping[str, Runner], source_health: SourceHealth, runner: Runner, guard: OutputGuard
    ) -> None:
        self._services, self._runner, self._guard = services, runner, guard
        self._runners, self._source_health = runners, source_health
        self._topic = view_plan_of(runner.deployment.query).sink.topic
        self._written: ViewHeartbeat | None = None
        self._denied_until_s = 0.0

    async def run(self) -> None:
        while True:
            await asyncio.sleep(CHECK_S)
            await self.check()

    async def check(self) -> None:
        """A replacement has no readers yet, but its guard needs the same news."""
        # During an outage, the last heartbeat ages.
        with suppress(OdradekError, TimeoutError):
            obstacle = await self._guard.examine(is_thorough=False)
            if self._runner.deployment.phase == "LIVE" and self._runner.reports_status:
                await self._report(obstacle)

    async def _report(self, obstacle: ViewCondition | None) -> None:
        condition = obstacle or _staleness(self._runner) or self._input_staleness() or ViewCondition.CURRENT
        is_published = obstacle is not None and not self._guard.holds_output
        name = str(self._runner.deployment.query.sink)
        complete_ms = self._complete_ms(name) if obstacle is None else None
        heartbeat = ViewHeartbeat(ViewStatus(name, condition, is_published, complete_ms), wall_clock_ms())
        written, now_s = self._written, self._services.loop.time()
        is_repeated = written is not None and written.status == heartbeat.status and 0 <= heartbeat.time_ms - written.time_ms < _REPEAT_MS
        if is_repeated or now_s < self._denied_until_s:
            return
        try:
            await write_view_heartbeat(self._services.cluster.admin, self._topic, heartbeat)
        except ClientError as error:
            if not error.retriable:
                self._denied_until_s = now_s + DENIED_RETRY_S
                extra = {"group": view_heartbeat_group(self._topic), "reason": str(error)}
                log.warning(
                    "the status of a view cannot be reported to its sinks",
                    extra={**extra, "help": "grant the server Read on the group; it keeps retrying"},
                )
            raise
        self._written = heartbeat

    def _complete_ms(self, name: str) -> int | None:
        """It changes at every check, so it is reported only to the sinks of CREATE SINK, which derive their staleness from it."""
        progress = self._runner.view
        if progress is None or not self._services.state.catalog.sinks_of([name]):
            return None
        return min(progress.topic_complete_ms.values(), default=None)

    def _input_staleness(self) -> ViewCondition | None:
        deployments = feeders_of(self._services.state, self._runner.deployment.query.sources)
        feeders = [self._runners.get(deployment.query.id) for deployment in deployments]
        runners = [self._runner, *filter(None, feeders)]
        inputs = [source for runner in runners if runner.output is not None for source in runner.output.inputs]
        origins = [Origin.of(source) for source in inputs if not (source.is_derived or source.view)]
        verdicts = [verdict for origin in origins for verdict in self._source_health.verdicts(origin)]
        if any(map(_staleness, runners)) or any(verdict.subject is Subject.SOURCE for verdict in verdicts):
            return ViewCondition.STALE_INPUT
        return None

    async def remove_if_dropped(self) -> None:
        """An empty group also expires, so a failure does no harm. The last status of a former topic stays, and shows that it is stale."""
        sources = self._services.state.catalog.sources.values()
        if not any(source.view and self._topic in (source.topic, *source.other_topics) for source in sources):
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(LOOKUP_S_MAX):
                    await self._services.cluster.admin.delete_groups([view_heartbeat_group(self._topic)])


def _staleness(runner: Runner) -> ViewCondition | None:
    if runner.status == "ERROR":
        return ViewCondition.FAILED
    if runner.status == "PAUSED":
        return ViewCondition.PAUSED
    if runner.view is not None and (runner.view.is_topic_backfilling or runner.view.is_behind):
        return ViewCondition.BEHIND
    return None
