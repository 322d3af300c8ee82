"""Finds the records that make a view's topic equal to the staging topic of its replacement. The rows are kept on disk."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import Final, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import Consumer, Producer
from odradek.sql.runtime.server.cluster import Cluster

_BATCH_RECORDS: Final = 1_000
_POLL_S: Final = 0.05
_SCHEMA: Final = """
PRAGMA journal_mode=OFF;
CREATE TABLE rows (key BLOB PRIMARY KEY, old BLOB, new BLOB);
CREATE INDEX differing ON rows (key) WHERE old IS NOT new;
"""


@asynccontextmanager
async def topic_difference(cluster: Cluster, topic: str, staging: str) -> AsyncIterator[TopicDifference]:
    with closing(sqlite3.connect("")) as database:
        database.executescript(_SCHEMA)
        async with cluster.new_consumer(extra={"isolation.level": "read_committed"}) as consumer:
            consumer.track_history()
            await consumer.assign(await cluster.existing_partitions([topic, staging], lambda _: False))
            yield TopicDifference(cluster, consumer, database, topic, staging)


@final
class TopicDifference:
    def __init__(self, cluster: Cluster, consumer: Consumer, database: sqlite3.Connection, topic: str, staging: str) -> None:
        self._cluster, self._consumer, self._database = cluster, consumer, database
        self._topic, self._staging = topic, staging

    async def read(self, *, awaits_transactions: bool = False) -> None:
        """Continue to the last stable offsets, or to the ends of the transactions that are open."""
        consumer, partitions = self._consumer, list(self._consumer.assignment)
        ends = await (self._cluster.end_offsets(partitions) if awaits_transactions else consumer.offsets_at(LATEST_TIMESTAMP, partitions))
        while any(consumer.positions().get(partition, 0) < end for partition, end in ends.items()):
            records = await consumer.get_many(_BATCH_RECORDS, timeout_s=_POLL_S)
            for topic, column in ((self._topic, "old"), (self._staging, "new")):
                upsert = f"INSERT INTO rows (key, {column}) VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET {column} = excluded.{column}"
                self._database.executemany(upsert, [(one.key, one.value) for one in records if one.topic == topic])
            await asyncio.sleep(0)

    def key_count(self) -> int:
        """An upper bound of the records to write, which needs no scan."""
        return int(self._database.execute("SELECT COALESCE(MAX(rowid), 0) FROM rows").fetchone()[0])

    async def write(self, producer: Producer) -> None:
        """Deletions come first: after a key's type has changed, a reader takes its old bytes and its new ones for the same row."""
        await self._write(producer, "SELECT key, new FROM rows WHERE old IS NOT new AND new IS NULL")
        await self._write(producer, "SELECT key, new FROM rows WHERE old IS NOT new AND new IS NOT NULL")

    async def _write(self, producer: Producer, selection: str) -> None:
        with closing(self._database.execute(selection)) as cursor:
            while records := cursor.fetchmany(_BATCH_RECORDS):
                for key, value in records:
                    await producer.wait_for_buffer_space()
                    producer.send(self._topic, value, key=key)
                await producer.flush()
