"""Validates the parts of a StreamsGroupHeartbeat request that do not depend on the group. The messages are Apache Kafka's."""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.coordinator.group.streams.member import JOIN_EPOCH, NO_TIMEOUT, STATIC_LEAVE_EPOCH
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, Subtopology, Topology

# Deriving the partition counts of a chain of subtopologies takes quadratic time in the worst case.
SUBTOPOLOGIES_MAX: Final = 1_000


def check_request(request: StreamsGroupHeartbeatRequest) -> None:
    """Reject a malformed request, or one that uses a part of KIP-1071 that Apache Kafka does not support.

    Raises:
        RequestRefused: INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY.
    """
    _check_features(request)
    epoch = request.member_epoch
    _require(bool(request.member_id.strip()), "MemberId can't be empty.")
    _require(bool(request.group_id.strip()), "GroupId can't be empty.")
    _require(request.instance_id is None or bool(request.instance_id.strip()), "InstanceId can't be empty.")
    _require(request.rack_id is None or bool(request.rack_id.strip()), "RackId can't be empty.")
    tasks_by_role = {"Active": request.active_tasks, "Standby": request.standby_tasks, "Warmup": request.warmup_tasks}
    if epoch == JOIN_EPOCH:
        _require(request.rebalance_timeout_ms != NO_TIMEOUT, "RebalanceTimeoutMs must be provided in first request.")
        for role, tasks in tasks_by_role.items():
            _require(tasks == [], f"{role}Tasks must be empty when (re-)joining.")
        if request.topology is None:
            raise RequestRefused(ErrorCode.INVALID_REQUEST, "Topology must be non-null when (re-)joining.")
        _check_topology(request.topology)
    _require(epoch != STATIC_LEAVE_EPOCH or request.instance_id is not None, "InstanceId can't be null.")
    _require(epoch >= STATIC_LEAVE_EPOCH, f"MemberEpoch is {epoch}, but must be greater than or equal to -2.")
    _require(len({tasks is None for tasks in tasks_by_role.values()}) == 1, "If one task-type is non-null, all must be non-null.")
    _require(epoch == JOIN_EPOCH or request.topology is None, "Topology can only be provided when (re-)joining.")


def _check_features(request: StreamsGroupHeartbeatRequest) -> None:
    if request.topology is not None:
        has_regex = any(one.source_topic_regex for one in request.topology.subtopologies)
        _require(not has_regex, "Regular expressions for source topics are not supported yet.")


def _check_topology(topology: Topology) -> None:
    """Apache Kafka checks only the changelog partitions here, and fails with UNKNOWN_SERVER_ERROR on the other faults."""
    ids = [one.subtopology_id for one in topology.subtopologies]
    _require_valid(topology.epoch >= 0, f"The topology epoch is {topology.epoch}, but must not be negative.")
    _require_valid(
        len(ids) <= SUBTOPOLOGIES_MAX, f"The topology has {len(ids)} subtopologies, but at most {SUBTOPOLOGIES_MAX} are allowed."
    )
    _require_valid(len(set(ids)) == len(ids), "Subtopology ids must be unique.")
    for one in topology.subtopologies:
        _check_subtopology(one)


def _check_subtopology(subtopology: Subtopology) -> None:
    for topic in subtopology.state_changelog_topics:
        _require_valid(
            topic.partitions == 0,
            f"Changelog topic {topic.name} must have an undefined partition count, but it is set to {topic.partitions}.",
        )
    for topic in subtopology.repartition_source_topics:
        _require_valid(topic.partitions >= 0, f"Repartition topic {topic.name} has a negative partition count.")
    for group in subtopology.copartition_groups:
        _require_valid(
            all(0 <= index < len(subtopology.source_topics) for index in group.source_topics)
            and all(0 <= index < len(subtopology.repartition_source_topics) for index in group.repartition_source_topics),
            f"A copartition group of subtopology {subtopology.subtopology_id} refers to a topic that the subtopology does not have.",
        )


def _require(is_met: bool, message: str) -> None:
    if not is_met:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, message)


def _require_valid(is_met: bool, message: str) -> None:
    if not is_met:
        raise RequestRefused(ErrorCode.STREAMS_INVALID_TOPOLOGY, message)
