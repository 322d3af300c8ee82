"""One request or more for every API, about the same two topics, group and transaction: what clients with different rights ask for.

None of them changes anything that another one is told of, so that the order does not matter.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from odradek.base.identifiers import Uuid
from odradek.config.resource_type import AlterOperation, ResourceType
from odradek.protocol.message import Message
from odradek.protocol.messages import add_partitions_to_txn as joining
from odradek.protocol.messages import alter_client_quotas as quotas
from odradek.protocol.messages import alter_configs as settings
from odradek.protocol.messages import alter_partition_reassignments as moves
from odradek.protocol.messages import alter_replica_log_dirs as log_dirs
from odradek.protocol.messages import (
    create_acls,
    create_partitions,
    delete_acls,
    delete_records,
    delete_topics,
    describe_configs,
    fetch,
    list_offsets,
    offset_commit,
    offset_delete,
    offset_fetch,
    produce,
)
from odradek.protocol.messages import create_topics as topics
from odradek.protocol.messages import incremental_alter_configs as changes
from odradek.protocol.messages import metadata as cluster
from odradek.protocol.messages import offset_for_leader_epoch as epochs
from odradek.protocol.messages import txn_offset_commit as transactional
from odradek.protocol.messages import write_txn_markers as markers
from odradek.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from odradek.protocol.messages.api_versions import ApiVersionsRequest
from odradek.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.protocol.messages.describe_acls import DescribeAclsRequest
from odradek.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest
from odradek.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.protocol.messages.describe_log_dirs import DescribableLogDirTopic, DescribeLogDirsRequest
from odradek.protocol.messages.describe_producers import DescribeProducersRequest, TopicRequest
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
)
from odradek.protocol.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from odradek.protocol.messages.describe_topic_partitions import TopicRequest as PagedTopic
from odradek.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.protocol.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest, UserName
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.protocol.messages.end_txn import EndTxnRequest
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.protocol.messages.get_telemetry_subscriptions import GetTelemetrySubscriptionsRequest
from odradek.protocol.messages.heartbeat import HeartbeatRequest
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.protocol.messages.leave_group import LeaveGroupRequest, MemberIdentity
from odradek.protocol.messages.list_config_resources import ListConfigResourcesRequest
from odradek.protocol.messages.list_groups import ListGroupsRequest
from odradek.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from odradek.protocol.messages.list_transactions import ListTransactionsRequest
from odradek.protocol.messages.sync_group import SyncGroupRequest
from odradek.protocol.messages.unregister_broker import UnregisterBrokerRequest
from odradek.protocol.messages.unregister_controller import UnregisterControllerRequest
from odradek.protocol.messages.update_features import UpdateFeaturesRequest
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.security.acl import AclOperation, PatternType, Permission, ResourceKind

ORDERS: Final = "orders"
BILLS: Final = "bills"
ABSENT: Final = "absent"
NAMES: Final = (ORDERS, BILLS, ABSENT)
GROUP: Final = "readers"
TRANSACTION: Final = "copier"
NO_BROKER: Final = 77
NO_PRODUCER: Final = 123_456
TIMEOUT_MS: Final = 5_000


class Asked(NamedTuple):
    """A request, the version in which it is sent, and what makes it another than the one before of the same API."""

    request: Message
    version: int
    variant: str = ""


def requests(ids: dict[str, Uuid]) -> Iterator[Asked]:
    """All of them; `ids` has those of the topics that exist."""
    yield from _records(ids)
    yield from _topics(ids)
    yield from _groups()
    yield from _transactions()
    yield from _settings()
    yield from _cluster()


def _records(ids: dict[str, Uuid]) -> Iterator[Asked]:
    records = encode_batch([Record(0, 1_000, None, b"one", ())])

    def produced(name: str, by_id: bool) -> produce.TopicProduceData:
        data = [produce.PartitionProduceData(0, records)]
        return produce.TopicProduceData("", ids[name], data) if by_id else produce.TopicProduceData(name, partition_data=data)

    yield Asked(produce.ProduceRequest(None, 1, TIMEOUT_MS, [produced(name, False) for name in NAMES]), 9)
    yield Asked(produce.ProduceRequest(None, 1, TIMEOUT_MS, [produced(name, True) for name in ids]), 13, "by id")
    in_transaction = encode_batch(
        [Record(0, 1_000, None, b"one", ())], producer_id=NO_PRODUCER, producer_epoch=0, base_sequence=0, is_transactional=True
    )
    transactional_data = [produce.TopicProduceData(ORDERS, partition_data=[produce.PartitionProduceData(0, in_transaction)])]
    yield Asked(produce.ProduceRequest(TRANSACTION, -1, TIMEOUT_MS, transactional_data), 9, "in a transaction")
    partition = fetch.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1_000)
    by_name = [fetch.FetchTopic(topic=name, partitions=[partition]) for name in NAMES]
    by_id = [fetch.FetchTopic(topic_id=topic_id, partitions=[partition]) for topic_id in ids.values()]
    yield Asked(fetch.FetchRequest(topics=by_name), 12)
    yield Asked(fetch.FetchRequest(topics=by_id), 17, "by id")
    yield Asked(fetch.FetchRequest(topics=by_name, replica_id=NO_BROKER), 12, "as a follower")
    yield Asked(
        list_offsets.ListOffsetsRequest(
            replica_id=-1,
            topics=[list_offsets.ListOffsetsTopic(name, [list_offsets.ListOffsetsPartition(0, timestamp=-1)]) for name in NAMES],
        ),
        7,
    )
    asked_epochs = [epochs.OffsetForLeaderTopic(name, [epochs.OffsetForLeaderPartition(0, -1, 0)]) for name in NAMES]
    yield Asked(epochs.OffsetForLeaderEpochRequest(topics=asked_epochs), 4)
    low = [delete_records.DeleteRecordsTopic(name, [delete_records.DeleteRecordsPartition(0, 0)]) for name in NAMES]
    yield Asked(delete_records.DeleteRecordsRequest(low, TIMEOUT_MS), 2)
    yield Asked(DescribeProducersRequest([TopicRequest(name, [0]) for name in NAMES]), 0)


def _topics(ids: dict[str, Uuid]) -> Iterator[Asked]:
    named = [cluster.MetadataRequestTopic(name=name) for name in NAMES]
    yield Asked(cluster.MetadataRequest(named, False, False, True), 12)
    yield Asked(cluster.MetadataRequest([cluster.MetadataRequestTopic(it, None) for it in ids.values()], False), 12, "by id")
    yield Asked(cluster.MetadataRequest(None, False, True), 9, "of all")
    yield Asked(DescribeTopicPartitionsRequest([PagedTopic(name) for name in NAMES]), 0)
    yield Asked(DescribeTopicPartitionsRequest(), 0, "of all")
    yield Asked(topics.CreateTopicsRequest([topics.CreatableTopic(name, 1, 1) for name in NAMES], TIMEOUT_MS, True), 7)
    yield Asked(delete_topics.DeleteTopicsRequest(topic_names=[ABSENT, "other"], timeout_ms=TIMEOUT_MS), 5, "by name")
    unknown = [delete_topics.DeleteTopicState(None, Uuid(b"\x07" * 16)), delete_topics.DeleteTopicState(ABSENT)]
    yield Asked(delete_topics.DeleteTopicsRequest(topics=unknown, timeout_ms=TIMEOUT_MS), 6)
    grown = [create_partitions.CreatePartitionsTopic(name, 3, None) for name in NAMES]
    yield Asked(create_partitions.CreatePartitionsRequest(grown, TIMEOUT_MS, True), 3)


def _groups() -> Iterator[Asked]:
    yield Asked(FindCoordinatorRequest(key_type=0, coordinator_keys=[GROUP, "others"]), 5)
    yield Asked(FindCoordinatorRequest(key=GROUP, key_type=0), 3, "of one")
    protocol = JoinGroupRequestProtocol("range", b"")
    # A member that the group does not know.
    yield Asked(JoinGroupRequest(GROUP, 10_000, 10_000, "nobody", None, "consumer", [protocol]), 9)
    yield Asked(HeartbeatRequest(GROUP, 1, "nobody"), 4)
    yield Asked(LeaveGroupRequest(GROUP, members=[MemberIdentity("nobody")]), 5)
    yield Asked(SyncGroupRequest(GROUP, 1, "nobody", None, "consumer", "range"), 5)
    committed = [
        offset_commit.OffsetCommitRequestTopic(name, partitions=[offset_commit.OffsetCommitRequestPartition(0, 1)]) for name in NAMES
    ]
    yield Asked(offset_commit.OffsetCommitRequest(GROUP, topics=committed), 8)
    of_topics = [offset_fetch.OffsetFetchRequestTopics(name, partition_indexes=[0]) for name in NAMES]
    of_groups = [offset_fetch.OffsetFetchRequestGroup(name, topics=of_topics) for name in (GROUP, "others")]
    yield Asked(offset_fetch.OffsetFetchRequest(groups=of_groups), 9)
    yield Asked(offset_fetch.OffsetFetchRequest(groups=[offset_fetch.OffsetFetchRequestGroup(GROUP, topics=None)]), 9, "of all topics")
    of_one = [offset_fetch.OffsetFetchRequestTopic(name, [0]) for name in NAMES]
    yield Asked(offset_fetch.OffsetFetchRequest(GROUP, of_one), 7, "of one")
    yield Asked(DescribeGroupsRequest([GROUP, "others"], True), 5)
    yield Asked(ConsumerGroupDescribeRequest([GROUP, "others"], True), 1)
    yield Asked(ListGroupsRequest(), 5)
    yield Asked(DeleteGroupsRequest(["others"]), 2)
    forgotten = [offset_delete.OffsetDeleteRequestTopic(name, [offset_delete.OffsetDeleteRequestPartition(0)]) for name in (BILLS, ABSENT)]
    yield Asked(offset_delete.OffsetDeleteRequest(GROUP, forgotten), 0)
    yield Asked(ConsumerGroupHeartbeatRequest("modern", "nobody", 5, subscribed_topic_names=None), 1)
    yield Asked(
        ConsumerGroupHeartbeatRequest(GROUP, "nobody", 5, rebalance_timeout_ms=1_000, subscribed_topic_names=[ORDERS, BILLS]),
        1,
        "with topics",
    )


def _transactions() -> Iterator[Asked]:
    yield Asked(FindCoordinatorRequest(key_type=1, coordinator_keys=[TRANSACTION, "others"]), 5, "of transactions")
    yield Asked(InitProducerIdRequest(None, TIMEOUT_MS), 5)
    yield Asked(InitProducerIdRequest(TRANSACTION, TIMEOUT_MS, NO_PRODUCER, 7), 5, "in a transaction")
    joined = [joining.AddPartitionsToTxnTopic(name, [0]) for name in (ORDERS, BILLS)]
    yield Asked(
        joining.AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=TRANSACTION, v3_and_below_producer_id=NO_PRODUCER, v3_and_below_topics=joined
        ),
        3,
    )
    verified = joining.AddPartitionsToTxnTransaction(TRANSACTION, NO_PRODUCER, 0, True, joined)
    yield Asked(joining.AddPartitionsToTxnRequest([verified]), 4, "as a broker")
    yield Asked(AddOffsetsToTxnRequest(TRANSACTION, NO_PRODUCER, 0, GROUP), 3)
    yield Asked(EndTxnRequest(TRANSACTION, NO_PRODUCER, 0, True), 3)
    marker = markers.WritableTxnMarker(NO_PRODUCER, 0, False, [markers.WritableTxnMarkerTopic(ABSENT, [0])])
    yield Asked(markers.WriteTxnMarkersRequest([marker]), 1)
    committed = [
        transactional.TxnOffsetCommitRequestTopic(name, partitions=[transactional.TxnOffsetCommitRequestPartition(0, 1)])
        for name in (ORDERS, BILLS)
    ]
    yield Asked(transactional.TxnOffsetCommitRequest(TRANSACTION, GROUP, NO_PRODUCER, 0, topics=committed), 3)
    yield Asked(DescribeTransactionsRequest([TRANSACTION, "others"]), 0)
    yield Asked(ListTransactionsRequest(), 1)


def _settings() -> Iterator[Asked]:
    resources = ((ResourceType.TOPIC, ORDERS), (ResourceType.TOPIC, BILLS), (ResourceType.BROKER, "1"), (ResourceType.GROUP, GROUP))
    described = [describe_configs.DescribeConfigsResource(kind, name, ["retention.ms"]) for kind, name in resources]
    yield Asked(describe_configs.DescribeConfigsRequest(described), 4)
    set_for_topics = [settings.AlterConfigsResource(ResourceType.TOPIC, name) for name in (ORDERS, BILLS)]
    yield Asked(settings.AlterConfigsRequest(set_for_topics, True), 2)
    retention = changes.AlterableConfig("retention.ms", AlterOperation.SET, "1000")
    changed = [changes.AlterConfigsResource(kind, name, [retention] if kind == ResourceType.TOPIC else []) for kind, name in resources]
    yield Asked(changes.IncrementalAlterConfigsRequest(changed, True), 1)
    yield Asked(ListConfigResourcesRequest(), 1)
    yield Asked(DescribeClientQuotasRequest(), 1)
    user = quotas.AlterClientQuotasRequestEntityData("user", "anna")
    limited = quotas.AlterClientQuotasRequestEntryData([user], [quotas.OpData("producer_byte_rate", 1_000.0)])
    yield Asked(quotas.AlterClientQuotasRequest([limited], True), 1)
    yield Asked(DescribeUserScramCredentialsRequest([UserName("anna")]), 0)


def _cluster() -> Iterator[Asked]:
    yield Asked(ApiVersionsRequest("test", "1"), 3)
    yield Asked(DescribeClusterRequest(True), 1)
    quorum = DescribeQuorumRequestTopicData("__cluster_metadata", [DescribeQuorumRequestPartitionData(0)])
    yield Asked(DescribeQuorumRequest([quorum]), 2)
    entry = create_acls.AclCreation(ResourceKind.CLUSTER, "other", PatternType.LITERAL, "User:x", "*", AclOperation.READ, Permission.ALLOW)
    yield Asked(create_acls.CreateAclsRequest([entry]), 3)
    nothing = (ResourceKind.TOPIC, "nothing", PatternType.LITERAL, None, None, AclOperation.ANY, Permission.ANY)
    yield Asked(delete_acls.DeleteAclsRequest([delete_acls.DeleteAclsFilter(*nothing)]), 3)
    yield Asked(DescribeAclsRequest(*nothing), 3)
    yield Asked(
        log_dirs.AlterReplicaLogDirsRequest([log_dirs.AlterReplicaLogDir("/absent", [log_dirs.AlterReplicaLogDirTopic(ORDERS, [0])])]), 2
    )
    yield Asked(DescribeLogDirsRequest([DescribableLogDirTopic(ABSENT, [0])]), 4)
    yield Asked(ElectLeadersRequest(0, [TopicPartitions(ORDERS, [0])], TIMEOUT_MS), 2)
    moved = moves.ReassignableTopic(ORDERS, [moves.ReassignablePartition(0, [NO_BROKER])])
    yield Asked(moves.AlterPartitionReassignmentsRequest(TIMEOUT_MS, topics=[moved]), 0)
    yield Asked(ListPartitionReassignmentsRequest(TIMEOUT_MS), 0)
    yield Asked(UpdateFeaturesRequest(TIMEOUT_MS, validate_only=True), 1)
    yield Asked(UnregisterBrokerRequest(NO_BROKER), 0)
    yield Asked(UnregisterControllerRequest(NO_BROKER), 0)
    yield Asked(GetTelemetrySubscriptionsRequest(Uuid(b"\x09" * 16)), 0)
