"""Clients with quotas: the response says how long the node will not listen, and it does not (KIP-219)."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.quorum.controller_link import ControllerLink
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.net.peer_client import SOFTWARE_NAME
from odradek.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasRequestEntityData,
    AlterClientQuotasRequestEntryData,
    AlterClientQuotasResponse,
    OpData,
)
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest, CreateAclsResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline
from tests.support.wire_client import WireClient

# Two windows: what a client did in the last second counts, and no more.
SETTINGS = {"quota.window.num": "2"}
VALUE = bytes(2_000)


@pytest.fixture
def node() -> Iterator[NodeInProcess]:
    with NodeInProcess(SETTINGS) as node:
        yield node


@pytest.fixture
def client(node: NodeInProcess) -> Iterator[WireClient]:
    client = node.client()
    made = client.request(CreateTopicsRequest([CreatableTopic("orders", 1, 1)]), CreateTopicsResponse, 7)
    assert made.topics[0].error_code == ErrorCode.NONE
    yield client
    client.close()


def limit(client: WireClient, key: str, value: float | None, kind: str = "client-id", name: str | None = None) -> None:
    """For everybody, or for `name`."""
    bearer = AlterClientQuotasRequestEntityData(kind, name)
    entry = AlterClientQuotasRequestEntryData([bearer], [OpData(key, value or 0.0, value is None)])
    response = client.request(AlterClientQuotasRequest([entry]), AlterClientQuotasResponse, 1)
    assert [it.error_code for it in response.entries] == [ErrorCode.NONE]


def produce(client: WireClient, version: int = 9) -> ProduceResponse:
    batch = encode_batch([Record(0, 1_000, None, VALUE, ())])
    topic = TopicProduceData("orders", partition_data=[PartitionProduceData(0, batch)])
    response = client.request(ProduceRequest(None, -1, 5_000, [topic]), ProduceResponse, version)
    assert response.responses[0].partition_responses[0].error_code == ErrorCode.NONE
    return response


def fetch(client: WireClient, version: int = 12) -> FetchResponse:
    partition = FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
    return client.request(FetchRequest(max_bytes=1 << 20, topics=[FetchTopic("orders", partitions=[partition])]), FetchResponse, version)


def size_of(response: FetchResponse) -> int:
    return len(response.responses[0].partitions[0].records or b"")


def is_served(client: WireClient) -> bool:
    """Waits until the node responds to a request that takes no time."""
    return client.request(ApiVersionsRequest("test", "1"), ApiVersionsResponse, 3).error_code == ErrorCode.NONE


def silence_ms(client: WireClient, since_s: float) -> float:
    """How long the node has listened to nothing, at most. `since_s` is before the request after which it has not: a busy machine may give
    us the response late.
    """
    assert is_served(client)
    return (time.monotonic() - since_s) * 1_000


def test_producer_that_was_too_fast_waits_as_long_as_it_is_told(client: WireClient) -> None:
    assert produce(client).throttle_time_ms == 0
    limit(client, "producer_byte_rate", 1_600.0)

    began_s = time.monotonic()
    told_ms = produce(client).throttle_time_ms

    assert 0 < told_ms < 1_000
    assert silence_ms(client, began_s) >= told_ms - 50


def test_consumer_is_sent_no_more_than_its_limit_and_waits_afterwards(client: WireClient) -> None:
    for _ in range(4):
        produce(client)
    limit(client, "consumer_byte_rate", 4_500.0)

    first, began_s = fetch(client), time.monotonic()
    second = fetch(client)

    assert len(VALUE) < size_of(first) <= 4_500
    assert (first.throttle_time_ms, second.responses) == (0, [])
    assert second.throttle_time_ms > 0
    assert silence_ms(client, began_s) >= second.throttle_time_ms - 50
    # What it did not get the first time does not count.
    deadline = Deadline()
    while not (again := fetch(client)).responses:
        assert deadline.is_ahead
    assert size_of(again) == size_of(first)


def test_consumer_gets_a_batch_that_alone_is_more_than_its_limit(client: WireClient) -> None:
    produce(client)
    limit(client, "consumer_byte_rate", 1_000.0)

    response = fetch(client)

    assert size_of(response) > len(VALUE)
    assert response.throttle_time_ms > 0


def test_client_that_keeps_the_node_busy_waits_a_window_at_most(client: WireClient) -> None:
    limit(client, "request_percentage", 0.000_1)

    began_s = time.monotonic()
    told_ms = client.request(MetadataRequest(None), MetadataResponse, 12).throttle_time_ms

    assert told_ms == 1_000
    assert silence_ms(client, began_s) >= told_ms - 50


def test_nobody_waits_any_more_when_the_last_quota_is_gone(client: WireClient) -> None:
    limit(client, "producer_byte_rate", 1_900.0)
    assert produce(client).throttle_time_ms > 0
    limit(client, "producer_byte_rate", None)

    assert [produce(client).throttle_time_ms for _ in range(5)] == [0] * 5


def test_topics_beyond_the_permits_are_refused_until_there_are_more(client: WireClient) -> None:
    """10 windows of 1 second at 1 permit a second; the first request may use them up (KIP-599)."""
    limit(client, "controller_mutation_rate", 1.0)

    def create(*names: str, partitions: int) -> tuple[list[int], int]:
        response = client.request(CreateTopicsRequest([CreatableTopic(name, partitions, 1) for name in names]), CreateTopicsResponse, 7)
        return [topic.error_code for topic in response.topics], response.throttle_time_ms

    began_s = time.monotonic()
    codes, told_ms = create("a", "b", partitions=12)

    assert codes == [ErrorCode.NONE, ErrorCode.THROTTLING_QUOTA_EXCEEDED]
    assert 0 < told_ms <= 1_000
    assert silence_ms(client, began_s) >= told_ms - 50
    # A name that is taken costs nothing.
    assert create("a", partitions=5)[0] == [ErrorCode.TOPIC_ALREADY_EXISTS]
    assert create("b", partitions=1)[0] == [ErrorCode.NONE]


def test_large_request_is_sliced_under_a_mutation_quota(client: WireClient, monkeypatch: pytest.MonkeyPatch) -> None:
    limit(client, "controller_mutation_rate", 1_000.0)
    sizes = []
    request = ControllerLink.request

    def counted(link, message, context):
        sizes.append(len(message.topics))
        return request(link, message, context)

    monkeypatch.setattr(ControllerLink, "request", counted)
    response = client.request(CreateTopicsRequest([CreatableTopic(name, 26, 1) for name in "ab"]), CreateTopicsResponse, 7)

    assert [topic.error_code for topic in response.topics] == [ErrorCode.NONE] * 2
    assert sizes == [1, 1]


def test_connections_are_closed_when_their_address_opens_too_many_a_second(node: NodeInProcess, client: WireClient) -> None:
    """KIP-612; a burst may use up what the seconds before it have left."""
    limit(client, "connection_creation_rate", 1.0, "ip", "127.0.0.2")

    fast = [WireClient("127.0.0.1", node.port, source_host="127.0.0.2") for _ in range(30)]

    assert is_served(fast[0])
    assert fast[-1].is_closed_by_peer()
    assert is_served(client)
    for one in fast:
        one.close()


def test_only_a_node_with_cluster_action_is_exempt() -> None:
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    with NodeInProcess(SETTINGS | settings) as node, ExitStack() as stack:

        def connect(software_name: str) -> WireClient:
            client = stack.enter_context(closing(node.client()))
            client.request(ApiVersionsRequest(software_name, "1"), ApiVersionsResponse, 3)
            return client

        admin, peer = connect("test"), connect(SOFTWARE_NAME)
        admin.request(CreateTopicsRequest([CreatableTopic("orders", 1, 1)]), CreateTopicsResponse, 7)
        limit(admin, "producer_byte_rate", 100.0)
        limit(admin, "consumer_byte_rate", 100.0)
        assert [produce(peer).throttle_time_ms for _ in range(3)] == [0, 0, 0]
        assert size_of(fetch(peer)) > 3 * len(VALUE)
        assert produce(connect("test")).throttle_time_ms > 0

        denial = AclCreation(ResourceKind.CLUSTER, CLUSTER_NAME, 3, "User:ANONYMOUS", "*", AclOperation.CLUSTER_ACTION, 2)
        assert admin.request(CreateAclsRequest([denial]), CreateAclsResponse, 3).results[0].error_code == ErrorCode.NONE
        assert produce(peer).throttle_time_ms > 0
        assert produce(connect(SOFTWARE_NAME)).throttle_time_ms > 0
