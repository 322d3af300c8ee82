"""Clusters and ports that are wrong in the ways in which they usually are, and what the doctor says of each."""

from __future__ import annotations

import asyncio
import socket
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.run import findings
from odradek.client.connection.core.address import Address
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from odradek.protocol.messages.describe_cluster import DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
    ReplicaState,
)
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponseGroup
from odradek.protocol.messages.sasl_handshake import SaslHandshakeRequest
from tests.client.scripted_broker import HangUp, ScriptedBroker
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port
from tests.support.shell_line import run_line

TIMEOUT_S = 20.0
# For what never responds.
SHORT_S = 0.2
Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


def examined(*addresses: Address) -> list[Finding]:
    async def run() -> list[Finding]:
        return [finding async for finding in findings(addresses, TIMEOUT_S)]

    return asyncio.run(run())


def ailments(found: list[Finding]) -> list[str]:
    return [f"{finding.what} -> {finding.help_line}" for finding in found if not finding.is_well]


@asynccontextmanager
async def server(serve: Serve, context: ssl.SSLContext | None = None) -> AsyncIterator[Address]:
    started = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)
    async with started:
        yield Address("127.0.0.1", started.sockets[0].getsockname()[1])


def of_server(serve: Serve, context: ssl.SSLContext | None = None, *, timeout_s: float = TIMEOUT_S) -> list[str]:
    async def run() -> list[str]:
        async with server(serve, context) as address:
            return ailments([finding async for finding in findings([address], timeout_s)])

    return asyncio.run(run())


class Cluster:
    """A broker that can be wrong about itself."""

    def __init__(self, *, advertised: Address | None = None, leader_id: int = 1, is_fenced: bool = False, ahead_ms: int = 0) -> None:
        self.advertised = advertised
        self.leader_id = leader_id
        self.is_fenced = is_fenced
        self.ahead_ms = ahead_ms
        self.has_coordinator = True
        self.copies_of_offsets = 1
        self.apis: ApiVersionsResponse | None = None
        self.hangs_up_on: tuple[type[Message], ...] = ()
        self.port = 0
        self.cluster_id = "c"
        self.quorum_epoch = 1
        self.replicas = [1]
        self.configs: dict[str, str] = {}
        self.fenced_port = 0
        self.other_brokers: list[MetadataResponseBroker] = []

    def respond(self, request: Message, version: int) -> Message | None:
        host, port = self.advertised or Address("127.0.0.1", self.port)
        if isinstance(request, self.hangs_up_on):
            raise HangUp
        match request:
            case ApiVersionsRequest():
                return self.apis
            case DescribeConfigsRequest():
                factor = DescribeConfigsResourceResult(name="offsets.topic.replication.factor", value=str(self.copies_of_offsets))
                requested = self.configs.keys() & request.resources[0].configuration_keys
                others = [DescribeConfigsResourceResult(name=name, value=self.configs[name]) for name in requested]
                return DescribeConfigsResponse(
                    results=[DescribeConfigsResult(resource_type=4, resource_name="1", configs=[factor, *others])]
                )
            case DescribeAclsRequest():
                return DescribeAclsResponse(error_code=ErrorCode.SECURITY_DISABLED)
            case DescribeClusterRequest():
                brokers = [
                    DescribeClusterBroker(1, host, port),
                    DescribeClusterBroker(2, host, self.fenced_port or port, is_fenced=self.is_fenced),
                ]
                return DescribeClusterResponse(cluster_id=self.cluster_id, brokers=brokers[: 1 + self.is_fenced])
            case MetadataRequest():
                partitions = [
                    MetadataResponsePartition(partition_index=0, leader_id=self.leader_id, replica_nodes=self.replicas, isr_nodes=[1])
                ]
                topics = [MetadataResponseTopic(name="orders", partitions=partitions)]
                return MetadataResponse(
                    brokers=[MetadataResponseBroker(1, host, port), *self.other_brokers], controller_id=1, topics=topics
                )
            case FindCoordinatorRequest() if not self.has_coordinator:
                found = [Coordinator(key, -1, "", -1, ErrorCode.COORDINATOR_NOT_AVAILABLE) for key in request.coordinator_keys]
                return FindCoordinatorResponse(coordinators=found)
            case OffsetFetchRequest():
                return OffsetFetchResponse(groups=[OffsetFetchResponseGroup(group_id=group.group_id) for group in request.groups])
            case DescribeQuorumRequest():
                now_ms = time.time_ns() // 1_000_000 + self.ahead_ms
                leader = ReplicaState(replica_id=1, log_end_offset=1, last_fetch_timestamp=now_ms, last_caught_up_timestamp=now_ms)
                partition = DescribeQuorumResponsePartitionData(
                    leader_id=1, leader_epoch=self.quorum_epoch, high_watermark=1, current_voters=[leader]
                )
                return DescribeQuorumResponse(topics=[DescribeQuorumResponseTopicData("__cluster_metadata", [partition])])
        return None


def of_cluster(cluster: Cluster, timeout_s: float = TIMEOUT_S) -> list[Finding]:
    async def run() -> list[Finding]:
        async with ScriptedBroker(cluster.respond) as broker:
            cluster.port = broker.port
            return [finding async for finding in findings([broker.address], timeout_s)]

    return asyncio.run(run())


def test_healthy_cluster_has_nothing_to_complain_of() -> None:
    found = of_cluster(Cluster())

    assert ailments(found) == []
    assert "the clocks agree" in found[-1].what


def test_lost_quorum_is_named_by_doctor_and_status(monkeypatch):
    monkeypatch.setattr("odradek.client.admin.broker_problems.QUORUM_ATTEMPTS_MAX", 1)
    cluster = Cluster()
    cluster.hangs_up_on = (DescribeQuorumRequest,)

    async def run_status():
        async with ScriptedBroker(cluster.respond) as broker:
            cluster.port = broker.port
            return await asyncio.to_thread(run_line, f"odradek cluster status -b {broker.address}")

    (ailment,) = ailments(of_cluster(cluster))
    status = asyncio.run(run_status())

    assert ailment.startswith("the controller quorum does not respond")
    assert "problem: the controller quorum does not respond" in status.out
    assert status.code == 1


@pytest.mark.parametrize("has_quorum", [True, False])
def test_dead_broker_is_not_advised_to_advertise_the_survivor(monkeypatch, has_quorum):
    cluster = Cluster()
    cluster.other_brokers = [MetadataResponseBroker(2, "127.0.0.1", free_port())]
    if not has_quorum:
        monkeypatch.setattr("odradek.client.admin.broker_problems.QUORUM_ATTEMPTS_MAX", 1)
        cluster.hangs_up_on = (DescribeQuorumRequest,)

    dead, *others = ailments(of_cluster(cluster))

    assert "nothing is listening -> start the broker" in dead
    assert [ailment.split(",")[0] for ailment in others] == ([] if has_quorum else ["the controller quorum does not respond"])


def test_fenced_broker_counts_for_the_replication_factor():
    cluster = Cluster(is_fenced=True)
    cluster.copies_of_offsets = 2

    (ailment,) = ailments(of_cluster(cluster))

    assert ailment.startswith("brokers 2 are registered and do not respond")


def test_under_replication_is_a_warning() -> None:
    cluster = Cluster()
    cluster.replicas = [1, 2]

    labels = {finding.what: finding.label for finding in of_cluster(cluster) if finding.label != "ok"}

    assert labels == {"under-replicated partitions: 1": "WARN"}


@pytest.mark.parametrize("is_listed", [True, False], ids=["bootstrap", "fenced"])
@pytest.mark.parametrize(("cluster_id", "expected"), [("other", "{} is in other"), ("c", "run as a second cluster: {} ")])
def test_second_cluster_at_the_address_of_a_member_is_reported(monkeypatch, is_listed: bool, cluster_id: str, expected: str) -> None:
    monkeypatch.setattr("odradek.cli.doctor.split_checks.PROMPT_S_MAX", TIMEOUT_S)
    rebuilt, stray = Cluster(is_fenced=not is_listed), Cluster()
    rebuilt.quorum_epoch = 60_000_000
    stray.cluster_id = cluster_id

    async def run() -> None:
        async with ScriptedBroker(rebuilt.respond) as first, ScriptedBroker(stray.respond) as second:
            rebuilt.port = first.port
            rebuilt.fenced_port = stray.port = second.port
            addresses = [first.address, second.address] if is_listed else [first.address]
            (ailment,) = ailments([finding async for finding in findings(addresses, TIMEOUT_S)])
            assert expected.format(second.address) in ailment

    asyncio.run(run())


def test_name_that_nobody_knows_and_port_where_nobody_listens() -> None:
    unknown, closed = ailments(examined(Address("no-such-host.invalid", 9092), Address("127.0.0.1", free_port())))

    assert "cannot resolve no-such-host.invalid" in unknown
    assert "a container" in unknown
    assert "nothing is listening -> start the broker" in closed


def test_port_that_speaks_something_else_is_named() -> None:
    async def http(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(10)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async def silence(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    async def hangs_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    assert "speaks HTTP -> this is the port of a schema registry" in of_server(http)[0]
    assert "does not speak the Kafka protocol -> check the port" in of_server(silence, timeout_s=SHORT_S)[0]
    assert "does not speak the Kafka protocol -> check the port" in of_server(hangs_up)[0]


def test_port_with_tls_is_named(tmp_path: Path) -> None:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(Authority().issue().write(tmp_path / "chain.pem"))

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    assert "speaks TLS -> set security.protocol to SSL" in of_server(serve, context)[0]


def test_broker_that_says_nothing_before_a_login_is_named() -> None:
    cluster = Cluster()
    cluster.hangs_up_on = (MetadataRequest, SaslHandshakeRequest)

    assert "closes the connection after ApiVersions -> it requires SASL" in ailments(of_cluster(cluster))[0]


@pytest.mark.parametrize(
    ("host", "why"), [("127.0.0.1", "nothing is listening"), ("kafka-of-a-container.invalid", "cannot resolve kafka-of-a-container")]
)
def test_advertised_address_that_leads_nowhere_is_named_with_the_setting(host: str, why: str) -> None:
    (ailment,) = ailments(of_cluster(Cluster(advertised=Address(host, free_port()))))

    assert f"broker 1 advertises {host}" in ailment
    assert why in ailment
    assert "-> set advertised.listeners of that broker" in ailment


def test_partition_without_leader_lost_broker_and_wrong_clock_are_told() -> None:
    assert "1 partitions have no leader: orders-0" in ailments(of_cluster(Cluster(leader_id=-1)))[0]
    assert "brokers 2 are registered and do not respond" in ailments(of_cluster(Cluster(is_fenced=True)))[0]
    assert "60 s ahead of this machine's -> synchronize both clocks with NTP" in ailments(of_cluster(Cluster(ahead_ms=60_000)))[0]


def test_topic_of_offsets_that_cannot_be_made_is_told() -> None:
    without_coordinator, too_many_copies = Cluster(), Cluster()
    without_coordinator.has_coordinator = False
    too_many_copies.copies_of_offsets = 3

    (lost,) = ailments(of_cluster(without_coordinator, SHORT_S * 5))

    assert lost.startswith("consumer groups have no coordinator")
    assert "__consumer_offsets has no leader, or cannot be created" in lost
    assert ailments(of_cluster(too_many_copies)) == [
        "__consumer_offsets cannot be created: its replication factor is 3, but the cluster has 1 broker -> "
        "set offsets.topic.replication.factor to 1 on every broker, or start more"
    ]


@pytest.mark.parametrize(
    ("apis", "ailment"),
    [
        (
            [ApiVersion(3, 0, 5), ApiVersion(1, 0, 3)],
            "is older than Kafka 2.1: it supports FetchRequest up to version 3, and this client needs at least 4",
        ),
        ([ApiVersion(3, 90, 99)], "is too new: it requires MetadataRequest version 90 or later, and this client supports up to 13"),
        ([ApiVersion(1, 0, 17)], "is a controller"),
    ],
)
def test_broker_of_another_time_or_kind_is_named(apis: list[ApiVersion], ailment: str) -> None:
    cluster = Cluster()
    cluster.apis = ApiVersionsResponse(api_keys=apis)

    assert ailment in ailments(of_cluster(cluster))[0]


def test_name_whose_first_address_leads_nowhere_is_well_with_a_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    real = socket.getaddrinfo

    def sixth_first(host: str, port: int, *others: int, **options: int) -> list[object]:
        found: list[object] = [*real("127.0.0.1" if host == "localhost" else host, port, *others, **options)]
        return [(socket.AF_INET6, socket.SOCK_STREAM, 6, "", ("::1", port, 0, 0)), *found] if host == "localhost" else found

    monkeypatch.setattr(socket, "getaddrinfo", sixth_first)
    cluster = Cluster()

    async def run() -> list[Finding]:
        async with ScriptedBroker(cluster.respond) as broker:
            cluster.port = broker.port
            return [finding async for finding in findings([Address("localhost", broker.port)], TIMEOUT_S)]

    found = asyncio.run(run())

    assert ailments(found) == []
    assert found[0].help_line is not None
    assert "localhost resolves to ::1 first, where nothing is listening: use 127.0.0.1 in clients" in found[0].help_line
