"""Finds a misplaced record that a realignment comes too late for, because the task of its key has committed later records.

A join of two streams takes the record within its grace period. A join with a table takes it unless that task has processed a later
record of the same key on the other side.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from odradek.client import AdminClient, ConsumerRecord, TopicPartition
from odradek.streams.processors.timestamps import to_timestamp
from odradek.streams.records import RecordMetadata
from odradek.streams.runtime.checks.key_placement import read_batches
from odradek.streams.runtime.clients import Clients
from odradek.streams.serdes.serde import InputUse
from odradek.streams.topology.key_partitioners import KeyPartitioner
from odradek.streams.topology.nodes import SourceNode

# With more keys to look up, the join counts as incomplete.
_KEYS_MAX: Final = 100_000
_TIMEOUT_S: Final = 30.0


class _Suspect(NamedTuple):
    """The record has missed any record of its key on the other side from this time on."""

    from_ms: int
    record: ConsumerRecord


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class PassedRecords:
    """`sources` are the joined inputs by topic, without the preloaded ones. `grace_ms` is None unless two streams are joined."""

    clients: Clients
    admin: AdminClient
    sources: Mapping[str, SourceNode]
    partitioner: KeyPartitioner
    partition_count: int
    grace_ms: int | None
    # The committed time and the processed offsets of each partition. A repartition topic that was purged has no offsets here.
    times_ms: Mapping[TopicPartition, int]
    processed: Mapping[TopicPartition, range]

    async def find(self, waiting: Mapping[TopicPartition, range]) -> ConsumerRecord | None:
        """Raises ClientError."""
        suspects: defaultdict[TopicPartition, dict[bytes, _Suspect]] = defaultdict(dict)
        ranges = {partition: offsets for partition, offsets in waiting.items() if partition.topic in self.sources}
        async with aclosing(read_batches(self.clients, ranges)) as batches:
            async for _, records in batches:
                for record in records:
                    if self._is_passed(record, suspects):
                        return record
        return await self._find_by_key(suspects)

    def _is_passed(self, record: ConsumerRecord, suspects: defaultdict[TopicPartition, dict[bytes, _Suspect]]) -> bool:
        """Add the record to the suspects of each partition whose keys decide that."""
        source = self.sources[record.topic]
        if (key := _key_of(source, record)) is None or (index := self.partitioner(key, self.partition_count)) == record.partition:
            return False
        if (time_ms := _timestamp_ms(source, record)) < 0:
            return False
        for topic, other in self.sources.items():
            partition = TopicPartition(topic, index)
            passed_ms = self.times_ms.get(partition, -1)
            # Of two records with the same time, a table's goes first.
            from_ms = time_ms if source.is_table else time_ms + 1
            if self.grace_ms is not None and not (source.is_table or other.is_table):
                if time_ms < passed_ms - self.grace_ms:
                    return True
            elif other is not source and not (source.is_table and other.is_table) and from_ms <= passed_ms:
                if partition not in self.processed or sum(map(len, suspects.values())) >= _KEYS_MAX:
                    return True
                if key not in suspects[partition] or from_ms < suspects[partition][key].from_ms:
                    suspects[partition][key] = _Suspect(from_ms, record)
        return False

    async def _find_by_key(self, suspects: Mapping[TopicPartition, Mapping[bytes, _Suspect]]) -> ConsumerRecord | None:
        ranges = {}
        for partition, by_key in suspects.items():
            ranges[partition] = await self._processed_since(partition, min(suspect.from_ms for suspect in by_key.values()))
        async with aclosing(read_batches(self.clients, ranges, is_processed=True)) as batches:
            async for partition, records in batches:
                source = self.sources[partition.topic]
                for record in records:
                    key = _key_of(source, record)
                    suspect = None if key is None else suspects[partition].get(key)
                    if suspect is not None and _timestamp_ms(source, record) >= suspect.from_ms:
                        return suspect.record
        return None

    async def _processed_since(self, partition: TopicPartition, time_ms: int) -> range:
        """The broker cannot search the timestamps of an extractor."""
        offsets = self.processed[partition]
        if self.sources[partition.topic].timestamp_extractor is not None:
            return offsets
        first = (await self.admin.offsets_at([partition], time_ms, timeout_s=_TIMEOUT_S)).single()
        return range(max(first, offsets.start), offsets.stop)


def _key_of(source: SourceNode, record: ConsumerRecord) -> bytes | None:
    return None if record.key is None else record.key[: -source.key_serde.window_suffix_bytes or None]


def _timestamp_ms(source: SourceNode, record: ConsumerRecord) -> int:
    """-1 for a malformed record, which the task reports."""
    if source.timestamp_extractor is None:
        return record.timestamp_ms
    metadata = RecordMetadata(record.timestamp_ms, record.headers, record.topic, record.partition, record.offset)
    try:
        key = None if record.key is None else source.key_serde.decoder(InputUse(record.topic, True))(record.key)
        value = None if record.value is None else source.value_serde.decoder(InputUse(record.topic, False))(record.value)
        return to_timestamp(source.timestamp_extractor(key, value, metadata))
    except Exception:
        return -1
