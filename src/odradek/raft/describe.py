"""DescribeQuorum: the leader's view of the voters and observers (KIP-595, KIP-836)."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import METADATA_TOPIC_NAME, ZERO_UUID
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
    Listener,
    Node,
    ReplicaState,
)
from odradek.raft.node import RaftNode
from odradek.raft.roles.leader import NEVER_MS, Leader, Progress

NAMES_NODES_SINCE = 2
NAMES_DIRECTORIES_SINCE = 2
NO_OFFSET = -1


def describe_quorum(
    node: RaftNode,
    request: DescribeQuorumRequest,
    api_version: int,
    now_ms: int,
    heard_at_ms: Mapping[int, int],
    *,
    wall_clock_ahead_ms: int,
) -> DescribeQuorumResponse:
    """Describe the quorum. Return an error for any other partition, or if this node is not the leader.

    `heard_at_ms` supplies the last fetch time of nodes that have not fetched from this leader, because they went silent before its
    election. The replica uses a monotonic clock; adding `wall_clock_ahead_ms` converts its times to the wall-clock times in the response.
    """
    asked = [(topic.topic_name, [partition.partition_index for partition in topic.partitions]) for topic in request.topics]
    if asked != [(METADATA_TOPIC_NAME, [0])]:
        return _refused(asked, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "This server does not host this topic-partition.")
    if not isinstance(node.role, Leader):
        return _refused(asked, ErrorCode.NOT_LEADER_OR_FOLLOWER, "This replica does not lead the quorum.")
    partition = DescribeQuorumResponsePartitionData(
        partition_index=0,
        leader_id=node.role.leader_id,
        leader_epoch=node.role.epoch,
        high_watermark=NO_OFFSET if node.role.high_watermark is None else node.role.high_watermark,
        current_voters=[
            _state(node, node.role, node.role.progress_of(voter.key), now_ms, heard_at_ms, wall_clock_ahead_ms, api_version)
            for voter in node.voters.by_node_id.values()
        ],
        observers=[
            _state(node, node.role, progress, now_ms, heard_at_ms, wall_clock_ahead_ms, api_version)
            for progress in node.role.observers(node.voters, now_ms)
        ],
    )
    topic = DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC_NAME, partitions=[partition])
    return DescribeQuorumResponse(topics=[topic], nodes=_nodes(node) if api_version >= NAMES_NODES_SINCE else [])


def _state(
    node: RaftNode,
    leader: Leader,
    progress: Progress,
    now_ms: int,
    heard_at_ms: Mapping[int, int],
    wall_clock_ahead_ms: int,
    api_version: int,
) -> ReplicaState:
    # The leader does not fetch from itself and is always caught up.
    is_leader = progress.key.node_id == leader.leader_id
    fetched_at_ms = progress.fetched_at_ms if progress.fetched_at_ms != NEVER_MS else heard_at_ms.get(progress.key.node_id, NEVER_MS)

    def time_of_day(moment_ms: int) -> int:
        if is_leader:
            return now_ms + wall_clock_ahead_ms
        return NEVER_MS if moment_ms == NEVER_MS else moment_ms + wall_clock_ahead_ms

    return ReplicaState(
        replica_id=progress.key.node_id,
        replica_directory_id=progress.key.directory_id if api_version >= NAMES_DIRECTORIES_SINCE else ZERO_UUID,
        log_end_offset=node.log_end_offset if is_leader else progress.end_offset,
        last_fetch_timestamp=time_of_day(fetched_at_ms),
        last_caught_up_timestamp=time_of_day(progress.caught_up_at_ms),
    )


def _nodes(node: RaftNode) -> list[Node]:
    return [
        Node(node_id=voter.key.node_id, listeners=[Listener(name=end.name, host=end.host, port=end.port) for end in voter.endpoints])
        for voter in node.voters.by_node_id.values()
    ]


def _refused(asked: list[tuple[str, list[int]]], code: ErrorCode, message: str) -> DescribeQuorumResponse:
    topics = [
        DescribeQuorumResponseTopicData(
            topic_name=name,
            partitions=[
                DescribeQuorumResponsePartitionData(partition_index=index, error_code=code, error_message=message) for index in indexes
            ],
        )
        for name, indexes in asked
    ]
    return DescribeQuorumResponse(topics=topics)
