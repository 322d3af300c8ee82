"""The common case of a window aggregation: tumbling windows whose updates are not forwarded one by one.

It works on backend keys and creates no `Windowed`. mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

from typing import Any, final

from librt.strings import BytesWriter

from odradek.streams.processors import mistakes
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.copies import unshared
from odradek.streams.processors.node import NodeContext
from odradek.streams.processors.window_results import ClosedWindows
from odradek.streams.stores.segmented import TIME
from odradek.streams.stores.window import WINDOW_SUFFIX, WindowStore


@final
class TumblingWindows:
    """One task's processor."""

    def __init__(
        self,
        node: NodeContext,
        store: WindowStore[Any, Any],
        aggregation: Aggregation,
        size_ms: int,
        grace_ms: int,
        closed: ClosedWindows | None,
    ) -> None:
        self._node, self._context, self._time = node, node.context, node.time
        self._store, self._cache, self._closed = store, store.cache, closed
        self._encode_key: Any = store.encode_key
        self._size_ms, self._grace_ms = size_ms, grace_ms
        self._initializer, self._omits_key = unshared(aggregation.initializer), aggregation.adder.omits_key
        # The latest record's window, and what precedes and follows the record key in its backend keys.
        self._start, self._prefix, self._suffix = -1, b"", b""
        self._writer = BytesWriter()
        self._add = mistakes.checked(aggregation.adder.shortest(node.context), node, mistakes.is_aggregate, self._use)

    def _use(self, bare: mistakes.Function) -> None:
        self._add = bare

    def process(self, key: Any, value: Any) -> None:
        if key is None:
            self._node.drop("null-key")
            return
        timestamp = self._context.timestamp
        start, close_time = timestamp - timestamp % self._size_ms, self._time.advance(timestamp) - self._grace_ms
        if start + self._size_ms <= close_time:
            self._node.drop_late()
            return
        if start != self._start:
            self._select_window(start, close_time)
        encode_key, initializer, add, cache = self._encode_key, self._initializer, self._add, self._cache
        entry = cache.entry(self._backend_key(encode_key(key)))
        aggregate, newest = cache.value_of(entry), entry.timestamp
        if aggregate is None:
            aggregate, newest = initializer(), timestamp
        aggregate = add(value, aggregate) if self._omits_key else add(key, value, aggregate)
        cache.update(entry, aggregate, timestamp if timestamp > newest else newest)
        if self._closed is not None:
            self._closed.opened(start)
            self._closed.emit(close_time)

    def _backend_key(self, key: Any) -> bytes:
        writer = self._writer
        writer.truncate(0)
        writer.write(self._prefix)
        writer.write(key.replace(b"\0", b"\0\xff"))
        writer.write(self._suffix)
        return writer.getvalue()

    def _select_window(self, start: int, close_time: int) -> None:
        self._start, self._prefix, self._suffix = start, TIME.pack(start // self._store.segment_ms), b"\0\0" + WINDOW_SUFFIX.pack(start, 0)
        if start > self._store.observed_time:
            if self._closed is not None and self._node.may_skip:
                # Even if the aggregator fails, the next flush expires the windows that this record has closed.
                self._closed.emit(close_time)
            self._store.observed_time = start
            self._cache.assume_absent(self._suffix)
