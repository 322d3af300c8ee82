"""Logs failed attempts at a bounded rate, because an outage of one service fails every record."""

from __future__ import annotations

import asyncio
import logging
from typing import Final, final

WARNING_INTERVAL_S: Final = 1.0


@final
class RetryLog:
    """Each line counts the failures that were not logged since the previous one. It belongs to one event loop."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._next_warning_s = 0.0
        self._omitted_count = 0

    def note(self, subject: str, failed_attempts: int, delay_s: float, error: BaseException) -> None:
        """`subject` names the record or the operator."""
        now_s = asyncio.get_running_loop().time()
        if now_s < self._next_warning_s:
            self._omitted_count += 1
            return
        self._next_warning_s = now_s + WARNING_INTERVAL_S
        others = f" ({self._omitted_count} other failures were not logged)" if self._omitted_count else ""
        self._omitted_count = 0
        self._logger.warning(
            "an attempt failed and will be retried: attempt %d of %s raised %r; retrying in %.2g s%s",
            failed_attempts,
            subject,
            error,
            delay_s,
            others,
        )
