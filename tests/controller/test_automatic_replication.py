"""`odradek.automatic.replication.enable`, which `odradek storage format` stores for a new cluster."""

import pytest

from odradek.controller.activation import cluster_default_record
from odradek.controller.topic_defaults import TopicDefaults
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from tests.controller.a_cluster import Cluster


def new_cluster(brokers_count, defaults=None, enable="true"):
    cluster = Cluster(defaults=defaults)
    if enable is not None:
        cluster.write([cluster_default_record("odradek.automatic.replication.enable", enable)])
    for broker_id in range(1, brokers_count + 1):
        cluster.serve(broker_id)
    return cluster


def replication_of(cluster):
    cluster.decide(CreateTopicsRequest(topics=[CreatableTopic(name="orders", num_partitions=1, replication_factor=-1)]))
    replicas = cluster.image.topics.by_name["orders"].partitions[0].replicas
    return len(replicas), cluster.image.configs.of_cluster()["min.insync.replicas"]


@pytest.mark.parametrize(("brokers_count", "expected"), [(1, (1, "1")), (2, (2, "1")), (3, (3, "2")), (5, (3, "2"))])
def test_replication_follows_the_brokers(brokers_count, expected):
    assert replication_of(new_cluster(brokers_count)) == expected


@pytest.mark.parametrize("enable", [None, "false"])
def test_cluster_without_the_setting_keeps_kafkas_defaults(enable):
    assert replication_of(new_cluster(3, enable=enable)) == (1, "1")


def test_values_in_the_controllers_file_win():
    assert replication_of(new_cluster(3, TopicDefaults(is_replication_factor_given=True))) == (1, "2")
    assert replication_of(new_cluster(3, TopicDefaults(is_min_insync_replicas_given=True))) == (3, "1")


def test_lowered_minimum_stays_when_a_broker_restarts_or_joins():
    cluster = new_cluster(3)
    cluster.write([cluster_default_record("min.insync.replicas", "1")])

    cluster.register(3)
    cluster.serve(4)

    assert replication_of(cluster) == (3, "1")
