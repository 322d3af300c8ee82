"""Aggregation in tumbling, hopping and unlimited windows."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import value_of
from odradek.streams.processors.tumbling_windows import TumblingWindows
from odradek.streams.processors.window_results import WindowAggregate
from odradek.streams.records import Windowed
from odradek.streams.stores.window import WindowSpec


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
        initializer, add = self.aggregation.functions(node)
        starts, size_ms, grace_ms, sends_old = self._starts, self._size_ms, self._grace_ms, self.sends_old
        write, closed = self.outputs(node, size_ms, grace_ms)
        if self._is_tumbling and (closed is not None or store.forward_on_flush(node.forward, sends_old)):
            return TumblingWindows(node, store, self.aggregation, size_ms, grace_ms, closed).process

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
