"""AlterReplicaLogDirs (key 34): starts moving replicas between this broker's log directories (KIP-113).

A replica that the broker does not host yet will be created in the requested directory. Its result is REPLICA_NOT_AVAILABLE, which
`kafka-reassign-partitions` expects. A cordoned directory is rejected as a destination (KIP-1066).

Version 2: flexible (KIP-482).
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.config.broker.precedence import log_directories
from odradek.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
)

# More than a node can host. Replicas beyond this limit get the default placement.
CHOSEN_DIRECTORIES_MAX: Final = 100_000

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


def handle(node: Node, request: AlterReplicaLogDirsRequest, context: RequestContext) -> AlterReplicaLogDirsResponse:
    """Return a result for each partition. If a partition is listed under several directories, the last one wins."""
    result_by_topic: dict[str, dict[int, ErrorCode]] = {}
    for asked in request.dirs:
        for topic in asked.topics:
            codes = result_by_topic.setdefault(topic.name, {})
            for index in topic.partitions:
                codes[index] = _begin(node, asked.path, topic.name, index)
    return AlterReplicaLogDirsResponse(
        results=[
            AlterReplicaLogDirTopicResult(
                topic_name=topic,
                partitions=[AlterReplicaLogDirPartitionResult(partition_index=index, error_code=code) for index, code in codes.items()],
            )
            for topic, codes in result_by_topic.items()
        ]
    )


def _begin(node: Node, path: str, topic: str, index: int) -> ErrorCode:
    if path not in [os.path.abspath(configured) for configured in log_directories(node.settings)]:
        return ErrorCode.LOG_DIR_NOT_FOUND
    directory = next((each for each in node.logs.directories if os.path.abspath(each.path) == path and each.is_online), None)
    if directory is None:
        return ErrorCode.KAFKA_STORAGE_ERROR
    if directory.path in node.logs.directories.cordoned_paths:
        return ErrorCode.INVALID_REPLICA_ASSIGNMENT
    partition = node.partitions.get(topic, index)
    if partition is None:
        code = node.partitions.why_absent(topic, index, node.image)
        if code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            return code
        chosen = node.partitions.chosen_directories
        if directory.directory_id is not None and len(chosen) < CHOSEN_DIRECTORIES_MAX:
            chosen[topic, index] = directory.directory_id
        return ErrorCode.REPLICA_NOT_AVAILABLE
    node.moves.begin(partition, directory)
    return ErrorCode.NONE
