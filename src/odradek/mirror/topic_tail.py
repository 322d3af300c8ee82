"""Reads single records, and follows small topics, over the connections of an admin client."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import aclosing
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import BrokerError
from odradek.records.record import Record

TIMEOUT_S: Final = 30.0
# Longer than the transaction timeout of a mirror that was killed.
_TRANSACTION_WAIT_S: Final = 90.0
# One batch is enough.
_FETCH_BYTES: Final = 1 << 14


async def first_record(admin: AdminClient, partition: TopicPartition, ranges: Iterable[range]) -> Record | None:
    """The first committed record in these ranges, which must end at or before the last stable offset. Raises ClientError."""
    reader = PartitionReader(admin.requester, TIMEOUT_S, fetch_bytes_max=_FETCH_BYTES)
    for wanted in ranges:
        async with aclosing(reader.read(ReadingPlan({partition: OffsetRange(wanted.start, wanted.stop)}))) as parts:
            async for read in parts:
                if (first := next(read.records(), None)) is not None:
                    return first
    return None


@final
class TopicTail:
    """Passes each committed record of a topic to `replay`. It calls `clear` first if the topic was deleted, recreated or rewound."""

    def __init__(self, admin: AdminClient, topic: str, replay: Callable[[Record], None], clear: Callable[[], None]) -> None:
        self._admin = admin
        self._topic = topic
        self._replay = replay
        self._clear = clear
        self._topic_id: Uuid | None = None
        self._positions: dict[TopicPartition, int] = {}

    @property
    def exists(self) -> bool:
        """Whether the topic existed at the last `catch_up`."""
        return self._topic_id is not None

    async def catch_up(self, *, waits_for_transactions: bool = False) -> None:
        """Read to the last stable offset, or with `waits_for_transactions` to the high watermark.

        Raises:
            ClientError: the topic cannot be read. A missing topic is not an error.
        """
        described = (await self._admin.describe_topics([self._topic])).topics[self._topic]
        if described.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            self._restart(None)
            return
        if described.error_code != ErrorCode.NONE:
            raise BrokerError(described.error_code, f"the topic {self._topic} cannot be read")
        isolation = IsolationLevel.READ_UNCOMMITTED if waits_for_transactions else IsolationLevel.READ_COMMITTED
        partitions = [TopicPartition(self._topic, index) for index in described.partitions]
        ends = await PartitionReader(self._admin.requester, TIMEOUT_S, isolation).ends(partitions)
        if described.topic_id != self._topic_id or any(end < self._positions.get(partition, 0) for partition, end in ends.items()):
            self._restart(described.topic_id)
        plan = ReadingPlan({partition: OffsetRange(self._positions.get(partition, 0), end) for partition, end in ends.items()})
        reader = PartitionReader(self._admin.requester, _TRANSACTION_WAIT_S if waits_for_transactions else TIMEOUT_S)
        async with aclosing(reader.read(plan)) as parts:
            async for read in parts:
                for record in read.records():
                    self._replay(record)
        self._positions = ends

    def _restart(self, topic_id: Uuid | None) -> None:
        self._topic_id = topic_id
        self._positions = {}
        self._clear()
