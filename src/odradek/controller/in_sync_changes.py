"""AlterPartition: a leader proposes a new ISR for its partitions (KIP-497, KIP-903).

Proposals are validated in the same order as in Apache Kafka (`ReplicationControlManager#validateAlterPartitionData`).
"""

from __future__ import annotations

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.controller.brokers import checked_broker
from odradek.controller.leadership import Leadership
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import LEADER_UNCHANGED, RECOVERED, RECOVERING, PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionResponse,
    AlterPartitionResponsePartitionData,
    AlterPartitionResponseTopicData,
)

UNKNOWN_BROKER_EPOCH = -1


def decide_alter_partition(
    image: MetadataImage, leadership: Leadership, request: AlterPartitionRequest
) -> Decision[MetadataRecord, AlterPartitionResponse]:
    """Return a record for every accepted proposal, and a result for each partition.

    Raises:
        RequestRefused: the broker is not registered, or its epoch is stale.
    """
    checked_broker(image, request.broker_id, request.broker_epoch)
    records: list[MetadataRecord] = []
    response = AlterPartitionResponse()
    for topic in request.topics:
        result = AlterPartitionResponseTopicData(topic_id=topic.topic_id)
        response.topics.append(result)
        for proposal in topic.partitions:
            result.partitions.append(_decide(image, leadership, request.broker_id, topic.topic_id, proposal, records))
    return Decision(records=records, response=response, is_atomic=False)


def _decide(
    image: MetadataImage,
    leadership: Leadership,
    broker_id: int,
    topic_id: Uuid,
    proposal: AlterPartitionRequestPartitionData,
    records: list[MetadataRecord],
) -> AlterPartitionResponsePartitionData:
    index = proposal.partition_index
    topic = image.topics.by_id.get(topic_id)
    if topic is None:
        return AlterPartitionResponsePartitionData(partition_index=index, error_code=ErrorCode.UNKNOWN_TOPIC_ID)
    registration = topic.partitions.get(index)
    if registration is None:
        return AlterPartitionResponsePartitionData(partition_index=index, error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    in_sync = {state.broker_id: state.broker_epoch for state in proposal.new_isr_with_epochs} or dict.fromkeys(
        proposal.new_isr, UNKNOWN_BROKER_EPOCH
    )
    listed = len(proposal.new_isr_with_epochs) or len(proposal.new_isr)
    code = _refusal(image, broker_id, registration, proposal, in_sync, listed)
    if code is not ErrorCode.NONE:
        return AlterPartitionResponsePartitionData(partition_index=index, error_code=code)
    record = leadership.resynced(topic, index, tuple(in_sync), proposal.leader_recovery_state)
    if record is not None:
        records.append(record)
        registration = registration.changed_by(record)
        if record.leader not in (LEADER_UNCHANGED, broker_id):
            # This change completed a reassignment that removes the leader, which must now wait for the new metadata.
            return AlterPartitionResponsePartitionData(partition_index=index, error_code=ErrorCode.NEW_LEADER_ELECTED)
    return AlterPartitionResponsePartitionData(
        partition_index=index,
        leader_id=registration.leader,
        leader_epoch=registration.leader_epoch,
        isr=list(registration.isr),
        leader_recovery_state=registration.leader_recovery_state,
        partition_epoch=registration.partition_epoch,
    )


def _refusal(
    image: MetadataImage,
    broker_id: int,
    registration: PartitionRegistration,
    proposal: AlterPartitionRequestPartitionData,
    in_sync: dict[int, int],
    listed: int,
) -> ErrorCode:
    if proposal.leader_epoch > registration.leader_epoch or proposal.partition_epoch > registration.partition_epoch:
        # The leader has newer metadata than this controller, so another controller is active.
        return ErrorCode.NOT_CONTROLLER
    if proposal.leader_epoch < registration.leader_epoch:
        return ErrorCode.FENCED_LEADER_EPOCH
    if registration.leader != broker_id:
        return ErrorCode.INVALID_REQUEST
    if proposal.partition_epoch < registration.partition_epoch:
        return ErrorCode.INVALID_UPDATE_VERSION
    is_set_of_replicas = bool(in_sync) and len(in_sync) == listed and set(in_sync) <= set(registration.replicas)
    if not is_set_of_replicas or broker_id not in in_sync:
        return ErrorCode.INVALID_REQUEST
    if proposal.leader_recovery_state == RECOVERING and (len(in_sync) > 1 or registration.leader_recovery_state == RECOVERED):
        return ErrorCode.INVALID_REQUEST
    is_everybody_able = all(image.cluster.can_be_in_sync(replica, epoch) for replica, epoch in in_sync.items())
    if not is_everybody_able:
        return ErrorCode.INELIGIBLE_REPLICA
    # The leader may have proposed a follower just before its disk failed. Kafka does not check this.
    joining = [replica for replica in in_sync if replica not in registration.isr]
    is_online = all(image.cluster.brokers[replica].has_online_directory(registration.directory_of(replica)) for replica in joining)
    return ErrorCode.NONE if is_online else ErrorCode.INELIGIBLE_REPLICA
