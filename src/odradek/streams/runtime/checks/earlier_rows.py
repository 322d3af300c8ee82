"""Sends the versions of a table's processed rows to its new repartition topic, where they precede all realigned records.

Without them, a late row of another partition could replace a newer row from before the realignment, or undo its deletion.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import aclosing
from operator import attrgetter
from typing import NamedTuple

from odradek.client import TopicPartition
from odradek.streams.processors.row_versions import encode_version
from odradek.streams.runtime.checks.key_placement import read_batches
from odradek.streams.runtime.clients import Clients


class EarlierRows(NamedTuple):
    """`topic` is the repartition topic, and `processed` has offsets of the table's topic."""

    topic: str
    processed: Mapping[TopicPartition, range]


async def send_versions(clients: Clients, rows: EarlierRows) -> None:
    """Raises ClientError."""
    async with clients.plain_producer() as producer, aclosing(read_batches(clients, rows.processed, is_processed=True)) as batches:
        async for partition, records in batches:
            latest = {record.key: record for record in sorted(records, key=attrgetter("timestamp_ms")) if record.key is not None}
            for key, record in latest.items():
                # The timestamp must not advance the time of the task.
                producer.send(rows.topic, encode_version(record), key=key, partition=partition.partition, timestamp_ms=0)
            await producer.flush()
