"""Reads an application's position topic, whose records `saved_positions` describes.

reader = PositionReader(admin, "shop")
await reader.look_up()
saved = await reader.catch_up(waits_for_transactions=True)
saved.latest[TopicPartition("orders", 0)].offset
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Mapping
from contextlib import aclosing, suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import AdminClient, BrokerError, OperationTimedOut, TopicPartition
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.newest_records import newest_records
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import UnsupportedByBroker
from odradek.records.record import Record
from odradek.services.core.offset_values import position_topic_name
from odradek.streams.runtime.positions.saved_positions import SavedPositions

TIMEOUT_S: Final = 30.0
_RETRY_S: Final = 0.05
# The records of one fetch are decoded without a turn of the event loop.
_FETCH_BYTES_MAX: Final = 128 << 10


@final
class PositionReader:
    """The methods raise ClientError. A topic that does not exist has no records."""

    def __init__(self, admin: AdminClient, application_id: str) -> None:
        self.partition = TopicPartition(position_topic_name(application_id), 0)
        self.saved = SavedPositions(self.partition.topic)
        self._admin = admin
        self._turn = asyncio.Lock()

    async def look_up(self) -> bool:
        """Return whether the topic exists."""
        name = self.partition.topic
        topic = (await self._admin.describe_topics([name])).topics.get(name)
        if topic is not None and topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise BrokerError(topic.error_code)
        log_id = topic.topic_id.hex() if topic is not None and topic.partitions else ""
        if log_id != self.saved.log_id:
            cluster_id = ""
            with suppress(UnsupportedByBroker):
                cluster_id = (await self._admin.describe_cluster()).cluster_id
            self.saved = SavedPositions(name, cluster_id, log_id)
        return bool(log_id)

    def forget(self) -> None:
        """Read the topic from its start, because a restore may have replaced its last records."""
        self.saved = self.saved.emptied()

    async def newest(self) -> SavedPositions:
        """Only the last few records. Call `look_up` first."""
        saved = self.saved.emptied()
        if saved.log_id:
            async for record in newest_records(self._admin, [saved.name], TIMEOUT_S):
                saved.add(record.offset, record.key, record.value or b"")
        return saved

    async def catch_up(self, *, waits_for_transactions: bool) -> SavedPositions:
        """One member's open transaction hides what the others have committed after its first record. Call `look_up` first."""
        async with self._turn:
            saved = self.saved
            if not saved.log_id:
                return saved
            end = await stable_end(self._admin, self.partition, waits_for_transactions=waits_for_transactions)
            if end < saved.next_offset:
                self.forget()
                saved = self.saved
            async with aclosing(committed_records(self._admin, self.partition, range(saved.next_offset, end))) as records:
                async for record in records:
                    if record.value is not None:
                        saved.add(record.offset, record.key, record.value)
            saved.next_offset = end
            return saved


async def offsets_of_application(admin: AdminClient, application_id: str) -> Mapping[TopicPartition, Committed]:
    """The offsets at which an application continues: those of its group, or their saved copy if they have expired."""
    if committed := (await admin.committed_offsets([application_id])).all()[application_id]:
        return committed
    saved = await _read_if_allowed(admin, application_id)
    ids = await topic_ids(admin, None) if saved.latest else {}
    offsets = {} if saved.has_outlived_state(ids.values()) else saved.offsets(saved.latest, ids)
    return {partition: Committed(offset.offset, offset.leader_epoch, offset.metadata) for partition, offset in offsets.items()}


async def recreated_inputs(admin: AdminClient, application_id: str) -> set[str]:
    """The topics that were created again since the application's last commit in them."""
    saved = await _read_if_allowed(admin, application_id)
    ids = await topic_ids(admin, {partition.topic for partition in saved.latest})
    return {partition.topic for partition in saved.recreated([partition for partition in saved.latest if partition.topic in ids], ids)}


async def _read_if_allowed(admin: AdminClient, application_id: str) -> SavedPositions:
    reader = PositionReader(admin, application_id)
    try:
        await reader.look_up()
        return await reader.catch_up(waits_for_transactions=False)
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        return reader.saved.emptied()


async def topic_ids(admin: AdminClient, names: Collection[str] | None) -> dict[str, str]:
    """The ids of those topics that exist, or of all."""
    if names is not None and not names:
        return {}
    cluster = await admin.describe_topics(None if names is None else sorted(names))
    return {name: topic.topic_id.hex() for name, topic in cluster.topics.items() if topic.partitions}


async def stable_end(admin: AdminClient, partition: TopicPartition, *, waits_for_transactions: bool) -> int:
    reader = PartitionReader(admin.requester, TIMEOUT_S)
    awaited = (await admin.offsets_at([partition], LATEST_TIMESTAMP, timeout_s=TIMEOUT_S)).single() if waits_for_transactions else 0
    for _ in range(round(TIMEOUT_S / _RETRY_S)):
        if (end := (await reader.ends([partition]))[partition]) >= awaited:
            return end
        await asyncio.sleep(_RETRY_S)
    raise OperationTimedOut(f"a transaction in {partition} has been open for {TIMEOUT_S:g} s")


async def committed_records(admin: AdminClient, partition: TopicPartition, offsets: range) -> AsyncGenerator[Record]:
    if not offsets:
        return
    first = max(offsets.start, (await admin.offsets_at([partition], EARLIEST_TIMESTAMP, timeout_s=TIMEOUT_S)).single())
    reader = PartitionReader(admin.requester, TIMEOUT_S, fetch_bytes_max=_FETCH_BYTES_MAX)
    async with aclosing(reader.read(ReadingPlan({partition: OffsetRange(min(first, offsets.stop), offsets.stop)}))) as fetches:
        async for batches in fetches:
            for record in batches.records():
                yield record
