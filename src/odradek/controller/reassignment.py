"""Starts, cancels and lists reassignments, which move replicas to other brokers or change the replication factor (KIP-455, KIP-860).

During a reassignment, a partition has both its old and its new replicas, and lists those being added and removed. `PartitionChange`
completes the reassignment once the target replicas are in the ISR. Cancelling it requires one of the original replicas to be in the ISR
(`ReplicationControlManager#alterPartitionReassignments`).
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.controller.leadership import Leadership
from odradek.controller.partition_change import Election
from odradek.controller.refusal import RECORDS_PER_REQUEST_MAX, Refusal, too_many_records
from odradek.controller.topic_creation import assignment_complaint
from odradek.controller.topic_names import abbreviated
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import PartitionChangeRecord
from odradek.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartition,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)
from odradek.protocol.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)


def decide_alter_partition_reassignments(
    image: MetadataImage, leadership: Leadership, request: AlterPartitionReassignmentsRequest
) -> Decision[MetadataRecord, AlterPartitionReassignmentsResponse]:
    """Return a record for every valid reassignment, and a result for each partition.

    Raises:
        RequestRefused: POLICY_VIOLATION, the request would write too many records.
    """
    records: list[MetadataRecord] = []
    response = AlterPartitionReassignmentsResponse(
        error_message=None, allow_replication_factor_change=request.allow_replication_factor_change
    )
    for topic in request.topics:
        result = ReassignableTopicResponse(name=topic.name)
        response.responses.append(result)
        for asked in topic.partitions:
            outcome = _decide(image, leadership, topic.name, asked, may_change_count=request.allow_replication_factor_change)
            code, message = (outcome.code, outcome.message) if isinstance(outcome, Refusal) else (ErrorCode.NONE, None)
            result.partitions.append(
                ReassignablePartitionResponse(partition_index=asked.partition_index, error_code=code, error_message=message)
            )
            if isinstance(outcome, PartitionChangeRecord):
                records.append(outcome)
    if len(records) > RECORDS_PER_REQUEST_MAX:
        raise too_many_records()
    return Decision(records=records, response=response)


def list_partition_reassignments(image: MetadataImage, request: ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse:
    """List the reassignments of the requested partitions, or of all. Unknown partitions are skipped."""
    topics = image.topics.by_name
    if request.topics is None:
        found = [_ongoing(topic, topic.partitions) for topic in topics.values()]
    else:
        found = [_ongoing(topics[topic.name], topic.partition_indexes) for topic in request.topics if topic.name in topics]
    return ListPartitionReassignmentsResponse(error_message=None, topics=[topic for topic in found if topic.partitions])


def _ongoing(topic: TopicImage, indexes: Iterable[int]) -> OngoingTopicReassignment:
    partitions = [
        OngoingPartitionReassignment(
            partition_index=index,
            replicas=list(registration.replicas),
            adding_replicas=list(registration.adding_replicas),
            removing_replicas=list(registration.removing_replicas),
        )
        for index in indexes
        if (registration := topic.partitions.get(index)) is not None and registration.is_reassigning
    ]
    return OngoingTopicReassignment(name=topic.name, partitions=partitions)


def redirect(
    image: MetadataImage, leadership: Leadership, partition: TopicPartition, wanted: tuple[int, ...]
) -> PartitionChangeRecord | Refusal | None:
    """Give an ongoing reassignment other targets, as if it had been started with them. Only self-balancing does this.

    AlterPartitionReassignments cannot: a replacement that adds no new broker keeps waiting for the old targets, and one that does counts
    them as original replicas from then on. Cancelling first would delete what the remaining targets have copied.
    """
    topic = image.topics.by_name[partition.topic]
    state = topic.partitions[partition.partition]
    complaint = assignment_complaint(image, wanted, None, state.replicas)
    if complaint is not None:
        return Refusal(ErrorCode.INVALID_REPLICA_ASSIGNMENT, complaint)
    original = set(state.replicas) - set(state.adding_replicas)
    change = leadership.change_of(topic, partition.partition)
    change.target_adding = tuple(sorted(set(wanted) - original))
    change.target_removing = tuple(sorted(original.union(state.isr) - set(wanted)))
    change.target_replicas = wanted + change.target_removing
    return change.build()


def _decide(
    image: MetadataImage, leadership: Leadership, name: str, asked: ReassignablePartition, *, may_change_count: bool
) -> PartitionChangeRecord | Refusal | None:
    """Returns None if the partition already has the requested assignment."""
    topic = image.topics.by_name.get(name)
    if topic is None:
        return Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find a topic named {abbreviated(name)}.")
    index = asked.partition_index
    registration = topic.partitions.get(index)
    if registration is None:
        return Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find partition {name}:{index}.")
    if asked.replicas is None:
        return _take_back(leadership, topic, index, registration)
    wanted = tuple(asked.replicas)
    complaint = assignment_complaint(image, wanted, None, registration.replicas)
    if complaint is not None:
        return Refusal(ErrorCode.INVALID_REPLICA_ASSIGNMENT, complaint)
    count = len({*registration.replicas, *registration.adding_replicas} - set(registration.removing_replicas))
    if not may_change_count and len(wanted) != count:
        return Refusal(ErrorCode.INVALID_REPLICATION_FACTOR, f"The replication factor is changed from {count} to {len(wanted)}")
    return _move(leadership, topic, index, registration, wanted)


def _move(
    leadership: Leadership, topic: TopicImage, index: int, registration: PartitionRegistration, wanted: tuple[int, ...]
) -> PartitionChangeRecord | None:
    removing = tuple(sorted(set(registration.replicas) - set(wanted)))
    adding = tuple(sorted(set(wanted) - set(registration.replicas)))
    change = leadership.change_of(topic, index)
    change.target_replicas = wanted + removing
    # When a reassignment replaces another, the work that both have in common continues.
    change.target_removing = removing or change.target_removing
    change.target_adding = adding or change.target_adding
    return change.build()


def _take_back(
    leadership: Leadership, topic: TopicImage, index: int, registration: PartitionRegistration
) -> PartitionChangeRecord | Refusal | None:
    if not registration.is_reassigning:
        return Refusal(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, "No partition reassignment is in progress.")
    replicas = tuple(replica for replica in registration.replicas if replica not in registration.adding_replicas)
    in_sync = tuple(replica for replica in registration.isr if replica not in registration.adding_replicas)
    if not replicas:
        message = "Invalid replica assignment: addingReplicas contains all replicas."
        return Refusal(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)
    election = leadership.election_of(topic)
    if not in_sync and election is not Election.UNCLEAN:
        return Refusal(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"Unable to revert partition assignment for {topic.name}:{index} because it would require an unclean leader election.",
        )
    change = leadership.change_of(topic, index, election)
    change.target_isr = in_sync or replicas[:1]
    change.target_replicas = replicas
    change.target_removing = change.target_adding = ()
    return change.build()
