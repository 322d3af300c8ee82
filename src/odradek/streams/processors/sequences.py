"""Operators on each key's sequence of records: count windows and deduplication."""

from __future__ import annotations

from typing import Any

from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.window import WindowStore


def count_windows(store_name: str, value_serde: Serde[Any], size: int, advance: int, node: NodeContext) -> Process:
    """The store holds each key's serialized values that wait for a full window."""
    store: KeyValueStore[Any, list[bytes]] = node.store(store_name)
    use = SerdeUse(f"{node.context.application_id}-{store_name}-changelog", False)
    encode, decode = value_serde.encoder(use), value_serde.decoder(use)

    def process(key: Any, value: Any) -> None:
        if key is None or value is None:
            node.drop("null-key" if key is None else "null-value")
            return
        waiting = [*(store.get(key) or ()), encode(value)]
        while len(waiting) >= size:
            node.forward(key, list(map(decode, waiting[:size])))
            del waiting[:advance]
        store.put(key, waiting or None)

    return process


def deduplicate(store_name: str, identify: UserFunction | None, within_ms: int, node: NodeContext) -> Process:
    """The store has the origin of each record that was forwarded, under its identity and timestamp.

    After a crash with at_least_once, the store can know a record whose result was lost. The origin lets that record pass again.
    """
    store: WindowStore[Any, str] = node.store(store_name)
    context, id_of = node.context, None if identify is None else identify.with_key(node.context)
    # One input record can result in several equal records here, of which only the first may pass.
    current_origin, passed = "", set[bytes]()

    def process(key: Any, value: Any) -> None:
        nonlocal current_origin
        record_id = key if id_of is None else None if value is None else id_of(key, value)
        if record_id is None:
            node.forward(key, value)
            return
        identity, record, timestamp = key if id_of is None else (key, record_id), context.record, context.timestamp
        origin = "" if record is None else f"{record.topic}@{record.offset}"
        if origin != current_origin or not origin:
            current_origin = origin
            passed.clear()
        earlier = next(store.fetch(identity, timestamp - within_ms, timestamp + within_ms), None)
        if earlier is None or (origin and earlier == (timestamp, origin) and store.encode_key(identity) not in passed):
            passed.add(store.encode_key(identity))
            if store.retains(timestamp):
                store.put(identity, origin, timestamp)
            node.forward(key, value)

    return process
