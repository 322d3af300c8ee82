"""ElectLeaders: preferred or unclean leader elections that an operator requests (KIP-460)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.controller.leadership import Leadership, PlacedPartition
from odradek.controller.partition_change import Election
from odradek.controller.refusal import Refusal
from odradek.controller.topic_names import abbreviated
from odradek.controller.unclean_recovery import UncleanRecovery
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.topics import TopicImage
from odradek.protocol.internal_records.metadata import PartitionChangeRecord
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult

ELECTION_BY_CODE = {0: Election.PREFERRED, 1: Election.UNCLEAN}


def is_unclean(request: ElectLeadersRequest) -> bool:
    """Whether `request` asks for an unclean election."""
    return ELECTION_BY_CODE.get(request.election_type) is Election.UNCLEAN


def decide_elect_leaders(
    image: MetadataImage, leadership: Leadership, recovery: UncleanRecovery, request: ElectLeadersRequest
) -> Decision[MetadataRecord, ElectLeadersResponse]:
    """Return a record for every partition that gets a new leader. A request for all partitions omits those that need no election.

    Raises:
        RequestRefused: INVALID_REQUEST, the election type is unknown.
    """
    election = ELECTION_BY_CODE.get(request.election_type)
    if election is None:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Unknown election type {request.election_type}")
    records: list[MetadataRecord] = []
    response = ElectLeadersResponse()
    for name, indexes in requested_partitions(image.topics.by_id.values() if request.topic_partitions is None else (), request):
        result = ReplicaElectionResult(topic=name)
        response.replica_election_results.append(result)
        for index in indexes:
            outcome = _elect(image, leadership, recovery, name, index, election)
            if isinstance(outcome, PartitionChangeRecord):
                records.append(outcome)
                result.partition_result.append(PartitionResult(partition_id=index, error_message=None))
            else:
                result.partition_result.append(PartitionResult(partition_id=index, error_code=outcome.code, error_message=outcome.message))
    return Decision(records=records, response=response, is_atomic=False)


def requested_partitions(topics: Iterable[TopicImage], request: ElectLeadersRequest) -> list[tuple[str, Sequence[int]]]:
    """Return the topics and partition indexes to decide, from `topics` if the request lists none. Its election type must be valid."""
    if request.topic_partitions is not None:
        return [(topic.topic, topic.partitions) for topic in request.topic_partitions]
    election = ELECTION_BY_CODE[request.election_type]
    return [(topic.name, [index for index, state in topic.partitions.items() if not _is_content(state, election)]) for topic in topics]


def _is_content(registration: PartitionRegistration, election: Election) -> bool:
    return registration.has_preferred_leader if election is Election.PREFERRED else registration.has_leader


def _elect(
    image: MetadataImage, leadership: Leadership, recovery: UncleanRecovery, name: str, index: int, election: Election
) -> PartitionChangeRecord | Refusal:
    topic = image.topics.by_name.get(name)
    if topic is None:
        return Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"No such topic as {abbreviated(name)}")
    registration = topic.partitions.get(index)
    if registration is None:
        return Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"No such partition as {name}-{index}")
    if _is_content(registration, election):
        return Refusal(ErrorCode.ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.")
    leader = (
        recovery.best_available(image, leadership, PlacedPartition(topic, index, registration)) if election is Election.UNCLEAN else None
    )
    record = leadership.elected(topic, index, election) if leader is None else leadership.recovered(topic, index, leader)
    if record is not None:
        return record
    if election is Election.PREFERRED:
        return Refusal(ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, "The preferred leader was not available.")
    return Refusal(ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, "Eligible topic partition leaders are not available.")
