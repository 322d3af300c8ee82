"""Restores a table from its source topic (`reuse.ktable.source.topics`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from odradek.base.dependency_errors import dependency_failure
from odradek.client import Header
from odradek.streams.context import TaskContext
from odradek.streams.errors import FatalError
from odradek.streams.processors.timestamps import to_timestamp
from odradek.streams.records import RawRecord, RecordMetadata
from odradek.streams.serdes.serde import InputUse, SerdeUse
from odradek.streams.stores.store import StoreSpec
from odradek.streams.topology.nodes import SourceNode


class _ChangelogRecord(NamedTuple):
    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header]


def as_changelog(
    topic: str, records: Iterable[RawRecord], source: SourceNode, store: StoreSpec, context: TaskContext, *, may_skip: bool
) -> Iterator[RawRecord]:
    """Convert source records to the changelog records that processing them would have written.

    Lookups use the store's serialization of a key, which can differ from the producer's. A record that fails is omitted if a handler
    may have skipped it. Otherwise it is stored unchanged, so that a wrong serde causes errors instead of an empty table.
    """
    decode_key = source.key_serde.decoder(InputUse(topic, True, context))
    decode_value = source.value_serde.decoder(InputUse(topic, False, context))
    encode_key, encode_value = store.key_serde.encoder(SerdeUse(topic, True)), store.value_serde.encoder(SerdeUse(topic, False))
    for record in records:
        if record.key is None:
            continue
        context.headers, timestamp, data = record.headers, record.timestamp_ms, record.value
        try:
            key, value = decode_key(record.key), None if data is None else decode_value(data)
            if source.timestamp_extractor is not None:
                metadata = RecordMetadata(timestamp, record.headers, topic, record.partition, record.offset)
                timestamp = to_timestamp(source.timestamp_extractor(key, value, metadata))
            # A decoder removes the schema id header that it used. A store has no headers, so it needs the id in the value.
            if store.value_serde is not source.value_serde or len(context.headers) < len(record.headers):
                data = None if value is None else encode_value(value)
            key_bytes = None if key is None else encode_key(key)
        except FatalError, MemoryError:
            raise
        except Exception as error:
            if (unavailable := dependency_failure(error)) is not None:
                raise FatalError(f"a dependency of the table of topic {topic} is unavailable: {unavailable}") from error
            if not may_skip:
                yield record
        else:
            if timestamp >= 0:
                yield _ChangelogRecord(topic, record.partition, record.offset, timestamp, key_bytes, data, ())
