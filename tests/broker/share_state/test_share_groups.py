"""Share group membership and the share coordinator on whole nodes."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition, uuid_to_text
from odradek.client import NewTopic
from odradek.client.blocking import Admin, Producer
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.security.acl import AclOperation, ResourceKind
from odradek.testing import Kafka, KafkaCluster
from tests.broker.metrics.test_metrics_endpoint import ANYWHERE, scraped
from tests.broker.share_state.share_wire import ACKNOWLEDGED, ShareWire, check_membership, check_share_state, send
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until

SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.snapshot.update.records.per.snapshot": 3,
    "group.share.assignment.interval.ms": 0,
    "group.share.max.size": 2,
}


@pytest.fixture
def kafka():
    with Kafka(SETTINGS) as started:
        yield started


def wire_of(kafka, group="workers"):
    topic = kafka.create_topic(partitions=2)
    with Producer(kafka.bootstrap) as producer:
        for _ in range(10):
            producer.send(topic.name, b"job", partition=0)
    return ShareWire(kafka.bootstrap.split(",")[0], group, topic.name)


def test_share_state_rpcs(kafka):
    check_share_state(wire_of(kafka))


def test_life_of_a_share_group(kafka):
    check_membership(wire_of(kafka))


def test_group_and_state_survive_pruning_and_a_restart(kafka):
    wire = wire_of(kafka)
    epoch, _ = wire.join("a", 2)
    wire.heartbeat("a", -1)
    for offset in range(1, 10):
        assert wire.write(offset, (20, 20 + offset, ACKNOWLEDGED, 1)) == 0
    earliest = ListOffsetsRequest(-1, 0, [ListOffsetsTopic("__share_group_state", [ListOffsetsPartition(0, timestamp=-2)])])

    def is_pruned():
        kafka.advance(minutes=6)
        return send(kafka.bootstrap, earliest).topics[0].partitions[0].offset > 10

    wait_until(is_pruned)
    # An empty share group does not expire with `offsets.retention.minutes`.
    kafka.advance(days=8)
    epoch, _ = wire.join("a", 2)
    kafka.stop()
    kafka.start()

    assert wire.heartbeat("a", epoch).member_epoch == epoch
    assert (wire.read(), wire.read(partition=1)) == ((9, [(20, 29, ACKNOWLEDGED, 1)]), (-1, []))


def test_silent_member_expires_and_the_size_is_limited(kafka):
    wire = wire_of(kafka)
    wire.join("a", 2)
    wire.join("b", 1)
    assert wire.heartbeat("c", 0, [wire.topic]).error_code == ErrorCode.GROUP_MAX_SIZE_REACHED

    kafka.advance(seconds=46)

    wait_until(lambda: wire.describe().group_state == "Empty")


def test_group_follows_new_partitions_and_topic_deletion(kafka):
    wire = wire_of(kafka)
    wire.join("a", 2)
    send(kafka.bootstrap, CreatePartitionsRequest([CreatePartitionsTopic(wire.topic, 3, None)], 10_000))
    wire.join("a", 3)
    # With `latest`, the new partition would skip the records that arrive before its first fetch.
    assert (wire.read(partition=1), wire.read(partition=2)) == ((-1, []), (0, []))

    send(kafka.bootstrap, DeleteTopicsRequest(topics=[DeleteTopicState(wire.topic)], timeout_ms=10_000))

    wire.join("a", 0)
    assert (wire.offsets(), wire.read()) == ({}, ErrorCode.INVALID_REQUEST)


def test_stale_state_of_an_earlier_group_does_not_block_initialization(kafka):
    wire = wire_of(kafka)
    assert wire.initialize(3, 5) == 0

    wire.join("a", 2)

    assert wire.read() == (-1, [])


def test_share_version_gates_the_apis(kafka):
    wire = wire_of(kafka)
    assert send(kafka.bootstrap, UpdateFeaturesRequest(10_000, [FeatureUpdateKey("share.version", 0, upgrade_type=2)])).error_code == 0

    wait_until(lambda: wire.describe().error_code == ErrorCode.UNSUPPORTED_VERSION)
    assert wire.heartbeat("a", 0, ["t"]).error_code == wire.alter({0: 0}) == wire.delete_offsets() == ErrorCode.UNSUPPORTED_VERSION


def test_admin_creates_a_group_by_setting_its_offsets(kafka):
    wire = wire_of(kafka)
    with Admin(kafka.bootstrap) as admin:
        assert admin.share_groups.set_starts("workers", {TopicPartition(wire.topic, 0): 4}) == {TopicPartition(wire.topic, 0): None}
    assert wire.join("a", 2)
    assert wire.offsets() == {0: (4, 6), 1: (0, 0)}


def test_topic_acls_apply_to_membership_and_offsets():
    authorizer = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": True,
    }
    with Kafka(SETTINGS | authorizer) as kafka:
        wire = wire_of(kafka)
        wire.join("a", 2)
        # Any ACL on the topic denies the principals that it does not name.
        acl = AclCreation(ResourceKind.TOPIC, wire.topic, 3, "User:other", "*", AclOperation.ALL, 3)
        assert send(kafka.bootstrap, CreateAclsRequest([acl])).results[0].error_code == 0

        denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert wire.heartbeat("b", 0, [wire.topic]).error_code == wire.describe().error_code == denied
        assert wire.offsets() == {}
        wire.heartbeat("a", -1)
        assert (wire.alter({0: 3}), wire.delete_offsets()) == ({0: denied}, denied)
        assert wire.read() == (-1, [])


def test_metrics_count_members_and_stored_partitions():
    settings = SETTINGS | {"share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}
    with NodeInProcess({name: str(value) for name, value in settings.items()}, metrics=ANYWHERE) as node:
        address = f"127.0.0.1:{node.port}"
        with Admin(address) as admin:
            admin.create_topics({"jobs": NewTopic(2)}).all()
        ShareWire(address, "workers", "jobs").join("a", 2)
        metrics = scraped(node)

    assert (metrics["odradek_sharegroup_members"], metrics["odradek_share_coordinator_partitions"]) == ({("workers",): 1}, {(): 2})
    assert metrics["kafka_consumergroup_members"] == {}


def test_three_nodes_route_to_remote_coordinators_and_fail_over():
    with KafkaCluster(3, SETTINGS | {"share.coordinator.state.topic.num.partitions": 3}) as cluster:
        for group in ("x", "y", "z"):
            check_membership(wire_of(cluster, group))
        wire = wire_of(cluster)
        wire.join("a", 2)
        assert wire.write(2, (4, 6, ACKNOWLEDGED, 1)) == 0
        lookup = FindCoordinatorRequest(key_type=2, coordinator_keys=[f"workers:{uuid_to_text(wire.topic_id)}:0"])
        node_id = send(wire.address, lookup).coordinators[0].node_id

        cluster.nodes[node_id].stop()

        wire.address = cluster.nodes[node_id % 3 + 1].client_address
        assert wire.read() == (2, [(4, 6, ACKNOWLEDGED, 1)])
        wait_until(lambda: wire.offsets()[0] == (2, 8))
