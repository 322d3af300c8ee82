"""Request counts and latencies by API, measured from the request frame to the last byte of the response.

This wraps the dispatcher only on nodes that serve metrics. All requests are counted, but only the first of each API per turn is timed,
because the responses of a turn are sent together.

mypyc compiles this module.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final, Protocol, final

from librt.strings import read_i16_be

from odradek.base.prometheus import COUNTER, Family, Metric, Value
from odradek.net.frame_connection import ErrorListener, FrameConnection, FrameHandler
from odradek.net.turn import Turn
from odradek.protocol import apis

# Samples per API: enough for the 99.9th percentile.
TIMES_MAX: Final = 2048
PERCENTILES: Final = ((0.5, "0.50"), (0.95, "0.95"), (0.99, "0.99"), (0.999, "0.999"))
NS_PER_MS: Final = 1_000_000

REQUESTS: Final = Metric("kafka_network_requestmetrics_requests_total", ("request",), "Requests received, by API.", COUNTER)
TOTAL_TIME: Final = Metric(
    "kafka_network_requestmetrics_totaltimems",
    ("request", "quantile"),
    f"Total request time in milliseconds, over the last {TIMES_MAX} sampled requests.",
)


class Dispatching(Protocol):
    """Provides the frame handler of each listener."""

    def handler_for(self, listener_name: str) -> FrameHandler: ...


@final
class RequestTimes:
    """A dispatcher that wraps `dispatcher`, and makes its connections report errors to `on_error`."""

    __slots__ = ("_counts", "_dispatcher", "_on_error", "_timed_turns", "_times", "_turn")

    def __init__(self, dispatcher: Dispatching, turn: Turn, on_error: ErrorListener) -> None:
        self._on_error = on_error
        self._dispatcher = dispatcher
        self._turn = turn
        keys_count = max(apis.API_BY_KEY) + 1
        self._counts = [0] * keys_count
        self._timed_turns = [-1] * keys_count
        self._times: list[deque[int]] = [deque(maxlen=TIMES_MAX) for _ in range(keys_count)]

    def handler_for(self, listener_name: str) -> FrameHandler:
        return partial(self._on_frame, self._dispatcher.handler_for(listener_name))

    def _on_frame(self, handler: FrameHandler, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        connection.on_error = self._on_error
        api_key = int(read_i16_be(data, start)) if end - start >= 2 else -1
        if not 0 <= api_key < len(self._counts):
            handler(connection, data, start, end)
            return
        self._counts[api_key] += 1
        turn = self._turn.turns_count
        if self._timed_turns[api_key] == turn:
            handler(connection, data, start, end)
            return
        self._timed_turns[api_key] = turn
        began_ns = time.perf_counter_ns()
        handler(connection, data, start, end)
        connection.when_sent(partial(self._note, api_key, began_ns))

    def _note(self, api_key: int, began_ns: int) -> None:
        self._times[api_key].append(time.perf_counter_ns() - began_ns)

    def families(self) -> list[Family]:
        """Return the metrics as a list, because mypyc cannot compile asynchronous generators."""
        counts: list[Value] = [((apis.API_BY_KEY[key].name,), count) for key, count in enumerate(self._counts) if count]
        return [(REQUESTS, counts), (TOTAL_TIME, self._percentiles())]

    def _percentiles(self) -> Iterator[Value]:
        for key, times in enumerate(self._times):
            if times:
                for label, time_ns in percentiles(times):
                    yield (apis.API_BY_KEY[key].name, label), time_ns / NS_PER_MS


def percentiles(values: Iterable[int]) -> list[tuple[str, int]]:
    """Return each `quantile` label with its value. `values` must not be empty."""
    ordered = sorted(values)
    return [(label, ordered[min(len(ordered) - 1, int(ratio * len(ordered)))]) for ratio, label in PERCENTILES]
