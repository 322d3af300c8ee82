"""`idle_in_transaction_session_timeout` and `idle_session_timeout` of one connection."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final, final

from odradek.sql.runtime.server.activity import Session
from odradek.sql.serving.postgres.settings import Settings
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.messages import PostgresError

# By whether a transaction is open: the setting, and PostgreSQL's SQLSTATE and cause.
_TIMEOUTS: Final = {
    True: ("idle_in_transaction_session_timeout", messages.IDLE_IN_TRANSACTION_TIMEOUT, "idle-in-transaction timeout"),
    False: ("idle_session_timeout", messages.IDLE_SESSION_TIMEOUT, "idle-session timeout"),
}


@final
class IdleTimeouts:
    """`end` closes the connection with an error."""

    def __init__(self, session: Session, settings: Settings, end: Callable[[PostgresError], None]) -> None:
        self._session = session
        self._settings = settings
        self._end = end
        self._timer: asyncio.TimerHandle | None = None

    def start(self, *, is_in_transaction: bool) -> None:
        """Call this when the connection is ready for a query."""
        name, code, cause = _TIMEOUTS[is_in_transaction]
        limit_s = self._settings.timeout_s(name)
        if limit_s is not None:
            self._check(time.monotonic(), limit_s, PostgresError(code, f"terminating connection due to {cause}", is_fatal=True))

    def _check(self, ready_s: float, limit_s: float, error: PostgresError) -> None:
        # A reused plan answers a statement without stopping the timer.
        left_s = max(ready_s, self._session.changed_s) + limit_s - time.monotonic()
        if left_s > 0:
            self._timer = asyncio.get_running_loop().call_later(left_s, self._check, ready_s, limit_s, error)
        else:
            self._end(error)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
