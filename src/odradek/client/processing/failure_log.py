"""Logs failed attempts at a bounded rate, because an outage of one service fails every record."""

from __future__ import annotations

import asyncio
import logging
import math
from typing import TYPE_CHECKING, Final, final

from odradek.client.processing.core.dead_letter import error_text

if TYPE_CHECKING:
    from odradek.client.processing.core.outage import OutageDetector

WARNING_INTERVAL_S: Final = 1.0
# A shorter pause is only a few failures in a row.
_OUTAGE_REPORT_DELAY_S: Final = 0.3
_OUTAGE_REPORT_INTERVAL_S: Final = 60.0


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


@final
class DeadLetterLog:
    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._next_warning_s = 0.0

    def note(self, description: str, topic: str, count: int, error: Exception) -> None:
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._next_warning_s:
            self._next_warning_s = now_s + WARNING_INTERVAL_S
            self._logger.warning(
                "a record was written to the dead-letter topic %s (%d so far): %s", topic, count, description, exc_info=error
            )


@final
class OutageLog:
    """Reports an outage when it starts, once a minute while it lasts, and when it ends."""

    def __init__(self, logger: logging.Logger, outage: OutageDetector | None) -> None:
        self._logger = logger
        self._outage = outage
        self._last_failure = ""
        # Infinite unless an outage was reported.
        self._next_warning_s = math.inf

    def note(self, subject: str, error: Exception) -> None:
        """A record was parked."""
        self._last_failure = f"{subject} raised {type(error).__name__}: {error_text(error)}"

    def check(self, now_s: float) -> None:
        outage = self._outage
        if outage is None:
            return
        is_reported = self._next_warning_s < math.inf
        start_s = outage.start_s if outage.awaits_any_success else outage.partial.start_s
        if not outage.is_waiting:
            if is_reported:
                self._next_warning_s = math.inf
                self._logger.warning("processing has resumed: no record waits for the end of an outage any more")
        elif now_s >= (self._next_warning_s if is_reported else start_s + _OUTAGE_REPORT_DELAY_S):
            self._next_warning_s = now_s + _OUTAGE_REPORT_INTERVAL_S
            self._warn(outage, now_s)

    def _warn(self, outage: OutageDetector, now_s: float) -> None:
        if not outage.awaits_any_success:
            self._logger.warning(
                "some records wait for an unavailable service, and probes use no attempts: %d after %.0f s; %s. "
                "If this error means a bad record, list it in Retry(final=...)",
                len(outage.partial.parked),
                now_s - outage.partial.start_s,
                self._last_failure,
            )
            return
        waiting = "all records wait" if outage.is_paused else f"{len(outage.parked)} of the records wait"
        limit = ""
        if outage.release_s < math.inf:
            limit = f" Without a success, records will fail for good in {max(outage.release_s - now_s, 0):.0f} s."
        self._logger.warning(
            "processing is paused for an outage, and probes use no attempts: no call has succeeded for %.0f s, so %s; %s.%s "
            "If this error means a bad record, list it in Retry(final=...)",
            now_s - outage.start_s,
            waiting,
            self._last_failure,
            limit,
        )
