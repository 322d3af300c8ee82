"""Aggregation in sliding windows."""

from __future__ import annotations

from typing import Any

from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.window_results import WindowAggregate
from odradek.streams.records import Windowed
from odradek.streams.stores.segmented import TIME
from odradek.streams.stores.window import WINDOW_SUFFIX, WindowSpec, WindowStore


class SlidingWindowAggregate(WindowAggregate):
    """Keeps one window for each distinct set of records that lie within the time difference d of each other.

    A record at time t has a left window [t - d, t], and a right window [t + 1, t + 1 + d] once a later record falls into it.
    """

    def __init__(self, store: WindowSpec, aggregation: Aggregation, grace_ms: int) -> None:
        super().__init__(store, aggregation, lambda time: time - grace_ms - store.size_ms)
        self.difference_ms, self.grace_ms = store.size_ms, grace_ms

    def __call__(self, node: NodeContext) -> Process:
        process = _SlidingWindows(self, node).process
        return lambda key, value: process(key, value)


def _newest(stored: bytes) -> int:
    """The timestamp of a window's newest record."""
    newest: int = TIME.unpack_from(stored)[0]
    return newest


class _SlidingWindows:
    """One task's processor. Windows are passed around in their stored form, so that each use decodes a separate aggregate."""

    def __init__(self, operator: SlidingWindowAggregate, node: NodeContext) -> None:
        self._node, self._context, self._time = node, node.context, node.time
        self._store: WindowStore[Any, Any] = operator.open_store(node)
        self._difference, self._grace_ms, self._sends_old = operator.difference_ms, operator.grace_ms, operator.sends_old
        self._initializer, self._add = operator.aggregation.functions(node)
        self._write, self._closed = operator.outputs(node, self._difference + 1, self._grace_ms)

    def process(self, key: Any, value: Any) -> None:
        if key is None or value is None:
            self._node.drop("null-key" if key is None else "null-value")
            return
        timestamp = self._context.timestamp
        close_time = self._time.advance(timestamp) - self._grace_ms
        if timestamp + self._difference < close_time:
            self._node.drop_late()
        elif timestamp < self._difference:
            self._process_early(key, value, timestamp)
        else:
            self._process_regular(key, value, timestamp)
            if self._closed is not None:
                self._closed.emit(close_time)

    def _windows(self, key: Any, timestamp: int) -> dict[int, bytes]:
        """The stored windows that the record can affect or extend, by ascending start."""
        found = self._store.scan_key(key, timestamp - 2 * self._difference, timestamp + 1)
        return {WINDOW_SUFFIX.unpack(backend_key[-WINDOW_SUFFIX.size :])[0]: stored for backend_key, stored in found}

    def _process_regular(self, key: Any, value: Any, timestamp: int) -> None:
        windows, left_start = self._windows(key, timestamp), timestamp - self._difference
        # The newest window that extends past the record, and the newest one that ended before it.
        later = earlier = previous_record = None
        for start, stored in reversed(windows.items()):
            if start < left_start:
                earlier, previous_record = stored, _newest(stored)
                break
            if start <= timestamp:
                self._update(key, value, start, stored)
                if start > left_start:
                    later = later or stored
                elif _newest(stored) < timestamp:
                    previous_record = _newest(stored)
                else:
                    return  # A record with the same timestamp has already created all windows.
        if previous_record is not None and previous_record + 1 not in windows and previous_record + 1 >= left_start:
            self._update(key, value, previous_record + 1, None)
        if left_start not in windows:
            self._update(key, value, left_start, earlier if previous_record is not None and previous_record >= left_start else None)
        self._create_right_window(key, timestamp, windows, later)

    def _process_early(self, key: Any, value: Any, timestamp: int) -> None:
        """Windows cannot start before 0, so the window [0, d] serves as the left window of all records before d."""
        windows = self._windows(key, timestamp)
        later = combined = windows.get(0)
        for start, stored in windows.items():
            if 0 < start <= timestamp:
                later = stored
                self._update(key, value, start, stored)
        self._create_right_window(key, timestamp, windows, later)
        if combined is not None and _newest(combined) < timestamp and _newest(combined) + 1 not in windows:
            self._update(key, value, _newest(combined) + 1, None)
        self._update(key, value, 0, combined)

    def _create_right_window(self, key: Any, timestamp: int, windows: dict[int, bytes], later: bytes | None) -> None:
        if timestamp + 1 not in windows and later is not None and _newest(later) > timestamp:
            window = Windowed(key, timestamp + 1, timestamp + 1 + self._difference)
            self._write(window, self._store.cache.decoded(later)[0], None, _newest(later))

    def _update(self, key: Any, value: Any, start: int, stored: bytes | None) -> None:
        """Add the record to the aggregate in `stored`, or to a new one, and make the result the value of the window at `start`."""
        if start + self._difference < self._time.now - self._grace_ms:
            self._node.drop_late()
            return
        timestamp = self._context.timestamp if stored is None else max(self._context.timestamp, _newest(stored))
        new = self._add(key, value, self._aggregate(stored))
        self._write(Windowed(key, start, start + self._difference), new, self._aggregate(stored) if self._sends_old else None, timestamp)

    def _aggregate(self, stored: bytes | None) -> Any:
        return self._initializer() if stored is None else self._store.cache.decoded(stored)[0]
