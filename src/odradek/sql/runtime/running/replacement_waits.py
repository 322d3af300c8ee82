"""Decides how long REFRESH and a read wait for the replacements of a view and of those that feed it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, Protocol, final

from odradek.sql.errors import SqlError
from odradek.sql.runtime.ddl.view_migrations import is_outdated
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.replanner import Replanner
from odradek.sql.runtime.running.retirement import unless_retired
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.server.feeders import feeders_of
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment

_POLL_S: Final = 0.05


class QueryCatchUp(Protocol):
    async def __call__(self, runner: Runner, *, is_urgent: bool = False) -> None:
        """Wait until a query has committed the records that exist now."""


@final
class ReplacementWaits:
    def __init__(
        self,
        services: Services,
        runners: Mapping[str, Runner],
        replanner: Replanner,
        demand: Callable[[Iterable[str]], None],
        replacement_problem: Callable[[Deployment], str | None],
        catch_up_query: QueryCatchUp,
    ) -> None:
        """`demand` starts the queries that feed some sources. `replacement_problem` returns why a replacement makes no progress."""
        self._services, self._runners, self._replanner = services, runners, replanner
        self._demand, self._replacement_problem, self._catch_up_query = demand, replacement_problem, catch_up_query

    async def await_switches(self, view: str, permissions: Permissions) -> None:
        """Wait for the replacements of a view and of those that feed it. Only a failure of its own is an error."""
        for name in self._views_behind([view]):
            self._replanner.retry(name)
        while True:
            pending = self._services.state.replacements
            if (own := pending.get(view)) is not None:
                await self._examine_again(own)
            has_changed = pending is not self._services.state.replacements
            if has_changed or any(map(self._replanner.will_start, self._views_behind([view]))):
                self._demand([view])
                await asyncio.sleep(_POLL_S)
                continue
            if own is not None and (problem := self._replacement_problem(own)):
                if not await permissions.may_read(own.query.plan.topics):
                    problem = "its owner sees the reason in SHOW VIEWS."
                hint = f"The view keeps its previous query. TERMINATE {own.query.id} cancels the replacement."
                raise SqlError(f"The replacement of {view} cannot finish: {problem}", hint=hint)
            feeding = [pending[one.query.sink] for one in feeders_of(self._services.state, [view]) if one.query.sink in pending]
            if all(map(self._replacement_problem, feeding)):
                return
            self._demand([view])
            await asyncio.sleep(_POLL_S)

    async def should_await_switch(self, sources: Collection[str], *, needs_latest: bool) -> bool:
        """Whether a read would fail now, but not after a switch that is on its way. Raises ClientError and TimeoutError."""
        state = self._services.state
        if not (state.replacements or self._replanner.due):
            return False
        for view in self._views_behind(sources):
            pending = state.replacements.get(view)
            if view in sources and pending is not None and pending.phase != "BACKFILLING":
                # The read would be planned for the former columns.
                current, new = state.catalog.sources[view], view_plan_of(pending.query).sink
                if (current.topic, current.schema) != (new.topic, new.schema):
                    return True
            if self._replanner.is_following(view) and await self._is_wrong(view, needs_latest=needs_latest):
                self._demand([view])
                if await self._may_switch(view):
                    return True
        return False

    def _views_behind(self, sources: Iterable[str]) -> list[str]:
        """The materialized views among these sources, and those that feed them."""
        return [str(deployment.query.sink) for deployment in feeders_of(self._services.state, sources) if deployment.query.kind == "VIEW"]

    async def _is_wrong(self, view: str, *, needs_latest: bool) -> bool:
        catalog = self._services.state.catalog
        query = catalog.materializing(view)
        runner = None if query is None else self._runners.get(query.id)
        if query is None or runner is None or runner.view is None or runner.has_failed or is_outdated(query, catalog):
            return True
        if needs_latest:
            await self._catch_up_query(runner, is_urgent=True)
        return await unless_retired(self._services, runner.deployment, runner.view.has_errors()) is not False

    async def _may_switch(self, view: str) -> bool:
        pending = self._services.state.replacements.get(view)
        if pending is None or view in self._replanner.due or self._replacement_problem(pending) is None:
            return True
        await self._examine_again(pending)
        return self._services.state.replacements.get(view) is not pending or self._replacement_problem(pending) is None

    async def _examine_again(self, replacement: Deployment) -> None:
        """The user may have just corrected the rows that made its result wrong."""
        runner = self._runners.get(replacement.query.id)
        if runner is not None and runner.is_active and runner.output is not None and runner.output.obstacle is not None:
            await self._catch_up_query(runner)
            await unless_retired(self._services, replacement, runner.output.examine(is_thorough=True))
