"""Aggregation in tumbling, hopping and unlimited windows."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.stream_time import OperatorTime
from odradek.streams.processors.tables import value_of
from odradek.streams.processors.window_results import ClosedWindows, WindowAggregate
from odradek.streams.records import Windowed
from odradek.streams.stores.segmented import TIME
from odradek.streams.stores.window import WINDOW_SUFFIX, WindowSpec, WindowStore


class TimeWindowAggregate(WindowAggregate):
    """Updates each window that contains the record, earliest first. Null values reach the aggregator.

    `starts` returns the start times of the windows that contain a timestamp.
    """

    def __init__(
        self, store: WindowSpec, aggregation: Aggregation, starts: Callable[[int], Iterable[int]], grace_ms: int, is_tumbling: bool
    ) -> None:
        super().__init__(store, aggregation, lambda time: min(starts(time - grace_ms), default=-1))
        self._starts, self._size_ms, self._grace_ms, self._is_tumbling = starts, store.size_ms, grace_ms, is_tumbling

    def __call__(self, node: NodeContext) -> Process:
        context, store, time = node.context, self.open_store(node), node.time
        initializer, add = self.aggregation.initializer, self.aggregation.add_function(context)
        starts, size_ms, grace_ms, sends_old = self._starts, self._size_ms, self._grace_ms, self.sends_old
        write, closed = self.outputs(node, size_ms, grace_ms)
        if self._is_tumbling and (closed is not None or store.forward_on_flush(node.forward, sends_old)):
            return self._tumbling(node, store, time, closed)

        def process(key: Any, value: Any) -> None:
            if key is None:
                node.drop("null-key")
                return
            timestamp = context.timestamp
            close_time = time.advance(timestamp) - grace_ms
            for start in starts(timestamp):
                if start + size_ms <= close_time:
                    node.drop_late()
                    continue
                window = Windowed(key, start, min(start + size_ms, TIME_MAX))
                row = store.read(window)
                # The aggregator may modify its argument, so the old value is a separate object.
                old = None if not sends_old else initializer() if row is None else value_of(store.read(window))
                if row is None:
                    write(window, add(key, value, initializer()), old, timestamp)
                else:
                    write(window, add(key, value, row[0]), old, max(row[1], timestamp))
            if closed is not None:
                closed.emit(close_time)

        return process

    def _tumbling(self, node: NodeContext, store: WindowStore[Any, Any], time: OperatorTime, closed: ClosedWindows | None) -> Process:
        """The common case, in which updates are not forwarded one by one. It works on backend keys and creates no `Windowed`."""
        context, size_ms, open_ms = node.context, self._size_ms, self._size_ms + self._grace_ms
        initializer, add = self.aggregation.initializer, self.aggregation.add_function(context)
        encode_key, get, put, grace_ms = store.encode_key, store.cache.get, store.cache.put, self._grace_ms
        omits_key, add_value = self.aggregation.adder.omits_key, self.aggregation.adder.function
        current_start, prefix, suffix = -1, b"", b""

        def process(key: Any, value: Any) -> None:
            nonlocal current_start, prefix, suffix
            if key is None:
                node.drop("null-key")
                return
            timestamp = context.timestamp
            start = timestamp - timestamp % size_ms
            if timestamp > time.seen:
                time.advance(timestamp)
            if start + open_ms <= time.now:
                node.drop_late()
                return
            if start != current_start:
                current_start, prefix, suffix = start, TIME.pack(start // store.segment_ms), b"\0\0" + WINDOW_SUFFIX.pack(start, 0)
                if start > store.observed_time:
                    if closed is not None and node.may_skip:
                        # Even if the aggregator fails, the next flush expires the windows that this record has closed.
                        closed.emit(time.now - grace_ms)
                    store.observed_time = start
                    store.cache.assume_absent(suffix)
            backend_key = prefix + encode_key(key).replace(b"\0", b"\0\xff") + suffix
            aggregate, newest = get(backend_key) or (initializer(), timestamp)
            aggregate = add_value(value, aggregate) if omits_key else add(key, value, aggregate)
            put(backend_key, aggregate, timestamp if timestamp > newest else newest)
            if closed is not None:
                closed.opened(start)
                closed.emit(time.now - grace_ms)

        return process
