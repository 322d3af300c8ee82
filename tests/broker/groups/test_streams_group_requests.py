"""Streams groups on a whole node: protocol gates, ACLs, failed topic creation and a restart."""

from __future__ import annotations

import time
from contextlib import closing

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.metrics.address import MetricsAddress
from odradek.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest, CreateAclsResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse
from odradek.protocol.messages.streams_group_describe import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatResponse
from odradek.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind
from tests.broker.groups.test_consumers_of_one_node import NOT_YET
from tests.broker.metrics.test_metrics_endpoint import scraped
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline
from tests.support.streams_requests import streams_beat, streams_join, subtopology, tasks_text

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.assignment.interval.ms": "0",
}
LITERAL, DENY, ALLOW, SAFE_DOWNGRADE = 3, 2, 3, 2


def ask(node, request, response_type, version=0):
    with closing(node.client()) as client:
        return client.request(request, response_type, version)


def heartbeat(node, request):
    deadline = Deadline()
    while (response := ask(node, request, StreamsGroupHeartbeatResponse)).error_code in NOT_YET:
        assert deadline.is_ahead, "the coordinator never loaded"
        time.sleep(0.01)
    return response


def describe(node, group_id="app"):
    return ask(node, StreamsGroupDescribeRequest([group_id]), StreamsGroupDescribeResponse).groups[0]


def create_source(node):
    with closing(ClusterWork("127.0.0.1", node.port)) as work:
        work.create_topic("in", 2)


def disabled_apis(node):
    codes = {
        "consumer heartbeat": ask(node, ConsumerGroupHeartbeatRequest("app", "a", 1), ConsumerGroupHeartbeatResponse, 1).error_code,
        "consumer describe": ask(node, ConsumerGroupDescribeRequest(["app"]), ConsumerGroupDescribeResponse).groups[0].error_code,
        "streams heartbeat": heartbeat(node, streams_beat("app", "a", 1)).error_code,
        "streams describe": describe(node).error_code,
    }
    return [name for name, code in codes.items() if code == ErrorCode.UNSUPPORTED_VERSION]


@pytest.mark.parametrize(
    ("protocol", "other", "feature"), [("consumer", "streams", "group.version"), ("streams", "consumer", "streams.version")]
)
def test_protocol_needs_its_feature_level_and_its_setting(protocol, other, feature):
    expected = [f"{protocol} heartbeat", f"{protocol} describe"]
    with NodeInProcess(SETTINGS | {"group.coordinator.rebalance.protocols": f"classic,{other}"}) as node:
        assert disabled_apis(node) == expected
    with NodeInProcess(SETTINGS) as node:
        assert disabled_apis(node) == []
        update = FeatureUpdateKey(feature=feature, max_version_level=0, upgrade_type=SAFE_DOWNGRADE)
        assert ask(node, UpdateFeaturesRequest(feature_updates=[update]), UpdateFeaturesResponse, 2).error_code == ErrorCode.NONE
        assert disabled_apis(node) == expected


def test_topology_needs_describe_and_internal_topics_need_create():
    access = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
    with NodeInProcess(SETTINGS | access) as node:

        def add_acl(kind, name, operation, permission):
            acl = AclCreation(int(kind), name, LITERAL, "User:ANONYMOUS", "*", int(operation), permission)
            assert ask(node, CreateAclsRequest([acl]), CreateAclsResponse, 3).results[0].error_code == ErrorCode.NONE

        create_source(node)
        add_acl(ResourceKind.CLUSTER, CLUSTER_NAME, AclOperation.ALTER, ALLOW)
        add_acl(ResourceKind.TOPIC, "store", AclOperation.DESCRIBE, ALLOW)
        join = streams_join("app", "a", [subtopology("0", ["in"], changelogs=["store"])])
        for _ in range(2):
            (status,) = heartbeat(node, join).status
            assert status.status_detail == "Internal topics are missing: store; Unauthorized to CREATE on topics store."

        add_acl(ResourceKind.TOPIC, "store", AclOperation.CREATE, ALLOW)
        heartbeat(node, join)
        assert tasks_text(heartbeat(node, join).active_tasks) == "0_0 0_1"
        assert describe(node).group_state == "Stable"

        add_acl(ResourceKind.TOPIC, "store", AclOperation.DESCRIBE, DENY)
        assert heartbeat(node, join).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert (describe(node).error_code, describe(node).topology) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, None)


def test_failed_creation_is_reported_and_a_group_survives_a_restart():
    replicated = subtopology("0", ["in"], changelogs=["store"])
    replicated.state_changelog_topics[0].replication_factor = 3
    with NodeInProcess(SETTINGS) as node:
        create_source(node)
        for _ in range(3):
            (status,) = heartbeat(node, streams_join("failing", "a", [replicated])).status
            assert status.status_detail.startswith("Internal topics are missing: store; Creation failed: store (")
        epoch = heartbeat(node, streams_join("app", "a", [subtopology("0", ["in"])])).member_epoch
        before = describe(node)

    with NodeInProcess(SETTINGS, node.filesystem, metrics=MetricsAddress("127.0.0.1", 0)) as node:
        response = heartbeat(node, streams_beat("app", "a", epoch, "0_0 0_1"))
        assert (response.error_code, response.member_epoch, response.active_tasks) == (0, epoch, None)
        assert describe(node) == before
        assert {state: count for (state,), count in scraped(node)["odradek_streams_groups"].items() if count} == {
            "Stable": 1,
            "NotReady": 1,
        }


@pytest.mark.parametrize("protocol", ["consumer", "streams"])
def test_join_of_a_former_classic_member_leaves_an_empty_group_and_its_offsets_alone(protocol):
    with NodeInProcess(SETTINGS) as node, closing(ClusterWork("127.0.0.1", node.port)) as work:
        work.create_topic("in", 2)
        work.commit("app", "in", {0: 7})
        if protocol == "consumer":
            work.join_consumer("app", ["in"], "a")
            work.leave_consumer("app", "a")
        else:
            heartbeat(node, streams_join("app", "a", [subtopology("0", ["in"])]))
            heartbeat(node, streams_beat("app", "a", -1))
        join = JoinGroupRequest(
            group_id="app",
            session_timeout_ms=10_000,
            member_id="former",
            protocol_type="consumer",
            protocols=[JoinGroupRequestProtocol("range", b"")],
        )

        assert ask(node, join, JoinGroupResponse, 9).error_code == ErrorCode.UNKNOWN_MEMBER_ID

        fetch = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id="app", topics=None)])
        (fetched,) = ask(node, fetch, OffsetFetchResponse, 8).groups
        assert [partition.committed_offset for topic in fetched.topics for partition in topic.partitions] == [7]
