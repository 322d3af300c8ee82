"""Prometheus metrics for a REST server. `JsonApplication(..., metrics=HttpMetrics(prefix, source))` serves them at `GET /metrics`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Final, final

from odradek.base.prometheus import CONTENT_TYPE, COUNTER, GAUGE, Family, Metric, at_hand, escaped, exposition

__all__ = ["CONTENT_TYPE", "COUNTER", "GAUGE", "PATH", "Family", "HttpMetrics", "Metric", "escaped"]

PATH: Final = "/metrics"
# Any other method is counted as OTHER, so that clients cannot create label values.
_METHODS: Final = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"})


@final
class HttpMetrics:
    """Counts the server's requests under names that start with `prefix`. `source` yields the server's other metrics for each scrape.

    `refresh` is awaited before each scrape, for a source that has to fetch its values.
    """

    def __init__(
        self, prefix: str, source: Callable[[], Iterable[Family]], *, refresh: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        self._refresh = refresh
        self._source = source
        self._requests = Metric(f"{prefix}_http_requests_total", ("method", "status"), "HTTP requests answered.", COUNTER)
        self._time = Metric(f"{prefix}_http_request_seconds_total", ("method",), "Time spent answering HTTP requests.", COUNTER)
        self._counts: Counter[tuple[str, int]] = Counter()
        self._seconds: dict[str, float] = {}

    def record(self, method: str, status: int, seconds: float) -> None:
        """Count one response."""
        method = method if method in _METHODS else "OTHER"
        self._counts[method, status] += 1
        self._seconds[method] = self._seconds.get(method, 0.0) + seconds

    async def text(self) -> bytes:
        """All metrics in the Prometheus text format."""
        if self._refresh is not None:
            await self._refresh()
        return b"".join([piece async for piece in exposition([at_hand(self._own), at_hand(self._source)])])

    def _own(self) -> Iterator[Family]:
        yield self._requests, [((method, str(status)), count) for (method, status), count in self._counts.items()]
        yield self._time, [((method,), seconds) for method, seconds in self._seconds.items()]
