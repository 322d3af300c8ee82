"""Rejects a pooler that shares server sessions, before the connector changes a setting or takes a lock in one. Every call blocks.

Any proxy may replace the process ID of the startup message, including those that give each client its own session. So a different ID
only starts a second test, which compares the sessions of two connections.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Any, Final, final

from odradek.connect.plugin.errors import ConnectError

_ROUNDS: Final = 4
POOLER_PROBLEM: Final = "the address is that of a connection pooler, whose sessions the application shares"
POOLER_REMEDY: Final = "Use PostgreSQL's own host and port, which hosted services call the direct connection"


class SharedSessions(ConnectError):
    """The address is that of a pooler in transaction or statement mode."""


@final
class PoolerCheck:
    """It tests a proxy once."""

    def __init__(self) -> None:
        self._has_own_sessions = False

    def __call__(self, connection: Any, connect: Callable[[], Any]) -> None:
        """Both connections are psycopg's. Raises SharedSessions."""
        if self._has_own_sessions or _session_id(connection) == connection.info.backend_pid:
            return
        own_ids, other_ids = set[int](), set[int]()
        with closing(connect()) as other:
            for _ in range(_ROUNDS):
                # Two queries in a row reveal a pooler that alternates between two sessions.
                own_ids |= {_session_id(connection), _session_id(connection)}
                other_ids.add(_session_id(other))
        if len(own_ids) > 1 or len(other_ids) > 1 or own_ids == other_ids:
            raise SharedSessions(f"{POOLER_PROBLEM}. {POOLER_REMEDY}")
        self._has_own_sessions = True


def _session_id(connection: Any) -> int:
    connection.autocommit = True
    (process_id,) = connection.execute("SELECT pg_backend_pid()").fetchone()
    connection.autocommit = False
    return int(process_id)
