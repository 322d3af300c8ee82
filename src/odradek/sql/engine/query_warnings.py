"""Collects why the results of persistent queries may be incomplete, for everything that shows or describes those results."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, final

from odradek.sql.engine.persistent import PersistentQueries
from odradek.sql.engine.processing_log import is_failed_expression
from odradek.sql.engine.services import Services
from odradek.sql.engine.visibility import reads_all, sees_query
from odradek.web.access.caller import Caller

# Warnings that need a request or a snapshot of the tasks can be this old, so that they cost a lookup by key nothing.
_AGE_S_MAX: Final = 1.0
_HIDDEN: Final = "The result may be incomplete or outdated: a query that feeds it {}. Its owner sees the reason in SHOW QUERIES."
_PAUSED: Final = "the view is paused, so its rows may be outdated."


@final
class QueryWarnings:
    def __init__(self, services: Services, queries: PersistentQueries) -> None:
        self._services = services
        self._queries = queries
        self._now_s = asyncio.get_running_loop().time
        self._state = services.state
        self._feeders: dict[str, list[str]] = {}
        self._due_s: dict[str, float] = {}

    async def refresh(self, sources: Sequence[str], *, force: bool = False) -> None:
        """Call this before `of_sources`."""
        for query_id in self._feeding(sources):
            if force or self._now_s() >= self._due_s.get(query_id, 0):
                self._due_s[query_id] = self._now_s() + _AGE_S_MAX
                await self.of_query(query_id)

    async def current(self, sources: Sequence[str], caller: Caller) -> list[str]:
        await self.refresh(sources)
        return self.of_sources(sources, caller)

    async def of_query(self, query_id: str) -> list[str]:
        await self._services.processing_log.read_recent()
        if (runner := self._queries.runners.get(query_id)) is not None:
            await runner.update_warnings()
        return self._known(query_id)

    def of_sources(self, sources: Sequence[str], caller: Caller) -> list[str]:
        """The warnings and errors of all queries that feed these sources, directly or not."""
        found = []
        for query_id in self._feeding(sources):
            runner, own = self._queries.runners.get(query_id), [f"{query_id}: {one}" for one in self._known(query_id)]
            if runner is not None and runner.has_failed:
                own.insert(0, f"The result may be outdated: {query_id} failed: {runner.errors[-1]['errorMessage']}")
            if own and caller.has_acls:
                deployment = self._state.deployments[query_id]
                is_visible = sees_query(caller, deployment)
                # Warnings and errors quote the records of the query's sources.
                if not (is_visible and reads_all(caller, deployment.query.plan.topics)):
                    hidden = _HIDDEN.format("has warnings" if runner and runner.is_active else "is not running")
                    own = [f"{query_id}: {runner.denial}" if is_visible and runner and runner.denial else hidden]
            found += own
        return found

    def _known(self, query_id: str) -> list[str]:
        state = self._services.state
        deployment = state.deployments.get(query_id)
        if deployment is None or (replacement := state.replacements.get(deployment.query.sink)) is None:
            return self._of_runner(query_id)
        problem = self._queries.replacement_problem(replacement)
        if deployment is replacement:
            return [f"the replacement cannot finish: {problem}"] if problem else []
        progress = "cannot finish. SHOW VIEWS has the reason" if problem else "has not caught up yet"
        return [f"these are the rows of the view's previous query, because its replacement {progress}.", *self._of_runner(query_id)]

    def _of_runner(self, query_id: str) -> list[str]:
        runner = self._queries.runners.get(query_id)
        if runner is not None and runner.denial is not None:
            return [runner.denial]
        if runner is not None and runner.view is not None:
            # A view counts its failures itself, so their examples end when the rows are corrected.
            examples = self._services.processing_log.examples(query_id, with_failures=bool(runner.view.problems))
            if not runner.view.has_failed_expressions:
                examples = [one for one in examples if not is_failed_expression(one)]
            return [_PAUSED] * (runner.status == "PAUSED") + runner.warnings + examples
        return [*(() if runner is None else runner.warnings), *self._services.processing_log.examples(query_id)]

    def _feeding(self, sources: Sequence[str]) -> list[str]:
        if self._state is not self._services.state:
            self._state, self._feeders, self._due_s = self._services.state, {}, {}
        if len(sources) != 1:
            return [one.query.id for one in self._queries.upstream(sources)]
        if sources[0] not in self._feeders:
            self._feeders[sources[0]] = [one.query.id for one in self._queries.upstream(sources)]
        return self._feeders[sources[0]]
