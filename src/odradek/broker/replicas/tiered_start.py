"""Initializes a follower whose leader has moved the start of its log to remote storage (`TierStateMachine`, KIP-405, KIP-1023).

The leader responds with OFFSET_MOVED_TO_TIERED_STORAGE. The follower does not replicate tiered records. It requests the leader's local log
start offset, restores the leader epochs and producer state from the preceding remote segment, and fetches from that offset. With
`follower.fetch.last.tiered.offset.enable`, an empty replica starts after the last tiered offset instead, and so copies less.

The log is not changed until all of this state has been retrieved. A failure is retried with the follower's next fetch.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor
from typing import NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.identifiers import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.partition import Partition
from odradek.protocol.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopic,
)
from odradek.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.storage.files.checkpoint_file import EpochStart, parse_epoch_checkpoint
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.producers.snapshot import decode_snapshot
from odradek.storage.tiered.reading.remote_logs import RemoteLogs
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import IndexType, SegmentStore, StoreUnavailable

log = logging.getLogger(__name__)


class LeaderOffset(NamedTuple):
    """An offset of the leader's log, and the leader epoch in which its record was written."""

    offset: int
    leader_epoch: int


class StateAtEnd(NamedTuple):
    """The log's leader epochs and producer state at the end of a remote segment."""

    leader_epochs: list[EpochStart]
    producers: list[ProducerEntry]


class LeaderRefused(OdradekError):
    """The leader returned an error. The follower's next fetch handles the cause."""


@final
class TieredStart:
    """Initializes the replicas of node `node_id` that cannot start at the first record."""

    __slots__ = ("_begins_at_last_tiered", "_brokers", "_logs", "_node_id", "_pool", "_store", "_timeout_s", "_under_way")

    def __init__(
        self,
        node_id: int,
        brokers: BrokerPeers,
        logs: RemoteLogs,
        store: SegmentStore,
        pool: Executor,
        *,
        timeout_s: float,
        begins_at_last_tiered: Callable[[], bool],
    ) -> None:
        """`pool` runs the blocking store reads. `begins_at_last_tiered` is `follower.fetch.last.tiered.offset.enable`."""
        self._node_id = node_id
        self._brokers = brokers
        self._logs = logs
        self._store = store
        self._pool = pool
        self._timeout_s = timeout_s
        self._begins_at_last_tiered = begins_at_last_tiered
        self._under_way: set[Partition] = set()

    def is_under_way(self, partition: Partition) -> bool:
        """Whether the partition is being initialized."""
        return partition in self._under_way

    async def begin(self, partition: Partition, leader_log_start_offset: int) -> bool:
        """Restart the log of `partition` after the tiered records. Returns False if that must be retried."""
        self._under_way.add(partition)
        leader_epoch = partition.leader_epoch
        try:
            first = await self._first_offset(partition)
            segment = await self._segment_before(partition, first)
            state = await asyncio.get_running_loop().run_in_executor(self._pool, _state_at_end, self._store, segment)
        except (OSError, OdradekError) as error:
            log.warning(
                "replica cannot start after the remote part of its log yet",
                extra={"partition": str(partition.topic_partition), "reason": str(error)},
            )
            return False
        finally:
            self._under_way.discard(partition)
        if partition.is_stopped or partition.is_leader or partition.leader_epoch != leader_epoch or partition.log.is_offline:
            # The leader's responses were valid only for that leader epoch.
            return False
        begins = segment.end_offset + 1
        partition.log.begin_behind_remote(begins, leader_log_start_offset, state.leader_epochs, state.producers)
        log.info(
            "replica starts after the remote part of its log",
            extra={
                "partition": str(partition.topic_partition),
                "log_start_offset": leader_log_start_offset,
                "local_log_start_offset": begins,
            },
        )
        return True

    async def _first_offset(self, partition: Partition) -> LeaderOffset:
        """Return the offset at which to start replicating."""
        if self._begins_at_last_tiered() and partition.log.log_end_offset == 0:
            pending = await self._list_offset(partition, EARLIEST_PENDING_UPLOAD_TIMESTAMP)
            if pending.offset >= 0:
                return pending
        return await self._list_offset(partition, EARLIEST_LOCAL_TIMESTAMP)

    async def _segment_before(self, partition: Partition, first: LeaderOffset) -> RemoteSegment:
        """Return the remote segment that precedes `first` in the leader's epoch history."""
        epoch, offset = first.leader_epoch, first.offset - 1
        if epoch > 0:
            earlier_epoch, end_offset = await self._end_of_epoch(partition, epoch - 1)
            epoch = earlier_epoch if end_offset > offset else epoch
        remote_log = self._logs.remote_log(partition.topic_id, partition.index)
        if remote_log is None:
            raise StoreUnavailable("this node has not loaded the remote log metadata yet")
        segment = remote_log.segment_at(epoch, offset)
        if segment is None:
            raise StoreUnavailable(f"no segment with offset {offset} of leader epoch {epoch} is known in the remote store")
        return segment

    async def _list_offset(self, partition: Partition, name: int) -> LeaderOffset:
        question = ListOffsetsPartition(partition_index=partition.index, current_leader_epoch=partition.leader_epoch, timestamp=name)
        topics = [ListOffsetsTopic(name=partition.topic, partitions=[question])]
        response = await self._brokers.request(
            partition.leader_id,
            ListOffsetsRequest,
            lambda _: ListOffsetsRequest(replica_id=self._node_id, topics=topics),
            ListOffsetsResponse,
            self._timeout_s,
        )
        found = response.topics[0].partitions[0]
        _check(found.error_code)
        return LeaderOffset(found.offset, found.leader_epoch)

    async def _end_of_epoch(self, partition: Partition, leader_epoch: int) -> tuple[int, int]:
        """Return the leader's largest epoch not above `leader_epoch`, and its end offset."""
        question = OffsetForLeaderPartition(partition.index, partition.leader_epoch, leader_epoch)
        topics = [OffsetForLeaderTopic(topic=partition.topic, partitions=[question])]
        response = await self._brokers.request(
            partition.leader_id,
            OffsetForLeaderEpochRequest,
            lambda _: OffsetForLeaderEpochRequest(replica_id=self._node_id, topics=topics),
            OffsetForLeaderEpochResponse,
            self._timeout_s,
        )
        found = response.topics[0].partitions[0]
        _check(found.error_code)
        return found.leader_epoch, found.end_offset


def _check(error_code: int) -> None:
    if error_code != ErrorCode.NONE:
        raise LeaderRefused(f"its leader responded with error code {error_code}")


def _state_at_end(store: SegmentStore, segment: RemoteSegment) -> StateAtEnd:
    """Read the leader epoch checkpoint and producer snapshot of `segment`. Blocks on the store.

    Raises:
        StoreError: the read failed.
        CorruptCheckpoint or CorruptSnapshot: the data is corrupt.
    """
    epochs = parse_epoch_checkpoint(store.read_index(segment, IndexType.LEADER_EPOCH), str(segment))
    return StateAtEnd(epochs, decode_snapshot(store.read_index(segment, IndexType.PRODUCER_SNAPSHOT)))
