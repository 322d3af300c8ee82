"""The last record of each key in a topic, in a temporary file that SQLite unlinks when it creates it.

Small records are skipped, because they hardly ever have a value that PostgreSQL stores outside of its row.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.connect.repair.topics import TopicInfo, Topics, next_records

# A larger file gets only offsets, and the values are then fetched from the topic.
FILE_BYTES_MAX: Final = 1 << 30
CACHE_KIB: Final = 2 << 10
# PostgreSQL starts to move values out of a row at about twice this size.
LARGE_BYTES_MIN: Final = 1_000
_FILTER_SLOTS: Final = 2 << 20
# Reading up to an offset that is this close costs less than a new fetch.
_SEEK_DISTANCE_MIN: Final = 500
_TABLES: Final = f"""
    PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -{CACHE_KIB};
    CREATE TABLE latest (part, key, position, value, PRIMARY KEY (part, key));
    CREATE TABLE history (part, key, position, value, PRIMARY KEY (part, key, position))"""
_USED_BYTES: Final = "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"


@final
class LatestValues:
    """Its methods raise ClientError and sqlite3.Error."""

    def __init__(self, topics: Topics, topic: TopicInfo, history_ms: int | None) -> None:
        """It also keeps the replaced records from `history_ms` until now."""
        self._history_ms = history_ms
        self._bytes_min = LARGE_BYTES_MIN
        # By the hash of a key, whether the file may have it. Most small records then cost no lookup.
        self._may_have = bytearray(_FILTER_SLOTS)
        self._topics, self._topic = topics, topic
        self._positions = dict.fromkeys(topic.partitions, 0)
        self._database = sqlite3.connect("")
        self._database.executescript(_TABLES)

    def close(self) -> None:
        self._database.close()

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
        has_space = self._database.execute(_USED_BYTES).fetchone()[0] < FILE_BYTES_MAX
        execute, may_have, bytes_min = self._database.execute, self._may_have, self._bytes_min
        for record in records:
            slot = hash(record.key) % _FILTER_SLOTS
            if record.value is not None and len(record.value) >= bytes_min:
                may_have[slot] = True
                entry = record.partition, record.key, record.offset, record.value if has_space else None
                execute("REPLACE INTO latest VALUES (?, ?, ?, ?)", entry)
                if self._history_ms is not None and record.timestamp_ms >= self._history_ms:
                    execute("REPLACE INTO history VALUES (?, ?, ?, ?)", entry)
            elif may_have[slot]:
                execute("DELETE FROM latest WHERE part = ? AND key = ?", (record.partition, record.key))

    async def history(self, key: bytes) -> AsyncGenerator[bytes]:
        """The key's values since `history_ms` that compaction has left, from the newest."""
        number = partition_of_key(key, len(self._topic.partitions))
        sql = "SELECT position, value FROM history WHERE part = ? AND key = ? ORDER BY position DESC"
        for offset, stored in self._database.execute(sql, (number, key)):
            value = stored or (await self._fetch(self._topic.partitions[number], {offset: key})).get(key)
            if value is not None:
                yield value

    async def find(self, keys: Collection[bytes]) -> dict[bytes, bytes]:
        """The values of those keys that the topic has."""
        found: dict[bytes, bytes] = {}
        unstored: dict[TopicPartition, dict[int, bytes]] = defaultdict(dict)
        for key in keys:
            number = partition_of_key(key, len(self._topic.partitions))
            for offset, value in self._database.execute("SELECT position, value FROM latest WHERE part = ? AND key = ?", (number, key)):
                if value is None:
                    unstored[self._topic.partitions[number]][offset] = key
                else:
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
