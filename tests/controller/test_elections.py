"""Who leads when: preferred replicas by the clock, eligible replicas (KIP-966), and unclean elections where they are allowed."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.config.resource_type import ResourceType
from odradek.controller.periodic_elections import ElectionTimes
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.feature_levels import ELIGIBLE_LEADER_REPLICAS_VERSION
from odradek.metadata.partition_registration import NO_LEADER, RECOVERING, PartitionRegistration
from odradek.protocol.internal_records.metadata import ConfigRecord
from odradek.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
)
from odradek.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse, TopicPartitions
from odradek.protocol.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource, IncrementalAlterConfigsRequest
from tests.controller.a_cluster import Cluster

WITHOUT_ELR = {ELIGIBLE_LEADER_REPLICAS_VERSION: 0}
INTERVAL_MS = 20_000


def create(cluster: Cluster, name: str, *assignments: list[int], **configs: str) -> None:
    topic = CreatableTopic(
        name=name,
        num_partitions=-1,
        replication_factor=-1,
        assignments=[CreatableReplicaAssignment(partition_index=index, broker_ids=replicas) for index, replicas in enumerate(assignments)],
        configs=[CreatableTopicConfig(name=key.replace("_", "."), value=value) for key, value in configs.items()],
    )
    cluster.decide(CreateTopicsRequest(topics=[topic]))


def partition(cluster: Cluster, name: str = "orders", index: int = 0) -> PartitionRegistration:
    return cluster.image.topics.by_name[name].partitions[index]


def crash(cluster: Cluster, broker_id: int) -> None:
    """The broker's process ends: it says nothing, and is fenced."""
    cluster.controller.on_broker_ended(broker_id)
    cluster.let_time_pass(0)
    assert cluster.image.cluster.brokers[broker_id].is_fenced


def leave(cluster: Cluster, broker_id: int) -> None:
    """The broker stops in good order."""
    cluster.heartbeat(broker_id, want_fence=True)
    cluster.controller.on_broker_ended(broker_id)


def come_back(cluster: Cluster, broker_id: int, *, was_clean: bool = True) -> None:
    epoch = cluster.image.cluster.brokers[broker_id].epoch
    cluster.serve(broker_id, incarnation=cluster.next_offset % 200 + 2, previous_broker_epoch=epoch if was_clean else -1)


def catch_up(cluster: Cluster, name: str = "orders", index: int = 0) -> None:
    """All live replicas are in sync again."""
    registration, brokers = partition(cluster, name, index), cluster.image.cluster.brokers
    data = AlterPartitionRequestPartitionData(
        partition_index=index,
        leader_epoch=registration.leader_epoch,
        partition_epoch=registration.partition_epoch,
        new_isr_with_epochs=[
            BrokerState(broker_id=replica, broker_epoch=brokers[replica].epoch)
            for replica in registration.replicas
            if brokers[replica].is_active
        ],
    )
    topic = AlterPartitionRequestTopicData(topic_id=cluster.image.topics.by_name[name].id, partitions=[data])
    leader = registration.leader
    cluster.decide(AlterPartitionRequest(broker_id=leader, broker_epoch=brokers[leader].epoch, topics=[topic]))


def wait(cluster: Cluster, elapsed_ms: int) -> None:
    """Time passes for brokers that are well."""
    while elapsed_ms > 0:
        step_ms = min(elapsed_ms, 4_000)
        for broker in cluster.image.cluster.brokers.values():
            if broker.is_active:
                cluster.heartbeat(broker.node_id)
        cluster.let_time_pass(step_ms)
        elapsed_ms -= step_ms


def test_leadership_returns_to_the_preferred_replica_by_itself() -> None:
    cluster = Cluster(1, 2, elections=ElectionTimes(preferred_interval_ms=INTERVAL_MS))
    create(cluster, "orders", [1, 2])
    leave(cluster, 1)
    come_back(cluster, 1)
    catch_up(cluster)

    wait(cluster, INTERVAL_MS - 4_000)
    assert partition(cluster).leader == 2
    wait(cluster, 4_000)

    assert partition(cluster).leader == 1


def test_leadership_stays_where_it_is_when_nobody_wants_it_back() -> None:
    cluster = Cluster(1, 2, elections=ElectionTimes(preferred_interval_ms=None))
    create(cluster, "orders", [1, 2])
    leave(cluster, 1)
    come_back(cluster, 1)
    catch_up(cluster)

    wait(cluster, 400_000)

    assert partition(cluster).leader == 2


@pytest.mark.parametrize(("percentage_max", "leader"), [(49, 1), (50, 2)])
def test_broker_gets_its_leaderships_back_when_more_than_the_allowed_part_is_elsewhere(percentage_max: int, leader: int) -> None:
    cluster = Cluster(1, 2, elections=ElectionTimes(preferred_interval_ms=INTERVAL_MS, imbalance_percentage_max=percentage_max))
    create(cluster, "orders", [1, 2])
    leave(cluster, 1)
    come_back(cluster, 1)
    catch_up(cluster)
    create(cluster, "bills", [1, 2])

    wait(cluster, INTERVAL_MS)

    assert (partition(cluster).leader, partition(cluster, "bills").leader) == (leader, 1)


def test_replica_that_left_below_the_minimum_is_eligible_and_leads_when_nobody_is_in_sync() -> None:
    """KIP-966: nothing was acknowledged without it."""
    cluster = Cluster(1, 2, 3)
    create(cluster, "orders", [1, 2, 3], min_insync_replicas="2")
    for broker_id in (3, 2, 1):
        leave(cluster, broker_id)
    gone = partition(cluster)
    assert (gone.leader, gone.isr, gone.eligible_leader_replicas, gone.last_known_elr) == (NO_LEADER, (), (1, 2), (1,))

    come_back(cluster, 3)
    assert partition(cluster).leader == NO_LEADER, "it left first and lacks what was acknowledged since"
    come_back(cluster, 2)

    led = partition(cluster)
    assert (led.leader, led.isr, led.eligible_leader_replicas, led.last_known_elr) == (2, (2,), (1,), ())


def test_replica_that_is_not_in_sync_leads_only_where_the_topic_allows_it() -> None:
    """Without eligible replicas the last one in sync stays in the set though it is down."""
    cluster = Cluster(1, 2, levels=WITHOUT_ELR)
    create(cluster, "orders", [1, 2])
    create(cluster, "clicks", [1, 2], unclean_leader_election_enable="true")

    leave(cluster, 2)
    leave(cluster, 1)
    come_back(cluster, 2)

    orders, clicks = partition(cluster), partition(cluster, "clicks")
    assert (orders.leader, orders.isr) == (NO_LEADER, (1,))
    assert (clicks.leader, clicks.isr, clicks.leader_recovery_state) == (2, (2,), RECOVERING)


def test_unclean_election_is_held_when_an_operator_asks_for_it() -> None:
    cluster = Cluster(1, 2, levels=WITHOUT_ELR)
    create(cluster, "orders", [1, 2])
    leave(cluster, 2)
    leave(cluster, 1)
    come_back(cluster, 2)

    response, _ = cluster.decide(ElectLeadersRequest(election_type=1, topic_partitions=[TopicPartitions(topic="orders", partitions=[0])]))

    assert isinstance(response, ElectLeadersResponse)
    assert response.replica_election_results[0].partition_result[0].error_code == ErrorCode.NONE
    assert (partition(cluster).leader, partition(cluster).isr) == (2, (2,))


def test_unclean_election_is_held_by_the_clock_once_it_is_allowed() -> None:
    cluster = Cluster(1, 2, levels=WITHOUT_ELR, elections=ElectionTimes(unclean_interval_ms=INTERVAL_MS))
    create(cluster, "orders", [1, 2])
    leave(cluster, 2)
    leave(cluster, 1)
    come_back(cluster, 2)
    allowed = ConfigRecord(resource_type=ResourceType.TOPIC, resource_name="orders", name="unclean.leader.election.enable", value="true")
    cluster.write([allowed])
    assert partition(cluster).leader == NO_LEADER
    wait(cluster, INTERVAL_MS)

    assert partition(cluster).leader == 2


def test_replica_after_an_unclean_stop_is_not_eligible() -> None:
    cluster = Cluster(1, 2, defaults=TopicDefaults(static_min_insync_replicas=2))
    create(cluster, "orders", [1, 2])
    crash(cluster, 2)
    crash(cluster, 1)

    come_back(cluster, 2, was_clean=False)

    assert partition(cluster).leader == NO_LEADER
    assert 2 not in partition(cluster).eligible_leader_replicas


@pytest.mark.parametrize(("resource_type", "name"), [(ResourceType.TOPIC, "orders"), (ResourceType.BROKER, "")])
def test_only_replica_is_elected_although_min_insync_replicas_changed_while_it_was_down(resource_type, name) -> None:
    cluster = Cluster(1, 2)
    create(cluster, "orders", [2])
    crash(cluster, 2)
    resource = AlterConfigsResource(resource_type, name, [AlterableConfig(name="min.insync.replicas", value="2")])
    assert cluster.decide(IncrementalAlterConfigsRequest([resource]))[0].responses[0].error_code == ErrorCode.NONE
    assert partition(cluster).leader == NO_LEADER

    cluster.serve(2, incarnation=2)

    assert partition(cluster).leader == 2
