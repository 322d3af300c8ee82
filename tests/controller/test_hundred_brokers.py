"""The controller with 100 simulated brokers in four racks, on virtual time. A failing seed is in the test's name."""

import random

import pytest

from odradek.controller import leadership
from odradek.controller.periodic_elections import ElectionTimes
from odradek.controller.topic_defaults import TopicDefaults
from odradek.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
)
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from tests.controller.a_cluster import Cluster

BROKERS = range(200, 300)
RACKS = 4
seeds = pytest.mark.parametrize("seed", range(4))


class LargeCluster(Cluster):
    """1,000 partitions with three replicas. Leaders add every active replica back to the ISR in `catch_up`."""

    def __init__(self, seed):
        super().__init__(defaults=TopicDefaults(), elections=ElectionTimes(preferred_interval_ms=60_000))
        self.rng = random.Random(seed)
        self.storm(BROKERS, incarnation=1)
        self.decide(CreateTopicsRequest(topics=[CreatableTopic(f"t{number}", 20, 3) for number in range(50)]))
        assert len(self.partitions()) == 1_000

    def partitions(self):
        return [state for topic in self.image.topics.by_id.values() for state in topic.partitions.values()]

    def shuffled(self, brokers):
        return self.rng.sample(list(brokers), len(brokers))

    def storm(self, brokers, *, incarnation, is_clean=False):
        """Interleave the registrations and first heartbeats of `brokers` in random order."""
        registered = set()
        for broker in self.shuffled([*brokers, *brokers]):
            if broker in registered:
                assert not self.heartbeat(broker).is_fenced
                continue
            registered.add(broker)
            previous = self.image.cluster.brokers[broker].epoch if is_clean else -1
            self.register(broker, incarnation=incarnation, previous_broker_epoch=previous, rack=f"rack-{broker % RACKS}")

    def run(self, seconds, alive):
        for _ in range(seconds):
            for broker in alive:
                self.heartbeat(broker)
            self.let_time_pass(1_000)

    def catch_up(self):
        brokers = self.image.cluster.brokers
        for topic in self.image.topics.by_id.values():
            for index, state in topic.partitions.items():
                if len(state.isr) == len(state.replicas):
                    continue
                proposal = AlterPartitionRequestPartitionData(
                    partition_index=index,
                    leader_epoch=state.leader_epoch,
                    partition_epoch=state.partition_epoch,
                    new_isr_with_epochs=[BrokerState(broker, brokers[broker].epoch) for broker in state.replicas],
                )
                topics = [AlterPartitionRequestTopicData(topic_id=topic.id, partitions=[proposal])]
                self.decide(AlterPartitionRequest(broker_id=state.leader, broker_epoch=brokers[state.leader].epoch, topics=topics))
        self.check(isr_min=3)

    def check(self, isr_min):
        active = {broker.node_id for broker in self.image.cluster.brokers.values() if broker.is_active}
        for state in self.partitions():
            assert state.leader in state.isr
            assert active.issuperset(state.isr)
            assert len(state.isr) >= isr_min
            assert state.leader_recovery_state == 0, "an unclean election"


@pytest.mark.slow
@seeds
def test_registration_storm_after_a_clean_stop_of_all_brokers(seed):
    cluster = LargeCluster(seed)
    for broker in cluster.shuffled(BROKERS):
        assert cluster.heartbeat(broker, want_fence=True, want_shut_down=True).should_shut_down
    assert not any(state.has_leader for state in cluster.partitions())
    before = cluster.next_offset

    cluster.storm(BROKERS, incarnation=2, is_clean=True)

    assert cluster.next_offset - before == 2 * len(BROKERS) + 1_000, "two records per broker and one election per partition"
    assert len({broker.epoch for broker in cluster.image.cluster.brokers.values()}) == len(BROKERS)
    cluster.check(isr_min=1)
    cluster.catch_up()


@pytest.mark.slow
@seeds
def test_loss_of_a_rack_leaves_every_partition_two_replicas(seed):
    cluster = LargeCluster(seed)
    lost = [broker for broker in BROKERS if broker % RACKS == seed % RACKS]

    cluster.run(40, [broker for broker in BROKERS if broker not in lost])

    assert sorted(broker.node_id for broker in cluster.image.cluster.brokers.values() if broker.is_fenced) == lost
    cluster.check(isr_min=2)
    cluster.storm(lost, incarnation=2)
    cluster.catch_up()
    cluster.run(25, BROKERS)
    assert all(state.has_preferred_leader for state in cluster.partitions())


@pytest.mark.slow
@seeds
def test_rolling_restart_keeps_every_partition_available(seed):
    cluster = LargeCluster(seed)
    for broker in cluster.shuffled(BROKERS):
        if not cluster.heartbeat(broker, want_shut_down=True).should_shut_down:
            assert not cluster.heartbeat(broker, want_shut_down=True).should_shut_down, "the others have not seen the new leaders"
            for other in BROKERS:
                if other != broker:
                    cluster.heartbeat(other)
            assert cluster.heartbeat(broker, want_shut_down=True).should_shut_down
        cluster.check(isr_min=2)
        cluster.storm([broker], incarnation=2, is_clean=True)
        cluster.catch_up()


def test_fencing_examines_only_the_partitions_of_the_broker(monkeypatch):
    cluster = LargeCluster(0)
    hosted_count = sum(BROKERS[0] in state.replicas for state in cluster.partitions())
    examined, shrink = [], leadership.plain_shrink
    monkeypatch.setattr(leadership, "plain_shrink", lambda state, *rest: examined.append(state) or shrink(state, *rest))

    cluster.heartbeat(BROKERS[0], want_fence=True)

    assert 0 < len(examined) == hosted_count < 50
