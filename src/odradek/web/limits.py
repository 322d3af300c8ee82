"""Request limits: the body size, and the request rate per client address."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, final

BODY_BYTES_MAX: Final = 10 * 1024 * 1024
# Only the most recently seen addresses are tracked. An evicted address starts again with a full bucket.
ADDRESSES_MAX: Final = 10_000


@final
class RequestRate:
    """A token bucket for each address, which holds the requests of `burst_s` seconds."""

    def __init__(self, requests_per_second: float, *, burst_s: float = 1.0) -> None:
        self._per_second = requests_per_second
        self._burst = max(1.0, requests_per_second * burst_s)
        self._left: OrderedDict[str, tuple[float, float]] = OrderedDict()

    def wait_s(self, address: str, now_s: float) -> float:
        """Take a token for one request and return 0. If none is left, return the seconds until one is available."""
        left, seen_s = self._left.pop(address, (self._burst, now_s))
        left = min(self._burst, left + (now_s - seen_s) * self._per_second)
        is_allowed = left >= 1
        self._left[address] = (left - 1 if is_allowed else left, now_s)
        if len(self._left) > ADDRESSES_MAX:
            self._left.popitem(last=False)
        return 0.0 if is_allowed else (1 - left) / self._per_second
