"""The queries and cursors that clients have open on this server: their limits, their users, and how they are ended."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import final

from odradek.config.setting import Setting
from odradek.sql.errors import SqlError
from odradek.sql.results import Rows
from odradek.sql.server.errors import TooManyPushQueries, TooManyQueries, Unavailable
from odradek.sql.server.permissions import Permissions, Reads
from odradek.sql.server.settings import PULL_MAX, PUSH_MAX, USER_PERCENT_MAX, SqlSettings


@dataclass(frozen=True, slots=True)
class OpenQuery:
    rows: Rows
    text: str
    principal: str


@final
class OpenQueries:
    """`counts` has the number of queries by the name of their limit, and by that name and a principal."""

    def __init__(self, settings: SqlSettings) -> None:
        self.counts: Counter[str | tuple[str, str]] = Counter()
        self._settings = settings
        self._queries: dict[str, OpenQuery] = {}
        self._closing: dict[str, asyncio.Task[None]] = {}

    def visible(self, permissions: Permissions) -> dict[str, OpenQuery]:
        caller = permissions.caller
        return {
            name: one for name, one in self._queries.items() if not caller.has_acls or one.principal == caller.principal or caller.is_admin
        }

    def end(self, query_id: str, permissions: Permissions) -> bool:
        """Stop a query for its user or an administrator. Return whether it exists. Raises Forbidden."""
        if (query := self._queries.get(query_id)) is None:
            return False
        if query.principal != permissions.caller.principal and not permissions.caller.is_admin:
            raise permissions.denial("TERMINATE", "QUERY", query_id, "end the query of another user")
        permissions.caller.audit("TERMINATE", "QUERY", query_id)
        return self.stop(query_id, None)

    def stop(self, query_id: str, principal: str | None) -> bool:
        """Stop a query of this principal, or of any if it is None. A finite result fails, so that a part does not pass for all."""
        if (query := self._queries.get(query_id)) is None or principal not in (None, query.principal):
            return False
        query.rows.stop(None if query.rows.is_push else SqlError("The query was cancelled, so its result is incomplete."))
        return True

    def stop_all(self, reason: str = "The server is shutting down") -> None:
        for query in self._queries.values():
            query.rows.stop(Unavailable(f"{reason}, so the result is incomplete."))

    def sweep(self) -> None:
        """Stop the queries whose users have lost their access, and release stopped ones, even if their clients do not read."""
        self._closing = {name: task for name, task in self._closing.items() if not task.done()}
        for name, query in self._queries.items():
            with suppress(SqlError):
                query.rows.check()
            if query.rows.is_stopped and name not in self._closing:
                self._closing[name] = asyncio.create_task(query.rows.close(), name=f"close {name}")

    @contextmanager
    def slot(self, limit: Setting[int], reads: Reads, text: str = "") -> Iterator[Callable[[Rows], Rows]]:
        """Count a query against a limit. The function that this yields keeps the slot until the rows are closed."""
        principal, is_kept = reads.permissions.caller.principal, False
        self.check(limit, reads.permissions)

        def keep(rows: Rows) -> Rows:
            nonlocal is_kept
            rows.authorize = reads.check
            if rows.complete is None:
                is_kept, self._queries[rows.query_id] = True, OpenQuery(rows, text, principal)
                rows.on_close += [lambda: self._count(limit, principal, -1), lambda: self._queries.pop(rows.query_id)]
            return rows

        self._count(limit, principal, 1)
        try:
            yield keep
        finally:
            if not is_kept:
                self._count(limit, principal, -1)

    def _count(self, limit: Setting[int], principal: str, change: int) -> None:
        self.counts[limit.name] += change
        if count := self.counts.pop((limit.name, principal), 0) + change:
            self.counts[limit.name, principal] = count

    def check(self, limit: Setting[int], permissions: Permissions) -> None:
        kind = TooManyPushQueries if limit is PUSH_MAX else TooManyQueries
        what = "push" if limit is PUSH_MAX else "pull" if limit is PULL_MAX else "ad hoc"
        if self.counts[limit.name] >= (maximum := self._settings[limit]):
            raise kind(
                f"Not executing statement(s) as it would cause the number of active, {what} queries to exceed the configured limit. "
                f"Configured limit: {maximum}.",
                hint=f"Wait for a query to end, or increase {limit.name}.",
            )
        if (count := self.counts.get((limit.name, permissions.caller.principal))) and permissions.exceeds_share(count + 1, maximum):
            raise kind(
                f"You have {count} open {what} queries or cursors, which is one user's share of {limit.name}.",
                hint=f"SHOW QUERIES lists them. Close one, or increase {USER_PERCENT_MAX.name}.",
            )
