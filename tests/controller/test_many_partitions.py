"""Controller work that spans several batches or several rounds."""

import random

from odradek.controller import periodic_elections
from odradek.controller.partition_change import Election, PartitionChange, PartitionChangeRules, plain_shrink
from odradek.controller.periodic_elections import ElectionTimes
from odradek.metadata.feature_levels import METADATA_VERSION_LATEST, METADATA_VERSION_MINIMUM
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.protocol.internal_records.metadata import PartitionChangeRecord
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
from odradek.protocol.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.controller.a_cluster import Cluster, directory_of


def create(cluster, name, count, **configs):
    assignments = [CreatableReplicaAssignment(index, [1, 2]) for index in range(count)]
    given = [CreatableTopicConfig(key.replace("_", "."), value) for key, value in configs.items()]
    cluster.decide(CreateTopicsRequest(topics=[CreatableTopic(name, -1, -1, assignments, given)]))
    return cluster.image.topics.by_name[name]


def test_controlled_shutdown_waits_until_the_others_have_its_last_record():
    cluster = Cluster(1, 2)
    create(cluster, "orders", 10)
    cluster.heartbeat(1, want_shut_down=True)

    def may_stop_at(offset):
        cluster.decide(BrokerHeartbeatRequest(2, cluster.image.cluster.brokers[2].epoch, offset))
        return cluster.heartbeat(1, want_shut_down=True).should_shut_down

    assert not may_stop_at(cluster.image.offset - 1)
    assert may_stop_at(cluster.image.offset)


def test_partitions_in_the_same_state_follow_the_configs_of_their_own_topics():
    cluster = Cluster(1, 2)
    for name, count in (("loose", "1"), ("strict", "2")):
        create(cluster, name, 2, min_insync_replicas=count)

    cluster.heartbeat(1, want_fence=True)

    assert [cluster.image.topics.partition(name, 1).eligible_leader_replicas for name in ("loose", "strict")] == [(), (1,)]


def test_preferred_elections_scan_once_and_skip_what_has_changed_since(monkeypatch):
    monkeypatch.setattr(periodic_elections, "ELECTIONS_AT_ONCE_MAX", 3)
    scans, scan = [], periodic_elections.PeriodicElections._out_of_balance
    monkeypatch.setattr(periodic_elections.PeriodicElections, "_out_of_balance", lambda *given: scans.append(1) or scan(*given))
    cluster = Cluster(1, 2, elections=ElectionTimes(preferred_interval_ms=1_000))
    topics = [create(cluster, "orders", 8), create(cluster, "deleted", 2)]
    cluster.write([PartitionChangeRecord(index, topic.id, leader=2) for topic in topics for index in topic.partitions])

    assert [record.partition_id for record in cluster.stand_still(1_000)] == [0, 1, 2]
    cluster.decide(DeleteTopicsRequest(topic_names=["deleted"]), 5)
    cluster.write([PartitionChangeRecord(3, topics[0].id, leader=1), PartitionChangeRecord(4, topics[0].id, isr=[2])])

    assert [record.partition_id for _ in range(3) for record in cluster.stand_still(10)] == [5, 6, 7]
    assert len(scans) == 1


def test_shortcut_for_a_shrinking_isr_agrees_with_the_full_rules():
    rng, taken_count = random.Random(1), 0
    for _ in range(5_000):
        replicas = tuple(rng.sample(range(5), rng.randint(1, 5)))
        removed, online = rng.choice(replicas), {(broker, directory_of(broker)) for broker in replicas if rng.random() < 0.7}
        rare = ("removing_replicas", "adding_replicas", "eligible_leader_replicas", "last_known_elr")
        state = PartitionRegistration(
            replicas=replicas,
            directories=tuple(map(directory_of, replicas)),
            isr=tuple(rng.sample(replicas, rng.randint(len(replicas) // 2, len(replicas)))),
            leader=rng.choice((-1, *replicas)),
            leader_epoch=0,
            partition_epoch=0,
            leader_recovery_state=int(rng.random() < 0.1),
            **{name: (rng.choice(replicas),) for name in rare if rng.random() < 0.1},
        )
        rules = PartitionChangeRules(
            metadata_version=rng.choice((METADATA_VERSION_MINIMUM, METADATA_VERSION_LATEST, METADATA_VERSION_LATEST)),
            is_elr_enabled=rng.random() < 0.5,
            is_acceptable_leader=lambda *replica, online=online: replica in online,
            directory_for=directory_of,
            unclean_shutdown_broker=rng.choice((None, removed)),
            compares_logs=True,
        )
        minimum, election, topic_id = rng.randint(1, 3), rng.choice((Election.ONLINE, Election.UNCLEAN)), directory_of(9)
        change = PartitionChange(topic_id, 0, state, rules, min_insync_replicas=minimum, election=election)
        change.target_isr = tuple(broker for broker in state.isr if broker != removed)

        shrink = plain_shrink(state, removed, rules, minimum)

        if shrink is not None:
            taken_count += 1
            assert PartitionChangeRecord(0, topic_id, *shrink) == change.build(), state
    assert taken_count > 300


def test_deleting_a_large_topic_takes_one_record():
    cluster = Cluster(1, 2)
    create(cluster, "orders", 100, retention_ms="1")

    assert len(cluster.decide(DeleteTopicsRequest(topic_names=["orders"]), 5)[1]) == 1


def test_controlled_shutdown_continues_after_its_later_slices_were_not_written():
    cluster = Cluster(1, 2)
    create(cluster, "orders", 10)
    request = BrokerHeartbeatRequest(1, cluster.image.cluster.brokers[1].epoch, cluster.next_offset, want_shut_down=True)
    cluster.write(cluster.controller.decide(request, cluster._situation(0)).records[:4])

    for broker in (2, 1, 2):
        cluster.heartbeat(broker)

    assert {state.leader for state in cluster.image.topics.by_name["orders"].partitions.values()} == {2}
    assert cluster.heartbeat(1, want_shut_down=True).should_shut_down
