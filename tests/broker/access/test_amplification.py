"""A long name or a repeated filter does not multiply the work for a request or the size of its response."""

import pytest

from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.broker.fetch.request import read_fetch
from odradek.broker.produce.request import read_frame
from odradek.controller import acl_changes
from odradek.protocol import apis
from odradek.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.protocol.messages.describe_producers import DescribeProducersRequest, TopicRequest
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.protocol.messages.fetch import FetchRequest, FetchTopic
from odradek.protocol.messages.produce import ProduceRequest, TopicProduceData
from odradek.security.acl import AclFilter, AclOperation, PatternType, Permission, ResourceKind
from tests.broker.access.test_request_cost import frame_of
from tests.controller.a_cluster import Cluster
from tests.controller.test_acl_changes import ANY_ENTRY, create, entry
from tests.support.node_in_process import NodeInProcess

LONGEST = "n" * 32_767


def one_byte_longer(data):
    """Return `data` with a compact string of 32,768 bytes in place of `LONGEST`, which the encoder would reject."""
    return data.replace(b"\x80\x80\x02n", b"\x81\x80\x02nn")


def test_produce_and_fetch_reject_names_longer_than_a_kafka_string():
    produce = frame_of(ProduceRequest(topic_data=[TopicProduceData(name=LONGEST)]), 12)
    fetch = bytearray()
    FetchRequest(topics=[FetchTopic(LONGEST)]).encode(fetch, 12)

    for data, read in (
        (produce, lambda data: read_frame(data, 0, len(data))),
        (bytes(fetch), lambda data: read_fetch(data, 0, len(data), 12)),
    ):
        read(data)
        with pytest.raises(ProtocolViolation, match="at most 32767"):
            read(one_byte_longer(data))


def test_long_topic_name_is_not_repeated_for_each_partition():
    indexes = list(range(100))
    requests = [
        DescribeProducersRequest(topics=[TopicRequest(LONGEST, indexes)]),
        ElectLeadersRequest(topic_partitions=[TopicPartitions(LONGEST, indexes)]),
        AlterPartitionReassignmentsRequest(topics=[ReassignableTopic(LONGEST, [ReassignablePartition(index, [1]) for index in indexes])]),
    ]
    with NodeInProcess() as node:
        client = node.client()
        for request in requests:
            encoded = bytearray()
            client.request(request, apis.response_type(request.API_KEY), 0).encode(encoded, 0)
            assert len(LONGEST) < len(encoded) < 3 * len(LONGEST), request.NAME
        client.close()


@pytest.fixture
def cluster():
    cluster = Cluster(has_authorizer=True)
    create(cluster, *(entry(f"topic-{number}") for number in range(50)))
    return cluster


def test_repeated_acl_filters_are_limited(cluster, monkeypatch):
    monkeypatch.setattr(acl_changes, "MATCHES_MAX", 100)

    assert len(acl_changes.decide_delete_acls(cluster.image, DeleteAclsRequest([ANY_ENTRY] * 2)).records) == 50
    with pytest.raises(RequestRefused, match="excessively large"):
        acl_changes.decide_delete_acls(cluster.image, DeleteAclsRequest([ANY_ENTRY] * 3))


def test_acl_filter_with_a_name_is_compared_only_with_acls_of_that_name(cluster, monkeypatch):
    compared = []
    monkeypatch.setattr(AclFilter, "matches", lambda _, acl: compared.append(acl.name))
    named = DeleteAclsFilter(ResourceKind.ANY, "topic-7", PatternType.ANY, "User:anna", None, AclOperation.ANY, Permission.ANY)

    acl_changes.decide_delete_acls(cluster.image, DeleteAclsRequest([named]))

    assert compared == ["topic-7"]
