"""Aggregation in tumbling, hopping and unlimited windows."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors import mistakes
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tumbling_windows import TumblingWindows
from odradek.streams.processors.window_results import ClosedWindows, WindowAggregate
from odradek.streams.records import Windowed
from odradek.streams.stores.window import WindowSpec, WindowStore

# This takes half the time of a named tuple's constructor.
_new_tuple: Final[Any] = tuple.__new__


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
        store: WindowStore[Any, Any] = self.open_store(node)
        _, closed = self.outputs(node, self._size_ms, self._grace_ms)
        forwards_each = closed is None and not store.forward_on_flush(node.forward, self.sends_old)
        if self._is_tumbling and not forwards_each:
            return TumblingWindows(node, store, self.aggregation, self._size_ms, self._grace_ms, closed).process
        return self._processor(node, store, closed, forwards_each=forwards_each)

    def _processor(self, node: NodeContext, store: WindowStore[Any, Any], closed: ClosedWindows | None, *, forwards_each: bool) -> Process:
        """It works on the cache's entries, so that a record's key is serialized once, and each window is looked up once."""
        add: mistakes.Function

        def use(bare: mistakes.Function) -> None:
            nonlocal add
            add = bare

        initializer, add = self.aggregation.functions(node, use)
        assert self.store is not None
        context, time, forward, misses = node.context, node.time, node.forward, node.join_misses[self.store.name]
        starts_of, size_ms, grace_ms, sends_old = self._starts, self._size_ms, self._grace_ms, self.sends_old and forwards_each
        encode_key, entry_of, value_of, update = store.encode_key, store.cache.entry, store.cache.value_of, store.cache.update
        # The latest record's windows. Most records have the same ones.
        starts: Iterable[int] = ()
        windows: list[tuple[int, int, bytes, bytes]] = []

        def process(key: Any, value: Any) -> None:
            nonlocal starts, windows
            if key is None:
                node.drop("null-key")
                return
            timestamp = context.timestamp
            close_time = time.advance(timestamp) - grace_ms
            if (own_starts := starts_of(timestamp)) != starts:
                starts = own_starts
                windows = [(start, min(start + size_ms, TIME_MAX), *store.key_frame(start)) for start in starts]
            escaped_key = None
            for start, end, prefix, suffix in windows:
                if start + size_ms <= close_time:
                    node.drop_late()
                    continue
                if escaped_key is None:
                    escaped_key = encode_key(key).replace(b"\0", b"\0\xff")
                is_new = start > store.observed_time
                if is_new:
                    store.cache.assume_absent(suffix)
                entry = entry_of(prefix + escaped_key + suffix)
                aggregate, newest, old = value_of(entry), entry.timestamp, None
                if sends_old:
                    # The aggregator may modify its argument, so the old value is a separate object.
                    old = initializer() if aggregate is None and node.environment.follows_java else value_of(entry)
                if aggregate is None:
                    aggregate, newest = initializer(), timestamp
                elif newest < timestamp:
                    newest = timestamp
                aggregate = add(key, value, aggregate)
                if misses.pending and closed is None and aggregate is not None:
                    misses.before_write(Windowed(key, start, end), store.read)
                update(entry, aggregate, newest)
                if is_new:
                    store.observed_time = start
                if forwards_each:
                    # An aggregate can contain the record's value, which the next window still needs, so the result is read back.
                    context.timestamp = newest
                    forward(_new_tuple(Windowed, (key, start, end)), (value_of(entry), old, True))
                    context.timestamp = timestamp
                elif closed is not None:
                    closed.opened(start)
            if closed is not None:
                closed.emit(close_time)

        return process
