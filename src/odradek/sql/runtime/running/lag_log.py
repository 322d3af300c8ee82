"""Logs that a view has fallen behind, and that it has caught up again."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, final

from odradek.sql.runtime.running.view_progress import BEHIND_S, ViewProgress
from odradek.streams.runtime.time_sharing import TimeAccount

log = logging.getLogger("odradek.sql")

REPEAT_S: Final = 600.0


@final
class LagLog:
    """Follows the server's periodic checks, each of which waits for the records that exist at its start."""

    def __init__(self, view: ViewProgress, account: TimeAccount, clock: Callable[[], float]) -> None:
        self._view = view
        self._account = account
        self._clock = clock
        self._started_s = self._started_cpu_s = 0.0
        # None while the view is not known to be behind.
        self._warned_s: float | None = None

    def start_check(self) -> None:
        self._started_s = self._clock()
        self._started_cpu_s = self._account.cpu_s

    async def note_waiting(self) -> None:
        """Raises ClientError and TimeoutError."""
        now_s = self._clock()
        behind_s = now_s - self._started_s
        if behind_s <= BEHIND_S or (self._warned_s is not None and now_s - self._warned_s < REPEAT_S):
            return
        lag, _ = await self._view.measure()
        self._warned_s = now_s
        details = {
            "view": self._view.name,
            "is_backfilling": self._view.is_backfilling,
            "lag": lag,
            "behind_s": round(behind_s),
            "cpu_s": round(self._account.cpu_s - self._started_cpu_s, 1),
        }
        log.warning("a materialized view is behind its sources", extra=details)

    def end_check(self) -> None:
        """After a long check, the records that arrived during it are still waiting."""
        if self._warned_s is not None and self._clock() - self._started_s <= BEHIND_S:
            self._warned_s = None
            log.info("a materialized view has caught up", extra={"view": self._view.name})
