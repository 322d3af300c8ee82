"""Decides when the next handler call may start, under `rate` and the delays that `RetryAfter` requests.

Calls are evenly spaced. An idle period earns no burst, because a service that counts calls per second would reject it.
"""

from __future__ import annotations

import math
from typing import Final, final

# A timer fires late, so calls may catch up on this much time. Any period T has at most `rate * (T + CATCH_UP_S) + 1` calls.
CATCH_UP_S: Final = 0.01


@final
class RateLimit:
    """No call may start before `next_call_s`."""

    __slots__ = ("_interval_s", "next_call_s")

    def __init__(self, rate: float | None) -> None:
        self._interval_s = 0.0 if rate is None else 1 / rate
        self.next_call_s = -math.inf

    def on_call(self, now_s: float) -> None:
        self.next_call_s = max(self.next_call_s, now_s - CATCH_UP_S) + self._interval_s

    def defer_until(self, time_s: float) -> None:
        self.next_call_s = max(self.next_call_s, time_s)
