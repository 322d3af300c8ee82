"""CreateTopics: validates new topics and builds their records (`ReplicationControlManager#createTopics`).

A client sees only the first error, so the checks run in Kafka's order: duplicates in the request, the reserved name, the total partition
count, the name, a collision, an existing topic, null configs, the configs themselves, and the assignment or placement. An invalid topic
does not prevent the others from being created. The records of a request form one atomic batch: each topic, then its configs and its
partitions.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import METADATA_TOPIC_NAME, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.config.resource_type import ResourceType
from odradek.controller.config_rules import ConfigRules
from odradek.controller.placement import (
    PlacementRefused,
    directory_for_new_replica,
    has_uncordoned_directory,
    place_replicas,
    usable_brokers,
)
from odradek.controller.refusal import RECORDS_PER_REQUEST_MAX, Refusal, too_many_records
from odradek.controller.topic_defaults import TopicDefaults
from odradek.controller.topic_names import TopicNameCollisions, topic_name_complaint
from odradek.metadata.feature_levels import CORDONED_ASSIGNMENTS_SINCE
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import ConfigRecord, TopicRecord
from odradek.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)

# More would not fit into one atomic batch of the metadata log.
PARTITIONS_PER_REQUEST_MAX = 10_000
USE_DEFAULT = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateTopics:
    """The context for deciding one CreateTopics request."""

    image: MetadataImage
    defaults: TopicDefaults
    configs: ConfigRules
    collisions: TopicNameCollisions
    new_topic_id: Callable[[], Uuid]
    rng: random.Random
    _effective_by_overrides: dict[frozenset[tuple[str, str]], list[CreatableTopicConfigs] | Refusal] = field(default_factory=dict)

    def decide(self, request: CreateTopicsRequest) -> Decision[MetadataRecord, CreateTopicsResponse]:
        """Return the records of all valid topics, and a result for every topic in the request.

        Raises:
            RequestRefused: POLICY_VIOLATION, the request has too many partitions or would write too many records.
        """
        count_by_name = Counter(topic.name for topic in request.topics)
        candidates = [topic for topic in request.topics if count_by_name[topic.name] == 1 and topic.name != METADATA_TOPIC_NAME]
        if sum(self._partition_count(topic) for topic in candidates) > PARTITIONS_PER_REQUEST_MAX:
            raise RequestRefused(ErrorCode.POLICY_VIOLATION, "Excessively large number of partitions per request.")
        records: list[MetadataRecord] = []
        results: list[CreatableTopicResult] = []
        for topic in candidates:
            outcome = self._create(topic)
            if isinstance(outcome, Refusal):
                results.append(_refused(topic.name, outcome))
            else:
                records.extend(outcome.records)
                results.append(outcome.result)
            if len(records) > RECORDS_PER_REQUEST_MAX:
                raise too_many_records()
        results.extend(_refusals_of_names(count_by_name))
        return Decision(records=[] if request.validate_only else records, response=CreateTopicsResponse(topics=results))

    def _partition_count(self, topic: CreatableTopic) -> int:
        if topic.assignments:
            return len(topic.assignments)
        return self.defaults.partition_count if topic.num_partitions == USE_DEFAULT else max(topic.num_partitions, 0)

    def _create(self, topic: CreatableTopic) -> _NewTopic | Refusal:
        refusal = self._name_refusal(topic.name)
        if refusal is not None:
            return refusal
        overrides = {config.name: config.value for config in topic.configs if config.value is not None}
        null_configs = [config.name for config in topic.configs if config.value is None]
        if null_configs:
            return Refusal(ErrorCode.INVALID_CONFIG, f"Null value not supported for topic configs: {','.join(null_configs)}")
        effective = self._effective(topic.name, overrides)
        if isinstance(effective, Refusal):
            return effective
        partitions = self._assigned(topic) if topic.assignments else self._placed(topic)
        if isinstance(partitions, Refusal):
            return partitions
        return self._new_topic(topic.name, overrides, partitions, effective)

    def _effective(self, name: str, overrides: Mapping[str, str]) -> list[CreatableTopicConfigs] | Refusal:
        """Return the effective configs of a new topic, or the validation error."""
        key = frozenset(overrides.items())
        effective = self._effective_by_overrides.get(key)
        if effective is None:
            refusal = self.configs.complaint(self.image, name, overrides)
            effective = self.configs.effective(self.image, overrides) if refusal is None else refusal
            # The topics of a large request usually all have the same configs.
            self._effective_by_overrides[key] = effective
        return effective

    def _name_refusal(self, name: str) -> Refusal | None:
        # A topic collides with itself, so check for existence first, as Kafka does.
        if name in self.image.topics.by_name:
            return Refusal(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.")
        complaint = topic_name_complaint(name)
        colliding = self.collisions.colliding_with(name)
        if colliding is not None:
            complaint = f"Topic '{name}' collides with existing topic: {colliding}"
        return None if complaint is None else Refusal(ErrorCode.INVALID_TOPIC_EXCEPTION, complaint)

    def _placed(self, topic: CreatableTopic) -> list[PartitionRegistration] | Refusal:
        if topic.replication_factor < USE_DEFAULT or topic.replication_factor == 0:
            return Refusal(
                ErrorCode.INVALID_REPLICATION_FACTOR, "Replication factor must be larger than 0, or -1 to use the default value."
            )
        if topic.num_partitions < USE_DEFAULT or topic.num_partitions == 0:
            return Refusal(ErrorCode.INVALID_PARTITIONS, "Number of partitions was set to an invalid non-positive value.")
        factor = topic.replication_factor
        if factor == USE_DEFAULT:
            factor = self.defaults.default_replication_factor(self.image)
        return place_partitions(self.image, self._partition_count(topic), factor, self.rng)

    def _assigned(self, topic: CreatableTopic) -> list[PartitionRegistration] | Refusal:
        if topic.replication_factor != USE_DEFAULT:
            return Refusal(
                ErrorCode.INVALID_REQUEST, "A manual partition assignment was specified, but replication factor was not set to -1."
            )
        if topic.num_partitions != USE_DEFAULT:
            return Refusal(ErrorCode.INVALID_REQUEST, "A manual partition assignment was specified, but numPartitions was not set to -1.")
        registration_by_index: dict[int, PartitionRegistration] = {}
        factor: int | None = None
        for assignment in topic.assignments:
            registration = self._assigned_partition(assignment, registration_by_index, factor)
            if isinstance(registration, Refusal):
                return registration
            registration_by_index[assignment.partition_index] = registration
            factor = len(assignment.broker_ids)
        if sorted(registration_by_index) != list(range(len(registration_by_index))):
            return Refusal(ErrorCode.INVALID_REPLICA_ASSIGNMENT, "partitions should be a consecutive 0-based integer sequence")
        return [registration_by_index[index] for index in range(len(registration_by_index))]

    def _assigned_partition(
        self, assignment: CreatableReplicaAssignment, earlier: Mapping[int, PartitionRegistration], factor: int | None
    ) -> PartitionRegistration | Refusal:
        if assignment.partition_index in earlier:
            return Refusal(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Found multiple manual partition assignments for partition {assignment.partition_index}",
            )
        return assigned_partition(self.image, assignment.partition_index, assignment.broker_ids, factor)

    def _new_topic(
        self,
        name: str,
        overrides: Mapping[str, str],
        partitions: Sequence[PartitionRegistration],
        effective: list[CreatableTopicConfigs],
    ) -> _NewTopic:
        topic_id = self.new_topic_id()
        configs = [
            ConfigRecord(resource_type=ResourceType.TOPIC, resource_name=name, name=key, value=value) for key, value in overrides.items()
        ]
        result = CreatableTopicResult(
            name=name,
            topic_id=topic_id,
            error_message=None,
            num_partitions=len(partitions),
            replication_factor=len(partitions[0].replicas),
            configs=effective,
        )
        partition_records = [registration.to_record(topic_id, index) for index, registration in enumerate(partitions)]
        return _NewTopic([TopicRecord(name=name, topic_id=topic_id), *configs, *partition_records], result)


@dataclass(frozen=True, slots=True)
class _NewTopic:
    records: list[MetadataRecord]
    result: CreatableTopicResult


def place_partitions(
    image: MetadataImage, partition_count: int, replication_factor: int, rng: random.Random
) -> list[PartitionRegistration] | Refusal:
    """Create partitions on brokers that the controller chooses."""
    brokers = usable_brokers(image)
    try:
        placed = place_replicas(partition_count, replication_factor, brokers, rng)
    except PlacementRefused as refused:
        return Refusal(ErrorCode.INVALID_REPLICATION_FACTOR, f"Unable to replicate the partition {replication_factor} time(s): {refused}")
    return [new_partition(image, replicas, _active(image, replicas)) for replicas in placed]


def assigned_partition(
    image: MetadataImage, partition_index: int, broker_ids: Sequence[int], replication_factor: int | None
) -> PartitionRegistration | Refusal:
    """Create a partition with a manual assignment. `replication_factor` is that of the other partitions, or None for the first."""
    complaint = assignment_complaint(image, broker_ids, replication_factor)
    if complaint is None and not _active(image, broker_ids):
        complaint = (
            f"All brokers specified in the manual partition assignment for partition {partition_index} "
            "are fenced or in controlled shutdown."
        )
    if complaint is not None:
        return Refusal(ErrorCode.INVALID_REPLICA_ASSIGNMENT, complaint)
    return new_partition(image, tuple(broker_ids), _active(image, broker_ids))


def new_partition(image: MetadataImage, replicas: tuple[int, ...], isr: tuple[int, ...]) -> PartitionRegistration:
    """Return the initial state of a partition, led by its first ISR member."""
    assert isr, "a partition needs a live replica"
    return PartitionRegistration(
        replicas=replicas,
        directories=tuple(directory_for_new_replica(image.cluster, broker_id) for broker_id in replicas),
        isr=isr,
        leader=isr[0],
        leader_epoch=0,
        partition_epoch=0,
    )


def _active(image: MetadataImage, broker_ids: Sequence[int]) -> tuple[int, ...]:
    brokers = image.cluster.brokers
    return tuple(broker_id for broker_id in broker_ids if broker_id in brokers and brokers[broker_id].is_active)


def assignment_complaint(
    image: MetadataImage, broker_ids: Sequence[int], replication_factor: int | None, current_ids: Sequence[int] = ()
) -> str | None:
    """Validate a manual replica assignment. Returns the error message, or None.

    A cordoned broker gets no new replica (KAFKA-20832). Kafka also rejects one of `current_ids`, which already has the partition, and so
    cannot move any other replica of it.
    """
    applies_cordons = image.features.metadata_version_or_minimum >= CORDONED_ASSIGNMENTS_SINCE
    if not broker_ids:
        return "The manual partition assignment includes an empty replica list."
    previous: int | None = None
    for broker_id in sorted(broker_ids):
        if broker_id not in image.cluster.brokers:
            return f"The manual partition assignment includes broker {broker_id}, but no such broker is registered."
        if applies_cordons and broker_id not in current_ids and not has_uncordoned_directory(image, image.cluster.brokers[broker_id]):
            return f"The manual partition assignment includes broker {broker_id}, but all its log directories are cordoned."
        if broker_id == previous:
            return f"The manual partition assignment includes the broker {broker_id} more than once."
        previous = broker_id
    if replication_factor is not None and len(broker_ids) != replication_factor:
        return (
            f"The manual partition assignment includes a partition with {len(broker_ids)} replica(s), but this is not consistent "
            f"with previous partitions, which have {replication_factor} replica(s)."
        )
    return None


def _refused(name: str, refusal: Refusal) -> CreatableTopicResult:
    return CreatableTopicResult(name=name, error_code=refusal.code, error_message=refusal.message)


def _refusals_of_names(count_by_name: Mapping[str, int]) -> list[CreatableTopicResult]:
    refused: list[CreatableTopicResult] = []
    for name, count in count_by_name.items():
        if count > 1:
            refused.append(_refused(name, Refusal(ErrorCode.INVALID_REQUEST, "Duplicate topic name.")))
        elif name == METADATA_TOPIC_NAME:
            message = f"Creation of internal topic {METADATA_TOPIC_NAME} is prohibited."
            refused.append(_refused(name, Refusal(ErrorCode.INVALID_REQUEST, message)))
    return refused
