"""AlterPartitionReassignments: replicas that move (KIP-455), with the expectations of `ReplicationControlManagerTest`."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.config.resource_type import AlterOperation, ResourceType
from odradek.metadata.feature_levels import METADATA_VERSION_LATEST
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponse,
    BrokerState,
)
from odradek.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
from odradek.protocol.messages.create_partitions import CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from odradek.protocol.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource, IncrementalAlterConfigsRequest
from odradek.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics
from tests.controller.a_cluster import Cluster, directory_of


def cluster_with_orders(*replicas: int, metadata_version: int = METADATA_VERSION_LATEST) -> Cluster:
    """Four brokers, and `orders` with one partition on `replicas`."""
    cluster = Cluster(1, 2, 3, 4, metadata_version=metadata_version)
    assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=list(replicas))
    cluster.decide(
        CreateTopicsRequest(topics=[CreatableTopic(name="orders", num_partitions=-1, replication_factor=-1, assignments=[assignment])])
    )
    return cluster


def orders(cluster: Cluster) -> PartitionRegistration:
    return cluster.image.topics.by_name["orders"].partitions[0]


def move(
    cluster: Cluster, replicas: list[int] | None, *, topic: str = "orders", index: int = 0, may_change_count: bool = True
) -> tuple[ErrorCode, str | None]:
    asked = ReassignableTopic(name=topic, partitions=[ReassignablePartition(partition_index=index, replicas=replicas)])
    response, _ = cluster.decide(AlterPartitionReassignmentsRequest(topics=[asked], allow_replication_factor_change=may_change_count))
    assert isinstance(response, AlterPartitionReassignmentsResponse)
    result = response.responses[0].partitions[0]
    return ErrorCode(result.error_code), result.error_message


def sync(cluster: Cluster, *in_sync: int) -> ErrorCode:
    """The leader proposes `in_sync`."""
    before = orders(cluster)
    brokers = cluster.image.cluster.brokers
    data = AlterPartitionRequestPartitionData(
        partition_index=0,
        leader_epoch=before.leader_epoch,
        partition_epoch=before.partition_epoch,
        new_isr_with_epochs=[BrokerState(broker_id=replica, broker_epoch=brokers[replica].epoch) for replica in in_sync],
    )
    topic = AlterPartitionRequestTopicData(topic_id=cluster.image.topics.by_name["orders"].id, partitions=[data])
    response, _ = cluster.decide(AlterPartitionRequest(broker_id=before.leader, broker_epoch=brokers[before.leader].epoch, topics=[topic]))
    assert isinstance(response, AlterPartitionResponse)
    return ErrorCode(response.topics[0].partitions[0].error_code)


def test_partition_of_one_replica_grows_to_three_when_all_are_in_sync() -> None:
    cluster = cluster_with_orders(1)

    assert move(cluster, [1, 2, 3]) == (ErrorCode.NONE, None)
    begun = orders(cluster)
    assert (begun.replicas, begun.isr, begun.adding_replicas, begun.removing_replicas) == ((1, 2, 3), (1,), (2, 3), ())
    assert begun.directories == (directory_of(1), directory_of(2), directory_of(3))
    assert begun.leader_epoch == 0, "who only gets more followers goes on leading"

    assert sync(cluster, 1, 2) is ErrorCode.NONE
    assert orders(cluster).is_reassigning
    assert sync(cluster, 1, 2, 3) is ErrorCode.NONE
    assert (orders(cluster).replicas, orders(cluster).adding_replicas) == ((1, 2, 3), ())


def test_partition_moves_away_from_its_leader_when_the_new_replicas_are_in_sync() -> None:
    cluster = cluster_with_orders(1, 2)

    move(cluster, [3, 4])
    begun = orders(cluster)
    assert (begun.replicas, begun.adding_replicas, begun.removing_replicas) == ((3, 4, 1, 2), (3, 4), (1, 2))
    assert sync(cluster, 1, 2, 3) is ErrorCode.NONE
    # The leader learns from the metadata that it leads no longer.
    assert sync(cluster, 1, 2, 3, 4) is ErrorCode.NEW_LEADER_ELECTED

    ended = orders(cluster)
    assert (ended.replicas, ended.isr, ended.leader, ended.leader_epoch) == ((3, 4), (3, 4), 3, begun.leader_epoch + 1)
    assert (ended.adding_replicas, ended.removing_replicas) == ((), ())
    assert ended.directories == (directory_of(3), directory_of(4))


def test_replicas_in_sync_are_taken_away_at_once_in_a_new_leader_epoch() -> None:
    cluster = cluster_with_orders(1, 2, 3)

    move(cluster, [1, 2])

    ended = orders(cluster)
    assert (ended.replicas, ended.isr, ended.leader, ended.leader_epoch) == ((1, 2), (1, 2), 1, 1)


def test_other_order_of_replicas_only_changes_who_is_preferred() -> None:
    cluster = cluster_with_orders(1, 2, 3)

    move(cluster, [3, 2, 1])

    assert (orders(cluster).replicas, orders(cluster).leader, orders(cluster).is_reassigning) == ((3, 2, 1), 1, False)


def test_move_that_is_taken_back_leaves_the_replicas_that_were_there() -> None:
    cluster = cluster_with_orders(1, 2)
    move(cluster, [3, 4])
    sync(cluster, 1, 2, 3)

    assert move(cluster, None) == (ErrorCode.NONE, None)

    assert (orders(cluster).replicas, orders(cluster).isr, orders(cluster).is_reassigning) == ((1, 2), (1, 2), False)
    assert move(cluster, None) == (ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, "No partition reassignment is in progress.")


def test_move_without_an_old_replica_in_sync_cannot_be_taken_back() -> None:
    cluster = cluster_with_orders(1)
    move(cluster, [2, 3])
    sync(cluster, 1, 2)
    cluster.heartbeat(1, want_fence=True)
    assert orders(cluster).isr == (2,)

    code, message = move(cluster, None)

    assert (code, message) == (
        ErrorCode.INVALID_REPLICA_ASSIGNMENT,
        "Unable to revert partition assignment for orders:0 because it would require an unclean leader election.",
    )


def test_move_is_refused_as_apache_kafka_refuses_it() -> None:
    cluster = cluster_with_orders(1, 2)

    assert move(cluster, [1], topic="bills") == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "Unable to find a topic named bills.")
    assert move(cluster, [1], index=7) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "Unable to find partition orders:7.")
    assert move(cluster, [])[0] is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert move(cluster, [1, 1])[0] is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert move(cluster, [1, 9])[0] is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert move(cluster, [1, 2, 3], may_change_count=False) == (
        ErrorCode.INVALID_REPLICATION_FACTOR,
        "The replication factor is changed from 2 to 3",
    )
    assert orders(cluster).replicas == (1, 2)


def test_partition_that_is_added_during_a_move_gets_the_replication_factor_of_the_topic() -> None:
    cluster = cluster_with_orders(1, 2)
    move(cluster, [3, 4])

    cluster.decide(CreatePartitionsRequest(topics=[CreatePartitionsTopic("orders", 2, None)]))

    assert len(cluster.image.topics.by_name["orders"].partitions[1].replicas) == 2


@pytest.mark.parametrize(("metadata_version", "code"), [(30, ErrorCode.NONE), (31, ErrorCode.INVALID_REPLICA_ASSIGNMENT)])
def test_manual_assignment_may_keep_a_cordoned_broker_but_not_add_one(metadata_version, code):
    cluster = cluster_with_orders(1, 2, metadata_version=metadata_version)
    assert move(cluster, [2, 3]) == (ErrorCode.NONE, None)
    epoch = cluster.image.cluster.brokers[2].epoch
    cluster.decide(BrokerHeartbeatRequest(2, epoch, cluster.next_offset, cordoned_log_dirs=[directory_of(2)]))
    topic = CreatableTopic("other", -1, -1, [CreatableReplicaAssignment(0, [1, 2])])
    grown = CreatePartitionsTopic("orders", 2, [CreatePartitionsAssignment([1, 2])])

    results = [
        *cluster.decide(CreateTopicsRequest(topics=[topic]))[0].topics,
        *cluster.decide(CreatePartitionsRequest(topics=[grown]))[0].results,
    ]

    assert [one.error_code for one in results] == [code] * 2
    assert move(cluster, [2, 4]) == (ErrorCode.NONE, None)
    assert move(cluster, None) == move(cluster, [1]) == (ErrorCode.NONE, None)
    assert move(cluster, [1, 2])[0] == code


def test_cordon_config_applies_before_the_next_heartbeat_of_its_broker():
    cluster = cluster_with_orders(1)

    def cordon(value):
        resource = AlterConfigsResource(ResourceType.BROKER, "2", [AlterableConfig("cordoned.log.dirs", AlterOperation.SET, value)])
        cluster.decide(IncrementalAlterConfigsRequest(resources=[resource]))

    cordon("*")
    assert move(cluster, [2])[0] == ErrorCode.INVALID_REPLICA_ASSIGNMENT

    epoch = cluster.image.cluster.brokers[2].epoch
    cluster.decide(BrokerHeartbeatRequest(2, epoch, cluster.next_offset, cordoned_log_dirs=[directory_of(2)]))
    cordon("")
    assert move(cluster, [2]) == (ErrorCode.NONE, None)


def test_controller_lists_the_ongoing_reassignments_of_the_requested_partitions():
    cluster = cluster_with_orders(1, 2)

    def listed(**indexes):
        topics = [ListPartitionReassignmentsTopics(name=name, partition_indexes=own) for name, own in indexes.items()]
        response, records = cluster.decide(ListPartitionReassignmentsRequest(topics=topics or None))
        assert not records
        return [(topic.name, one.adding_replicas, one.removing_replicas) for topic in response.topics for one in topic.partitions]

    assert listed() == []
    move(cluster, [1, 3])

    assert listed() == listed(orders=[0, 7], unknown=[0]) == [("orders", [3], [2])]
    assert listed(orders=[7]) == []
