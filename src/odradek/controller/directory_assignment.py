"""AssignReplicasToDirs: a broker with several log directories reports which one holds each replica (KIP-858).

For a broker with one directory, the controller assigns it. With several, the broker chooses when it creates the log and reports the choice.
The controller needs it to know which replicas a directory failure affects (`ReplicationControlManager#handleAssignReplicasToDirs`).
"""

from __future__ import annotations

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import LOST_DIRECTORY, Uuid
from odradek.controller.brokers import checked_broker
from odradek.controller.leadership import Leadership
from odradek.metadata.cluster import BrokerRegistration
from odradek.metadata.feature_levels import DIRECTORY_IDS_SINCE
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.messages.assign_replicas_to_dirs import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsResponse,
    AssignReplicasToDirsResponseDirectoryData,
    AssignReplicasToDirsResponsePartitionData,
    AssignReplicasToDirsResponseTopicData,
)


def decide_assign_replicas_to_dirs(
    image: MetadataImage, leadership: Leadership, request: AssignReplicasToDirsRequest
) -> Decision[MetadataRecord, AssignReplicasToDirsResponse]:
    """Return a record for every replica whose directory has changed, and a result for each partition.

    Raises:
        RequestRefused: the broker is not registered, its epoch is stale, or metadata.version does not support directory ids.
    """
    if image.features.metadata_version_or_minimum < DIRECTORY_IDS_SINCE:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, "Directory assignment is not supported yet.")
    broker = checked_broker(image, request.broker_id, request.broker_epoch)
    records: list[MetadataRecord] = []
    response = AssignReplicasToDirsResponse()
    for directory in request.directories:
        response.directories.append(_assign(image, leadership, broker, directory, records))
    return Decision(records=records, response=response)


def _assign(
    image: MetadataImage,
    leadership: Leadership,
    broker: BrokerRegistration,
    directory: AssignReplicasToDirsRequestDirectoryData,
    records: list[MetadataRecord],
) -> AssignReplicasToDirsResponseDirectoryData:
    result = AssignReplicasToDirsResponseDirectoryData(id=directory.id)
    is_offline = not broker.has_online_directory(directory.id)
    lost: set[tuple[Uuid, int]] = set()
    for topic in directory.topics:
        topic_result = AssignReplicasToDirsResponseTopicData(topic_id=topic.topic_id)
        for partition in topic.partitions:
            index = partition.partition_index
            code = _refusal(image, broker, topic.topic_id, index, directory.id)
            topic_result.partitions.append(AssignReplicasToDirsResponsePartitionData(partition_index=index, error_code=code))
            if code != ErrorCode.NONE:
                continue
            change = leadership.assigned(image.topics.by_id[topic.topic_id], index, broker.node_id, directory.id)
            if change is not None:
                records.append(change)
            if is_offline:
                lost.add((topic.topic_id, index))
        result.topics.append(topic_result)
    if lost:
        # The directory has failed meanwhile, so these replicas are offline.
        records.extend(leadership.on_replicas_lost(broker.node_id, lost))
    return result


def _refusal(image: MetadataImage, broker: BrokerRegistration, topic_id: Uuid, index: int, directory: Uuid) -> ErrorCode:
    topic = image.topics.by_id.get(topic_id)
    if topic is None:
        return ErrorCode.UNKNOWN_TOPIC_ID
    registration = topic.partitions.get(index)
    if registration is None:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    if broker.node_id not in registration.replicas:
        return ErrorCode.NOT_LEADER_OR_FOLLOWER
    if directory == LOST_DIRECTORY and _is_needed(broker, registration):
        return ErrorCode.NOT_ENOUGH_REPLICAS
    return ErrorCode.NONE


def _is_needed(broker: BrokerRegistration, registration: PartitionRegistration) -> bool:
    """Whether a replica in an online directory must not withdraw, because the others have left since its broker decided to."""
    is_online = registration.directory_of(broker.node_id) in broker.directories
    return is_online and (not registration.has_leader or registration.isr == (broker.node_id,))
