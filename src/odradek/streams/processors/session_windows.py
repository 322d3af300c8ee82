"""Aggregation in session windows."""

from __future__ import annotations

from typing import Any

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import TableWriter
from odradek.streams.processors.window_results import WindowAggregate
from odradek.streams.records import Windowed
from odradek.streams.stores.session import SessionSpec, SessionStore
from odradek.streams.stores.store import Change


class SessionWindowAggregate(WindowAggregate):
    """Merges a record with all sessions within the gap. The merged sessions are deleted, and the deletions are forwarded first."""

    def __init__(self, store: SessionSpec, aggregation: Aggregation, gap_ms: int, grace_ms: int) -> None:
        super().__init__(store, aggregation, lambda time: time - grace_ms - gap_ms)
        self._gap_ms, self._grace_ms = gap_ms, grace_ms

    def writer(self, node: NodeContext) -> TableWriter:
        """A result's timestamp is the session's end. As in Java, results have headers only if they pass through the cache."""
        context, forward, store, sends_old = node.context, node.forward, self.open_store(node), self.sends_old

        def forward_flushed(session: Windowed[Any], change: Change) -> None:
            context.timestamp = session.end
            forward(session, change)

        is_cached = store.forward_on_flush(forward_flushed, sends_old)

        def write(session: Any, new: Any, old: Any, timestamp: int) -> None:
            if sends_old and not is_cached and not node.environment.follows_java:
                old = store.get(session)
            store.write(session, new, timestamp)
            if not is_cached:
                saved = context.save()
                context.timestamp, context.headers = timestamp, ()
                forward(session, (new, old, True))
                context.load(saved)

        return write

    def __call__(self, node: NodeContext) -> Process:
        assert self.aggregation.merger is not None
        context, time, gap_ms, grace_ms = node.context, node.time, self._gap_ms, self._grace_ms
        store: SessionStore[Any, Any] = self.open_store(node)
        (initializer, add), merge = self.aggregation.functions(node), self.aggregation.merger.with_key(context)
        (write, closed), sends_old = self.outputs(node, 1, grace_ms + gap_ms), self.sends_old
        # The store's retention can lag behind the operator's time, and a late record must not extend a session that was emitted.
        kept_ms = store.retention_ms - 1
        open_ms = kept_ms if closed is None else min(kept_ms, grace_ms + gap_ms)
        reach_ms = TIME_MAX if node.environment.follows_java else open_ms

        def process(key: Any, value: Any) -> None:
            if key is None:
                node.drop("null-key")
                return
            start = end = timestamp = context.timestamp
            close_time = time.advance(timestamp) - grace_ms - gap_ms
            aggregate, merged = initializer(), []
            for session, session_value in store.fetch(key, max(timestamp - gap_ms, time.now - reach_ms), timestamp + gap_ms):
                merged.append(session)
                aggregate = merge(key, aggregate, session_value)
                start, end = min(start, session.start), max(end, session.end)
            if end < close_time:
                node.drop_late()
                return
            # The aggregator runs before the deletions, so that its failure leaves the sessions intact.
            aggregate = add(key, value, aggregate)
            if start != end:
                store.cache.check(aggregate)
                for session in merged:
                    write(session, None, store.get(session) if sends_old else None, session.end)
            write(Windowed(key, start, end), aggregate, None, end)
            if closed is not None:
                closed.emit(close_time)

        return process
