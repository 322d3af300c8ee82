"""Detects that a partition's log has not changed between two queries, without reading it."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from odradek.base.identifiers import LATEST_TIMESTAMP, ZERO_UUID, TopicPartition, Uuid
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.admin.core.replica_calls import DescribeReplicaSizes
from odradek.client.admin.core.topic_calls import DescribeTopicSettings
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.fetch_calls import FetchBatches, IsolationLevel, RememberedLeaders
from odradek.client.errors import ClientError
from odradek.records.header import HEADER_SIZE

# A query does not need the state, so it does not wait long for it.
TIMEOUT_S: Final = 5
_POLICY: Final = "cleanup.policy"


class LogState(NamedTuple):
    """While the state stays equal, each offset after the log start has the same record."""

    topic_id: Uuid
    # Truncation needs a leader election.
    leader_epoch: int
    high_watermark: int
    # Only the size reveals that compaction was switched on and off again.
    size_bytes: int
    # A cluster whose files were copied back repeats its epochs and offsets.
    last_batch_header: bytes


@final
class LogStates:
    """The states of one topic's partitions, for one query. Read a state before the records that it is to describe."""

    def __init__(self, requester: Requester, topic: TopicDescription) -> None:
        self._requester = requester
        self._topic = topic
        self._sizes: dict[TopicPartition, int] | None = None
        self._high_watermarks: dict[TopicPartition, int] = {}
        self._states: dict[TopicPartition, LogState | None] = {}

    async def state(self, partition: TopicPartition) -> LogState | None:
        """Return None for a compacted topic, and if the brokers deny or omit any part of the state."""
        if partition not in self._states:
            try:
                self._states[partition] = await self._read_state(partition, Deadline.after(TIMEOUT_S))
            except ClientError:
                self._sizes = {}
        return self._states.get(partition)

    async def _read_state(self, partition: TopicPartition, deadline: Deadline) -> LogState | None:
        if self._sizes is None:
            self._sizes = await self._read_sizes(deadline)
            self._high_watermarks = (await self._requester.ask(ListOffsets(LATEST_TIMESTAMP), self._sizes, deadline)).all()
        if partition not in self._sizes:
            return None
        end = self._high_watermarks[partition]
        # A limit of one byte returns one batch. The broker also authorizes this fetch.
        call = FetchBatches({partition: end - 1}, RememberedLeaders(), IsolationLevel.READ_UNCOMMITTED, partition_bytes_max=1)
        fetched = (await self._requester.ask(call, [partition], deadline)).single()
        leader_epoch = self._topic.partitions[partition.partition].leader_epoch
        return LogState(self._topic.topic_id, leader_epoch, end, self._sizes[partition], fetched.batches[:HEADER_SIZE])

    async def _read_sizes(self, deadline: Deadline) -> dict[TopicPartition, int]:
        """Return the sizes of the leaders' logs."""
        topic = self._topic
        if topic.topic_id == ZERO_UUID:
            return {}
        settings = (await self._requester.ask(DescribeTopicSettings([_POLICY]), [topic.name], deadline)).single()
        if _POLICY not in settings or settings[_POLICY].value != "delete":
            return {}
        leaders = {TopicPartition(topic.name, index): found.leader_id for index, found in topic.partitions.items() if found.leader_id >= 0}
        by_broker = (await self._requester.ask(DescribeReplicaSizes(leaders), set(leaders.values()), deadline)).all()
        sizes = {partition: by_broker[leader].get(partition, 0) for partition, leader in leaders.items()}
        return {partition: size for partition, size in sizes.items() if size > 0}
