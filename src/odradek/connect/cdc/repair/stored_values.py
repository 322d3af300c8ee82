"""Looks up the values that a table's topic has for its keys.

Small records are skipped, because they hardly ever have a value that PostgreSQL stores outside of its row.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.connect.cdc.repair.topics import TopicInfo, Topics, next_records
from odradek.services.upstream.latest_records import LatestRecords

# A larger file gets only offsets, and the values are then fetched from the topic.
FILE_BYTES_MAX: Final = 1 << 30
# PostgreSQL starts to move values out of a row at about twice this size.
LARGE_BYTES_MIN: Final = 1_000
_FILTER_SLOTS: Final = 2 << 20
# Reading up to an offset that is this close costs less than a new fetch.
_SEEK_DISTANCE_MIN: Final = 500


@final
class StoredValues:
    """Its methods raise ClientError and sqlite3.Error."""

    def __init__(self, topics: Topics, topic: TopicInfo, history_ms: int | None) -> None:
        """It also keeps the replaced records from `history_ms` until now."""
        self._history_ms = history_ms
        self._bytes_min = LARGE_BYTES_MIN
        # By the hash of a key, whether the file may have it. Most small records then cost no lookup.
        self._may_have = bytearray(_FILTER_SLOTS)
        self._topics, self._topic = topics, topic
        self._positions = dict.fromkeys(topic.partitions, 0)
        # The appended entries are the history, and are never compacted.
        self._latest = LatestRecords()
        self._latest.database.execute("CREATE INDEX history ON appended (key, position)")

    def close(self) -> None:
        self._latest.close()

    async def catch_up(self) -> None:
        """Read the records since the last call. The first call reads the whole topic."""
        ends = await self._topics.ends(self._topic)
        if all(self._positions[partition] >= end for partition, end in ends.items()):
            return
        async with self._topics.reader(dict(self._positions)) as consumer:
            while records := await next_records(consumer, ends):
                self._add(records)
                self._positions.update(consumer.positions())
            self._positions.update(consumer.positions())
        self._history_ms = None

    def include_small_records(self) -> None:
        """After the first call, `catch_up` reads the topic again."""
        if self._bytes_min:
            self._bytes_min, self._positions = 0, dict.fromkeys(self._positions, 0)

    def _add(self, records: Sequence[ConsumerRecord]) -> None:
        has_space = self._latest.used_bytes() < FILE_BYTES_MAX
        may_have, bytes_min, partition_count = self._may_have, self._bytes_min, len(self._topic.partitions)
        for record in records:
            key, slot = record.key or b"", hash(record.key) % _FILTER_SLOTS
            is_large = record.value is not None and len(record.value) >= bytes_min
            # A key can have older records in another partition.
            if not (is_large or may_have[slot]) or record.partition != partition_of_key(key, partition_count):
                continue
            if not is_large:
                self._latest.remove(key)
                continue
            may_have[slot] = True
            entry = record.timestamp_ms, record.offset, record.partition, "", record.value if has_space else None
            self._latest.put(key, entry)
            if self._history_ms is not None and record.timestamp_ms >= self._history_ms:
                self._latest.append([(key, *entry)])

    async def history(self, key: bytes) -> AsyncGenerator[bytes]:
        """The key's values since `history_ms` that compaction has left, from the newest."""
        sql = "SELECT position, partition, value FROM appended WHERE key = ? GROUP BY position ORDER BY position DESC"
        for offset, number, stored in self._latest.database.execute(sql, (key,)):
            value = stored or (await self._fetch(self._topic.partitions[number], {offset: key})).get(key)
            if value is not None:
                yield value

    async def find(self, keys: Collection[bytes]) -> dict[bytes, bytes]:
        """The values of those keys that the topic has."""
        found: dict[bytes, bytes] = {}
        unstored: dict[TopicPartition, dict[int, bytes]] = defaultdict(dict)
        for key in keys:
            match self._latest.get(key):
                case (_, offset, number, _, None):
                    unstored[self._topic.partitions[number]][offset] = key
                case (_, _, _, _, value):
                    found[key] = value
        for partition, keys_by_offset in unstored.items():
            found |= await self._fetch(partition, keys_by_offset)
        return found

    async def _fetch(self, partition: TopicPartition, keys_by_offset: Mapping[int, bytes]) -> dict[bytes, bytes]:
        found = {}
        async with self._topics.reader({partition: min(keys_by_offset)}) as consumer:
            for offset in sorted(keys_by_offset):
                if offset - consumer.positions().get(partition, 0) > _SEEK_DISTANCE_MIN:
                    consumer.seek(partition, offset)
                while records := await next_records(consumer, {partition: offset + 1}):
                    for record in records:
                        if record.offset in keys_by_offset and record.value is not None:
                            found[keys_by_offset[record.offset]] = record.value
        return found
