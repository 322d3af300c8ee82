"""The operators of a foreign-key join (KIP-213).

A left row sends a subscription to the partition of the right row that it refers to. The right side stores the subscription, and
responds now and whenever the right row changes. A response carries the hash of the left value that subscribed, so the left side can
discard responses that a later update has overtaken.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import Lookup, isolating_rows
from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.store import Change
from odradek.streams.stores.subscriptions import (
    SUBSCRIBE_AND_RESPOND,
    SUBSCRIBE_AND_RESPOND_IF_PRESENT,
    UNSUBSCRIBE,
    UNSUBSCRIBE_AND_RESPOND,
    Response,
    Subscription,
    SubscriptionStore,
)

_HASH = struct.Struct(">QQ")
_HASH_SEED = 104729
_UNSTABLE = (
    "a left value does not always serialize to the same bytes, so the join can discard its result as outdated; "
    "use lists instead of sets, and functions that return the same result each time"
)


@dataclass(frozen=True, kw_only=True)
class ForeignKeyJoin:
    """Each method that takes a node is an operator."""

    extractor: UserFunction
    joiner: UserFunction
    is_left: bool
    left: Lookup
    right: Lookup
    # The store that holds exactly the left table, if there is one.
    left_store: str | None
    # Whether that store uses `left_value_serde`. In SQL, it has the source's format instead.
    left_store_shares_serde: bool
    left_is_versioned: bool
    right_is_versioned: bool
    left_value_serde: Serde[Any]
    foreign_key_serde: Serde[Any]
    # The full name of the subscription topic.
    topic: str
    store: str

    def send_subscriptions(self, node: NodeContext) -> Process:
        forward, extract, partition = node.forward, self.extractor.with_key(node.context), node.context.partition
        encode_key = self.foreign_key_serde.encoder(SerdeUse(f"{self.topic}-fk", True))
        encode_value, hash_of = self.left_value_serde.encoder(SerdeUse(f"{self.topic}-vh", False)), _hash_function()
        is_left, is_versioned = self.is_left, self.left_is_versioned
        if not is_left:
            node.warn_of_java_rule("an inner foreign-key join can keep deleted rows")

        def process(key: Any, change: Change) -> None:
            new, old, is_latest = change
            if is_versioned and not is_latest:
                node.drop("out-of-order")
                return
            digest = None if new is None else hash_of(encode_value(new))
            old_key = None if old is None else extract(key, old)
            new_key = None if new is None else extract(key, new)
            if new_key is None and not is_left:
                if new is not None:
                    node.drop("null-foreign-key")
                if old_key is not None:
                    forward(old_key, (digest, UNSUBSCRIBE_AND_RESPOND, key, partition))
            elif new is not None or old is not None:
                has_moved = old_key is not None and (new_key is None or encode_key(new_key) != encode_key(old_key))
                if has_moved:
                    forward(old_key, (digest, UNSUBSCRIBE, key, partition))
                # After a move, an empty response deletes the result of the previous foreign key.
                forward(
                    new_key, (digest, SUBSCRIBE_AND_RESPOND if is_left or has_moved else SUBSCRIBE_AND_RESPOND_IF_PRESENT, key, partition)
                )

        def resubscribe(key: Any, value: Any) -> None:
            digest, foreign_key = hash_of(encode_value(value)), extract(key, value)
            forward(foreign_key, (digest, SUBSCRIBE_AND_RESPOND, key, partition))

        node.context.resubscribers[self.topic] = resubscribe
        return isolating_rows(process, node)

    def store_subscriptions(self, node: NodeContext) -> Process:
        store: SubscriptionStore = node.store(self.store)
        forward = node.forward

        def process(foreign_key: Any, subscription: Subscription) -> None:
            if foreign_key is not None:
                store.apply(foreign_key, subscription)
            elif subscription[1] != SUBSCRIBE_AND_RESPOND:
                node.drop("null-foreign-key")
                return
            forward(foreign_key, subscription)

        return process

    def respond_to_subscription(self, node: NodeContext) -> Process:
        # The cache forwards nothing for a row that is created and deleted between two flushes, so a response must not contain that row.
        node.reads_flushed = True
        context, forward, read = node.context, node.forward, self.right.open(node)

        def process(foreign_key: Any, subscription: Subscription) -> None:
            digest, instruction, key, partition = subscription
            if instruction == UNSUBSCRIBE:
                return
            row = None if foreign_key is None else read(foreign_key)
            if row is None and instruction == SUBSCRIBE_AND_RESPOND_IF_PRESENT:
                return
            value, row_timestamp = row or (None, -1)
            timestamp = context.timestamp
            context.timestamp = max(timestamp, row_timestamp)
            forward(key, (digest, None if instruction == UNSUBSCRIBE_AND_RESPOND else value, partition))
            context.timestamp = timestamp

        return process

    def respond_to_update(self, node: NodeContext) -> Process:
        store: SubscriptionStore = node.store(self.store)
        forward, is_versioned = node.forward, self.right_is_versioned

        def process(foreign_key: Any, change: Change) -> None:
            if is_versioned and not change[2]:
                node.drop("out-of-order")
                return
            for digest, _, key, partition in store.subscribers(foreign_key):
                forward(key, (digest, change[0], partition))

        return process

    def resolve_responses(self, node: NodeContext) -> Process:
        # A response belongs to the row that subscribed. A cached update may never subscribe, if the row is deleted before the flush.
        node.reads_flushed = True
        forward, read, join, is_left = node.forward, self.left.open(node), self.joiner.with_key(node.context), self.is_left
        encode_value, hash_of = self.left_value_serde.encoder(SerdeUse(f"{self.topic}-vh", False)), _hash_function()
        store = None if self.left_store is None else node.store(self.left_store)

        def is_current(digest: bytes | None, key: Any, value: Any) -> bool:
            if digest == hash_of(data := encode_value(value)):
                return True
            # A Java instance may have serialized the same value differently, for example with another order of JSON fields.
            stored = store.as_forwarded(store.serialized)(key) if isinstance(store, KeyValueStore) else None
            if stored is not None and digest == hash_of(stored):
                return True
            is_comparable = stored is not None and self.left_store_shares_serde
            if (again := read(key)) is None or data != (stored if is_comparable else encode_value(again[0])):
                node.warn_once(_UNSTABLE)
            return False

        def process(key: Any, response: Response) -> None:
            digest, right, _ = response
            row = read(key)
            if row is None and digest is None:
                forward(key, None)
            elif row is not None and is_current(digest, key, row[0]):
                forward(key, None if right is None and not is_left else join(key, row[0], right))
            else:
                # Counted as in Java, but not logged: the response to the newer update follows, so nothing is lost.
                node.context.dropped[node.name, "stale-response"] += 1
                if right is None and not is_left and not node.environment.follows_java:
                    repeat_deletion(key)

        def repeat_deletion(key: Any) -> None:
            """An update has overtaken a deletion of the result. If the update has no match, it gets no response, so request one."""
            if (row := read(key)) is None:
                forward(key, None)
            else:
                node.context.resubscribers[self.topic](key, row[0])

        return process


def _hash_function() -> Callable[[bytes], bytes]:
    """Java's 128-bit MurmurHash3, as two big-endian halves."""
    from mmh3 import mmh3_x64_128_utupledigest as murmur3

    return lambda data: _HASH.pack(*murmur3(data, _HASH_SEED))
