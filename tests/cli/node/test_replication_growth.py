"""The replication of a growing cluster follows its size and the values that the operator chose."""

import asyncio

import pytest

from odradek.broker.cluster_view.auto_topic_creation import automatic_topic
from odradek.cli.node.local_cluster import automatic_replication
from odradek.cli.node.replication_growth import growth_targets, raise_replication
from odradek.client.admin.admin_client import connected
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_SETTINGS, OWN_SETTINGS
from odradek.config.broker.remote_store import metadata_topic_settings
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.connect.core.worker_settings import CONFIG_TOPIC, OFFSET_TOPIC, STATUS_TOPIC
from odradek.registry.schemas_topic import TOPIC_DEFAULT
from odradek.testing.kafka import KafkaCluster

MIN_ISR, OFFSETS, DEFAULT = "min.insync.replicas", "offsets.topic.replication.factor", "default.replication.factor"


def first_node(chosen):
    return Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, {**dict.fromkeys(chosen, "1"), **automatic_replication(chosen, is_alone=True)})


def member(chosen):
    return Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, {**chosen, **automatic_replication(chosen)})


@pytest.mark.parametrize(
    ("on_first", "on_member", "expected"),
    [
        ({}, {}, (2, 3)),
        ({MIN_ISR: "2", OFFSETS: "3"}, {MIN_ISR: "2", OFFSETS: "3"}, (2, 3)),
        ({MIN_ISR: "3", OFFSETS: "2"}, {MIN_ISR: "3", OFFSETS: "2"}, (3, 2)),
        ({MIN_ISR: "1", OFFSETS: "2"}, {}, (1, 2)),
        ({}, {MIN_ISR: "1", OFFSETS: "5"}, (1, 3)),
    ],
)
def test_growth_raises_to_the_chosen_values(on_first, on_member, expected):
    targets = growth_targets(member(on_member), [first_node(on_first)[AUTOMATIC_REPLICATION_SETTINGS]])

    assert (targets[MIN_ISR], targets[OFFSETS]) == expected


def test_growth_leaves_a_cluster_from_server_properties_alone():
    assert set(growth_targets(member({}), [[]]).values()) == {1}


def test_first_node_follows_the_size_up_to_the_chosen_value():
    settings = first_node({OFFSETS: "2"})

    assert [automatic_topic(settings, "__consumer_offsets", count).replication_factor for count in (1, 2, 3)] == [1, 2, 2]


def test_remote_log_metadata_topic_follows_the_size():
    settings = first_node({"rlmm.config.remote.log.metadata.topic.replication.factor": "3"})
    found = [metadata_topic_settings(settings, count) for count in (1, 2, 3)]

    assert [(one.replication_factor, one.replicas_min_in_sync) for one in found] == [(1, 1), (2, 1), (3, 2)]


def test_broker_describes_the_replication_factor_that_new_topics_get():
    async def factors(bootstrap):
        async with connected(parse_addresses(bootstrap), ClientIdentity("test", VERSION), timeout_s=30) as admin:
            (await admin.create_topics({"orders": NewTopic()})).all()
            while not (partitions := (await admin.describe_topics(["orders"])).topics["orders"].partitions):
                await asyncio.sleep(0.05)
            described = (await admin.settings.describe([Resource(ResourceType.BROKER, "1")], [DEFAULT])).single()
            return described[DEFAULT].value, len(partitions[0].replica_ids)

    with KafkaCluster(3, {DEFAULT: 1, **automatic_replication({DEFAULT: "2"}, is_alone=True)}) as cluster:
        assert asyncio.run(factors(cluster.bootstrap)) == ("2", 2)


def test_growth_expands_the_topics_of_the_registry_and_of_connect(tmp_path):
    names = [TOPIC_DEFAULT, CONFIG_TOPIC, OFFSET_TOPIC, STATUS_TOPIC, "orders"]

    async def factors(bootstrap):
        async with connected(parse_addresses(bootstrap), ClientIdentity("test", VERSION), timeout_s=30) as admin:
            (await admin.create_topics(dict.fromkeys(names, NewTopic(1, 1)))).all()
            while len((await admin.describe_topics(None)).topics) < len(names):
                await asyncio.sleep(0.05)
            await raise_replication(admin, member({"log.dirs": str(tmp_path)}))
            topics = (await admin.describe_topics(names)).topics
            return [len(topics[name].partitions[0].replica_ids) for name in names]

    with KafkaCluster(3, automatic_replication({})) as cluster:
        assert asyncio.run(factors(cluster.bootstrap)) == [3, 3, 3, 3, 1]
