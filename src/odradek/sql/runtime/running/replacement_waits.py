"""Decides how long REFRESH and a read wait for the replacements of a view and of those that feed it."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, Final, final

from odradek.sql.errors import SqlError
from odradek.sql.runtime.ddl.view_migrations import is_outdated
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment

if TYPE_CHECKING:
    from odradek.sql.runtime.running.persistent import PersistentQueries

_POLL_S: Final = 0.05


@final
class ReplacementWaits:
    def __init__(self, services: Services, queries: PersistentQueries) -> None:
        self._services, self._queries = services, queries

    async def await_switches(self, view: str, permissions: Permissions) -> None:
        """Wait for the replacements of a view and of those that feed it. Only a failure of its own is an error."""
        for name in self._views_behind([view]):
            self._queries.replanner.retry(name)
        while True:
            pending = self._services.state.replacements
            if (own := pending.get(view)) is not None:
                await self._examine_again(own)
            has_changed = pending is not self._services.state.replacements
            if has_changed or any(map(self._queries.replanner.will_start, self._views_behind([view]))):
                self._queries.demand([view])
                await asyncio.sleep(_POLL_S)
                continue
            if own is not None and (problem := self._queries.replacement_problem(own)):
                if not await permissions.may_read(own.query.plan.topics):
                    problem = "its owner sees the reason in SHOW VIEWS."
                hint = f"The view keeps its previous query. TERMINATE {own.query.id} cancels the replacement."
                raise SqlError(f"The replacement of {view} cannot finish: {problem}", hint=hint)
            feeding = [pending[one.query.sink] for one in self._queries.upstream([view]) if one.query.sink in pending]
            if all(map(self._queries.replacement_problem, feeding)):
                return
            self._queries.demand([view])
            await asyncio.sleep(_POLL_S)

    async def should_await_switch(self, sources: Collection[str], *, needs_latest: bool) -> bool:
        """Whether a read would fail now, but not after a switch that is on its way. Raises ClientError and TimeoutError."""
        state = self._services.state
        if not (state.replacements or self._queries.replanner.due):
            return False
        for view in self._views_behind(sources):
            pending = state.replacements.get(view)
            if view in sources and pending is not None and pending.phase != "BACKFILLING":
                # The read would be planned for the former columns.
                current, new = state.catalog.sources[view], view_plan_of(pending.query).sink
                if (current.topic, current.schema) != (new.topic, new.schema):
                    return True
            if self._queries.replanner.is_following(view) and await self._is_wrong(view, needs_latest=needs_latest):
                self._queries.demand([view])
                if await self._may_switch(view):
                    return True
        return False

    def _views_behind(self, sources: Iterable[str]) -> list[str]:
        """The materialized views among these sources, and those that feed them."""
        return [str(deployment.query.sink) for deployment in self._queries.upstream(sources) if deployment.query.kind == "VIEW"]

    async def _is_wrong(self, view: str, *, needs_latest: bool) -> bool:
        catalog = self._services.state.catalog
        query = catalog.materializing(view)
        runner = None if query is None else self._queries.runners.get(query.id)
        if query is None or runner is None or runner.view is None or runner.has_failed or is_outdated(query, catalog):
            return True
        if needs_latest:
            await self._queries.catch_up_query(runner, is_urgent=True)
        return await self._queries.unless_retired(runner.deployment, runner.view.has_errors()) is not False

    async def _may_switch(self, view: str) -> bool:
        pending = self._services.state.replacements.get(view)
        if pending is None or view in self._queries.replanner.due or self._queries.replacement_problem(pending) is None:
            return True
        await self._examine_again(pending)
        return self._services.state.replacements.get(view) is not pending or self._queries.replacement_problem(pending) is None

    async def _examine_again(self, replacement: Deployment) -> None:
        """The user may have just corrected the rows that made its result wrong."""
        runner = self._queries.runners.get(replacement.query.id)
        if runner is not None and runner.is_active and runner.output is not None and runner.output.obstacle is not None:
            await self._queries.catch_up_query(runner)
            await self._queries.unless_retired(replacement, runner.output.examine(is_thorough=True))
