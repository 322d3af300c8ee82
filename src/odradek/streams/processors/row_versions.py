"""Keeps a table's row from replacing a newer one that another partition has delivered.

Within a partition, the later offset wins. Between partitions, the key's highest Kafka timestamp does, and then the higher partition.
A deleted key keeps its version, because an older row can still arrive.
"""

from __future__ import annotations

import struct
from typing import Any, Final, NamedTuple

from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.records import RawRecord
from odradek.streams.stores.key_value import KeyValueStore

_VERSION: Final = struct.Struct(">qiq")


class _Version(NamedTuple):
    timestamp_ms: int
    partition: int
    offset: int


def encode_version(record: RawRecord) -> bytes:
    return _VERSION.pack(record.timestamp_ms, record.partition, record.offset)


def is_version(data: bytes) -> bool:
    """Any envelope of a realigned record is longer."""
    return len(data) == _VERSION.size


def _decode_version(data: bytes) -> _Version:
    return _Version(*_VERSION.unpack(data))


def keep_newest(store_name: str, node: NodeContext) -> Process:
    versions: KeyValueStore[bytes, bytes] = node.store(store_name)
    context, forward = node.context, node.forward

    def process(key: Any, value: Any) -> None:
        record = context.record
        if record is not None and record.key is not None:
            known = None if (stored := versions.get(record.key)) is None else _decode_version(stored)
            if known is not None and _is_outdated(record, known):
                return
            if known is None or record.timestamp_ms >= known.timestamp_ms:
                versions.put(record.key, encode_version(record))
        forward(key, value)

    return process


def _is_outdated(record: RawRecord, known: _Version) -> bool:
    return record.partition != known.partition and (record.timestamp_ms, record.partition) < (known.timestamp_ms, known.partition)


def note_earlier_row(versions: KeyValueStore[bytes, bytes], key: bytes, data: bytes) -> None:
    """Store the version of a row from before the realignment. Several workers may send it, in any order."""
    if (stored := versions.get(key)) is not None:
        known, earlier = _decode_version(stored), _decode_version(data)
        if known.partition != earlier.partition or known.timestamp_ms >= earlier.timestamp_ms:
            return
    versions.put(key, data)
