"""The operators of a windowed join of two streams.

Each side has a window operator, which forwards a record to that side's join operator and then stores it. The join operator searches
the other side's store. A left or outer join holds unmatched records back until their window closes (KIP-633).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from odradek.streams.durations import TIME_MAX
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.stream_time import Timing
from odradek.streams.stores.join_window import LEFT, RIGHT, JoinWindowStore, UnmatchedStore


@dataclass(frozen=True, kw_only=True)
class StreamStreamJoin:
    """A left record at time t matches the right records from t - `before_ms` to t + `after_ms`."""

    joiner: UserFunction
    before_ms: int
    after_ms: int
    grace_ms: int
    left_store: str
    right_store: str
    # None for an inner join, and for an eager join, which forwards unmatched records immediately.
    unmatched_store: str | None
    # The sides whose unmatched records produce a result.
    outer_sides: tuple[bytes, ...]

    @property
    def timing(self) -> Timing:
        held_ms = max(self.before_ms, self.after_ms, 0) + self.grace_ms
        return Timing(self.left_store, None if self.unmatched_store is None else lambda time: time - held_ms)


def window(store_name: str, node: NodeContext) -> Process:
    store: JoinWindowStore = node.store(store_name)
    context, forward = node.context, node.forward
    encode_key, encode_value, append = store.encode_key, store.encode_value, store.append

    def process(key: Any, value: Any) -> None:
        if key is None:
            forward(key, value)
            return
        # The record is serialized first, because the joiner may modify it.
        key_bytes, data = encode_key(key), None if value is None else encode_value(value)
        forward(key, value)
        node.time.advance(context.timestamp)
        if not append(key_bytes, data, context.timestamp, context.headers):
            node.drop_late(store_name)

    return process


def join_side(join: StreamStreamJoin, side: bytes, node: NodeContext) -> Process:
    is_left, is_outer = side == LEFT, side in join.outer_sides
    other_side = RIGHT if is_left else LEFT
    others: JoinWindowStore = node.store(join.right_store if is_left else join.left_store)
    unmatched: UnmatchedStore | None = None if join.unmatched_store is None else node.store(join.unmatched_store)
    other_waits = other_side in join.outer_sides
    back_ms, ahead_ms = (join.before_ms, join.after_ms) if is_left else (join.after_ms, join.before_ms)
    context, forward, joiner, grace_ms = node.context, node.forward, join.joiner.with_key(node.context), join.grace_ms
    encode_key, decode, fetch = others.encode_key, others.decode_value, others.fetch
    time, follows_java = node.time, node.environment.follows_java
    if unmatched is not None:
        unmatched.scan_after = next(unmatched.entries(), (TIME_MAX,))[0]
        time.on_advance = partial(_forward_due, join, unmatched, node)

    def forward_unmatched(key: Any, value: Any) -> None:
        forward(key, joiner(key, value, None) if is_left else joiner(key, None, value))

    def process(key: Any, value: Any) -> None:
        timestamp = context.timestamp
        if not follows_java:
            time.advance(timestamp)
            if unmatched is not None:
                _forward_due(join, unmatched, node)
        elif unmatched is not None and timestamp > unmatched.stream_time:
            unmatched.stream_time = timestamp
        if key is None or value is None:
            if is_outer and value is not None:
                forward_unmatched(key, value)
            else:
                node.drop("null-key" if key is None else "null-value")
            return
        if follows_java and unmatched is not None and timestamp == unmatched.stream_time > unmatched.scan_after + ahead_ms + grace_ms:
            _forward_closed(join, unmatched, node)
        matches = fetch(encode_key(key), timestamp - back_ms, timestamp + ahead_ms)
        for other_timestamp, data in matches:
            if other_waits and unmatched is not None:
                unmatched.discard(other_side, key, other_timestamp)
            try:
                result = joiner(key, value, decode(data)) if is_left else joiner(key, decode(data), value)
            except Exception as error:
                # The stored record may be the one at fault, so the other matches must still be joined.
                node.handle(error)
                continue
            context.timestamp = other_timestamp if other_timestamp > timestamp else timestamp
            forward(key, result)
            context.timestamp = timestamp
        if is_outer and not matches:
            # Java ignores the grace period here, so a match can follow its unmatched result.
            if unmatched is None or timestamp + ahead_ms < (unmatched.stream_time if follows_java else time.now - grace_ms):
                forward_unmatched(key, value)
            else:
                unmatched.add(side, key, value, timestamp)

    return process


def _forward_due(join: StreamStreamJoin, unmatched: UnmatchedStore, node: NodeContext) -> None:
    """Forward the unmatched records whose windows have closed, in timestamp order."""
    due: list[Iterator[tuple[int, bytes, bytes, bytes]]] = []
    for side in join.outer_sides:
        end = node.time.now - join.grace_ms - (join.after_ms if side == LEFT else join.before_ms)
        if unmatched.oldest[side] < end:
            due.append(unmatched.entries_before(side, end))
    for timestamp, side, entry, stored in heapq.merge(*due) if due else ():
        for key, value in unmatched.take(entry, stored):
            _forward_waiting(join, node, key, (value, None) if side == LEFT else (None, value), timestamp)


def _forward_closed(join: StreamStreamJoin, unmatched: UnmatchedStore, node: NodeContext) -> None:
    """Forward the unmatched records whose windows have closed, by Java's rule.

    `scan_after` ends up at the timestamp of the entry where Java's scan stops: after the first open window of both sides, or else at
    the last entry. This determines when later results are emitted, so it must be the same.
    """
    now = node.context.now_ms()
    if now < unmatched.next_scan_wall_clock:
        return
    unmatched.next_scan_wall_clock = now + node.environment.emit_interval_ms
    closed_before = unmatched.stream_time - join.grace_ms
    open_sides: set[bytes] = set()
    unmatched.scan_after = TIME_MAX
    for timestamp, side, entry, stored in unmatched.entries():
        unmatched.scan_after = timestamp
        if len(open_sides) == 2:
            break
        if timestamp + (join.after_ms if side == LEFT else join.before_ms) < closed_before:
            for key, value in unmatched.take(entry, stored):
                _forward_waiting(join, node, key, (value, None) if side == LEFT else (None, value), timestamp)
        elif len(join.outer_sides) == 1:
            unmatched.scan_after = next(unmatched.entries(reverse=True))[0]
            break
        else:
            open_sides.add(side)


def _forward_waiting(join: StreamStreamJoin, node: NodeContext, key: Any, values: tuple[Any, Any], timestamp: int) -> None:
    # If the error handler skips a waiting record, the record in process and the other waiting ones must still be joined.
    try:
        result = join.joiner.with_key(node.context)(key, *values)
    except Exception as error:
        node.handle(error)
        return
    context = node.context
    current, context.timestamp = context.timestamp, timestamp
    node.forward(key, result)
    context.timestamp = current


def self_join(join: StreamStreamJoin, node: NodeContext) -> Process:
    """The inner join of a stream with itself over one store (`single.store.self.join`)."""
    store: JoinWindowStore = node.store(join.left_store)
    context, forward, joiner = node.context, node.forward, join.joiner.with_key(node.context)
    retention_ms = join.before_ms + join.after_ms + join.grace_ms
    # Java does not join a record with itself in the last two milliseconds of the retention period.
    retention_ms += 0 if node.environment.follows_java else 2

    def process(key: Any, value: Any) -> None:
        if key is None or value is None:
            node.drop("null-key" if key is None else "null-value")
            return
        timestamp, key_bytes = context.timestamp, store.encode_key(key)
        stream_time = node.time.advance(timestamp)
        later = store.fetch(key_bytes, timestamp - join.before_ms, timestamp + join.after_ms)
        earlier = store.fetch(key_bytes, timestamp - join.after_ms, timestamp + join.before_ms)
        pairs = [(other, value, store.decode_value(data)) for other, data in later]
        pairs += [(other, store.decode_value(data), value) for other, data in earlier if other <= timestamp]
        if timestamp > stream_time - retention_ms + 1:
            pairs.append((timestamp, value, value))
        pairs += [(other, store.decode_value(data), value) for other, data in earlier if other > timestamp]
        for other, left, right in pairs:
            context.timestamp = max(other, timestamp)
            try:
                result = joiner(key, left, right)
            except Exception as error:
                node.handle(error)
            else:
                forward(key, result)
        context.timestamp = timestamp

    return process
