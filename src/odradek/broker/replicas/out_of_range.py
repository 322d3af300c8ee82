"""Resets a follower's log when its fetch offset is outside the leader's log (`AbstractFetcherThread#fetchOffsetAndTruncate`).

Leader epochs resolve most divergence in the fetch response itself. They cannot when the follower has fallen behind the leader's log start
offset, or when the follower's log has no epochs, as after retention has emptied it.
"""

from __future__ import annotations

import logging

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation, StorageFailure
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.partition import Partition
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic

log = logging.getLogger(__name__)


async def reset_to_leader(partition: Partition, leader: int, brokers: BrokerPeers, timeout_s: float) -> bool:
    """Truncate the log so that it ends within the log of `leader`. Return whether the log has changed."""
    before = _state_of(partition)
    if partition.leader_id != leader or partition.log.is_truncating:
        return False
    leader_end = await _leader_offset(partition, leader, brokers, LATEST_TIMESTAMP, timeout_s)
    leader_start = None if leader_end is None else await _leader_offset(partition, leader, brokers, EARLIEST_TIMESTAMP, timeout_s)
    # While the requests were in flight, this replica may have become the leader, followed another one, been deleted or appended records.
    if leader_end is None or leader_start is None or _state_of(partition) != before:
        return False
    own = partition.log
    extra = {"partition": str(partition.topic_partition), "ended": own.log_end_offset}
    try:
        # Kafka restarts a log that starts past the leader's end at that end, and so skips records that the leader has acknowledged.
        if own.log_end_offset < leader_start or leader_end < own.log_start_offset or partition.starts_after(leader_start):
            log.warning("log was reset to the leader's log start offset", extra={**extra, "begins": leader_start})
            own.truncate_fully_and_start_at(leader_start, is_waiting=False)
        elif leader_end < own.log_end_offset:
            log.warning("log truncated to the leader's log end offset", extra={**extra, "ends": leader_end})
            own.truncate_to(leader_end, is_waiting=False)
        else:
            return False
    except StorageFailure as error:
        log.error("replication of a partition failed", extra={"partition": str(partition.topic_partition), "reason": str(error)})
        return False
    return True


def _state_of(partition: Partition) -> tuple[int, int, bool, int]:
    return partition.leader_id, partition.leader_epoch, partition.log.is_offline, partition.log.log_end_offset


async def _leader_offset(partition: Partition, leader: int, brokers: BrokerPeers, timestamp: int, timeout_s: float) -> int | None:
    """Return the leader's offset for `timestamp`, or None if the request fails."""
    query = ListOffsetsPartition(partition_index=partition.index, current_leader_epoch=partition.leader_epoch, timestamp=timestamp)
    request = ListOffsetsRequest(replica_id=partition.node_id, topics=[ListOffsetsTopic(name=partition.topic, partitions=[query])])
    try:
        response = await brokers.request(leader, ListOffsetsRequest, lambda _: request, ListOffsetsResponse, timeout_s)
    except OSError, ProtocolViolation:
        return None
    offsets = [result.offset for topic in response.topics for result in topic.partitions if result.error_code == ErrorCode.NONE]
    return offsets[0] if offsets else None
