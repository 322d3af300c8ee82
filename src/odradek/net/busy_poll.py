"""Decides whether to busy-poll for an expected request instead of sleeping.

A transactional producer sends each request after the previous response. With a nearby producer, sleeping and waking between requests takes
a third of the commit latency, and most of the tail latency on a virtual machine. Polling is wasted if the producer is far away or needs the
same CPU, so each miss doubles the number of skipped attempts.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

# Long enough for a producer on the same machine to wake up and send.
AWAKE_S_MAX: Final = 150e-6
# With producers that are never in time, polling then costs less than a microsecond per request.
SKIPPED_MAX: Final = 255


@final
class StayingAwake:
    """Exponential backoff for busy-polling."""

    __slots__ = ("_skipped_count", "_skips_left")

    def __init__(self) -> None:
        self._skipped_count = 0
        self._skips_left = 0

    def decide(self) -> bool:
        """Return whether to poll for an expected request. If so, the caller must then call `note`."""
        if self._skips_left == 0:
            return True
        self._skips_left -= 1
        return False

    def note(self, *, has_come: bool) -> None:
        """Record whether anything arrived within `AWAKE_S_MAX`."""
        self._skipped_count = 0 if has_come else min(2 * self._skipped_count + 1, SKIPPED_MAX)
        self._skips_left = self._skipped_count
