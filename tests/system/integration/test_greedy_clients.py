"""One client cannot take the node from others. The node is a process of its own, whose memory is capped a little above what it needs, and a
neighbour from another address is served all the while: its requests have a time limit, beyond which the test fails.

The limits are set low here, so that little is sent; by default they are far above what people bring.
"""

from __future__ import annotations

import resource
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from tests.support.certificates import Authority
from tests.support.odradek_node import OdradekNode, free_port
from tests.support.raw_produce import batch_of, produce
from tests.support.wire_client import WireClient
from tests.system.conformance.eventually import assert_eventually

MEGABYTE: Final = 1 << 20
# Above what the node has when the first test begins. All that is tried here is several times as much.
MEMORY_MORE_MAX: Final = 400 * MEGABYTE
NEIGHBOUR_WAITS_S_MAX: Final = 15
GREEDY_HOST: Final = "127.0.0.1"
NEIGHBOUR_HOST: Final = "127.0.0.2"
METADATA_VERSION: Final = 12
TOPICS_MAX: Final = 30
GROUPS_MAX: Final = 20
CONNECTIONS_MAX: Final = 150
SETTINGS: Final = {
    "socket.send.buffer.bytes": "65536",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "group.initial.rebalance.delay.ms": "0",
    "max.connections.per.ip": str(CONNECTIONS_MAX),
    "odradek.login.max.ms": "1000",
    "odradek.request.max.ms": "1000",
    "odradek.request.max.names": "10000",
    "odradek.unsent.responses.max.bytes": str(20 * MEGABYTE),
    "odradek.auto.create.topics.max": str(TOPICS_MAX),
    "odradek.groups.per.partition.max": str(GROUPS_MAX),
    "odradek.opened.batch.max.bytes": str(2 * MEGABYTE),
}


class Neighbour:
    """Somebody who wants little, and gets it."""

    def __init__(self, host: str, port: int) -> None:
        self._address = (host, port)
        self._wire = self._connect()
        self.is_served()

    def _connect(self) -> WireClient:
        return WireClient(*self._address, timeout_s=NEIGHBOUR_WAITS_S_MAX, source_host=NEIGHBOUR_HOST)

    def is_served(self) -> None:
        """By the connection that it has, and by a new one."""
        newcomer = self._connect()
        for wire in (self._wire, newcomer):
            written = produce(wire, "good", 0, batch_of([b"x"], timestamp_ms=time.time_ns() // 1_000_000))
            assert ErrorCode(written.error_code) is ErrorCode.NONE
        newcomer.close()


class Greedy:
    """Where the node listens, for whoever wants too much."""

    def __init__(self, node: OdradekNode, secured_port: int) -> None:
        host, port = node.bootstrap.split(":")
        self.address = (host, int(port))
        self.secured_address = (host, secured_port)
        self.node = node

    def connect(self) -> WireClient:
        return WireClient(*self.address, timeout_s=NEIGHBOUR_WAITS_S_MAX, source_host=GREEDY_HOST)

    def open(self, address: tuple[str, int]) -> socket.socket:
        return socket.create_connection(address, timeout=NEIGHBOUR_WAITS_S_MAX, source_address=(GREEDY_HOST, 0))


@pytest.fixture(scope="module")
def greedy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Greedy]:
    directory = tmp_path_factory.mktemp("greedy")
    certificate = Authority().issue().write(directory / "node.pem")
    secured, controller = free_port(), free_port()
    node = OdradekNode(
        directory,
        SETTINGS
        | {
            "listeners": f"PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:{secured},CONTROLLER://127.0.0.1:{controller}",
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{controller}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "ssl.keystore.location": certificate,
        },
    )
    node.start()
    yield Greedy(node, secured)
    node.stop()


@pytest.fixture(scope="module")
def neighbour(greedy: Greedy) -> Neighbour:
    wire = greedy.connect()
    configs = [CreatableTopicConfig(name="compression.type", value="uncompressed")]
    topics = [CreatableTopic(name="good", num_partitions=1, replication_factor=1)]
    topics.append(CreatableTopic(name="opened", num_partitions=1, replication_factor=1, configs=configs))
    created = wire.request(CreateTopicsRequest(topics=topics), CreateTopicsResponse, 7)
    assert [topic.error_code for topic in created.topics] == [0, 0]
    found = FindCoordinatorRequest(key="g", key_type=0)
    assert_eventually(lambda: ErrorCode(wire.request(found, FindCoordinatorResponse, 2).error_code), ErrorCode.NONE)
    wire.close()
    neighbour = Neighbour(*greedy.address)
    size = int(Path(f"/proc/{greedy.node.process_id}/statm").read_text().split()[0]) * resource.getpagesize() + MEMORY_MORE_MAX
    resource.prlimit(greedy.node.process_id, resource.RLIMIT_AS, (size, size))
    return neighbour


def is_ended(connection: socket.socket) -> bool:
    """Wait for the node to end a connection, whatever it says before."""
    try:
        while connection.recv(1 << 16):
            pass
    except ConnectionResetError:
        pass
    except TimeoutError:
        return False
    return True


@pytest.mark.parametrize("said", [b"", b"\x16\x03\x01\x02\x00\x01"], ids=["nothing", "the beginning of TLS"])
def test_client_is_disconnected_when_it_does_not_get_through_with_its_handshake(greedy: Greedy, neighbour: Neighbour, said: bytes) -> None:
    connections = [greedy.open(greedy.secured_address) for _ in range(100)]
    for connection in connections:
        connection.sendall(said)
    neighbour.is_served()

    assert [is_ended(connection) for connection in connections] == [True] * len(connections)


def test_client_is_disconnected_when_its_request_does_not_come(greedy: Greedy, neighbour: Neighbour) -> None:
    """Together they announce ten gigabytes. What was sent of them is kept, and no more."""
    connections = [greedy.open(greedy.address) for _ in range(100)]
    for connection in connections:
        connection.sendall((99 * MEGABYTE).to_bytes(4, "big") + b"\0" * 1000)
    neighbour.is_served()

    assert [is_ended(connection) for connection in connections] == [True] * len(connections)


def test_client_is_disconnected_when_it_reads_no_responses(greedy: Greedy, neighbour: Neighbour) -> None:
    """Each response has 8 MB, which is twice Linux's largest send buffer, but less than the node's limit."""
    names = [MetadataRequestTopic(name=str(number).zfill(8_000)) for number in range(1_000)]
    request = MetadataRequest(topics=names, allow_auto_topic_creation=False)
    wires = [greedy.connect() for _ in range(8)]
    for wire in wires:
        wire.send(request, METADATA_VERSION)
        neighbour.is_served()

    # Reading before the node has handled the requests would keep the unsent responses below the limit.
    assert_eventually(lambda: "odradek.unsent.responses.max.bytes" in greedy.node.log_tail(), True)
    assert any(map(was_cut_off, wires))
    for wire in wires:
        wire.close()


def was_cut_off(wire: WireClient) -> bool:
    """Whether the connection ends before the whole response has arrived."""
    try:
        wire.receive(MetadataResponse, METADATA_VERSION)
    except ConnectionError:
        return True
    return False


def test_client_is_disconnected_when_it_names_too_many_topics(greedy: Greedy, neighbour: Neighbour) -> None:
    wire = greedy.connect()
    topics = [MetadataRequestTopic(name="x")] * 5_000_000
    frame = bytearray(b"\0\x03\0\x08\0\0\0\x01\0\x01x") + len(topics).to_bytes(4, "big") + b"\0\x01x" * len(topics) + b"\0\0\0"

    wire.send_raw(bytes(frame))
    neighbour.is_served()

    assert wire.is_closed_by_peer()
    assert_eventually(lambda: "odradek.request.max.names=10000" in greedy.node.log_tail(), True)


def test_topics_are_made_no_more_by_asking_when_there_are_enough(greedy: Greedy, neighbour: Neighbour) -> None:
    wire = greedy.connect()
    codes = []
    for number in range(TOPICS_MAX):
        asked = MetadataRequest(topics=[MetadataRequestTopic(name=f"asked-for-{number}")])
        codes.append(ErrorCode(wire.request(asked, MetadataResponse, METADATA_VERSION).topics[0].error_code))
    every = wire.request(MetadataRequest(topics=None), MetadataResponse, METADATA_VERSION)
    wire.close()
    neighbour.is_served()

    assert len(every.topics) == TOPICS_MAX
    assert codes[-1] is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert_eventually(lambda: "odradek.auto.create.topics.max" in greedy.node.log_tail(), True)


def join(wire: WireClient, group: str) -> int:
    protocols = [JoinGroupRequestProtocol(name="range", metadata=b"")]
    request = JoinGroupRequest(
        group_id=group, session_timeout_ms=30_000, rebalance_timeout_ms=30_000, protocol_type="consumer", protocols=protocols
    )
    return wire.request(request, JoinGroupResponse, 5).error_code


def beat(wire: WireClient, group: str, *, member_id: str = "m", expression: str | None = None) -> int:
    request = ConsumerGroupHeartbeatRequest(
        group_id=group,
        member_id=member_id,
        member_epoch=0,
        rebalance_timeout_ms=30_000,
        subscribed_topic_names=["good"],
        subscribed_topic_regex=expression,
        topic_partitions=[],
    )
    return wire.request(request, ConsumerGroupHeartbeatResponse, 1).error_code


def commit(wire: WireClient, group: str) -> int:
    topics = [OffsetCommitRequestTopic(name="good", partitions=[OffsetCommitRequestPartition(partition_index=0, committed_offset=1)])]
    return wire.request(OffsetCommitRequest(group_id=group, topics=topics), OffsetCommitResponse, 8).topics[0].partitions[0].error_code


def test_groups_are_refused_when_there_are_enough(greedy: Greedy, neighbour: Neighbour) -> None:
    wire = greedy.connect()
    ways: list[Callable[[WireClient, str], int]] = [join, beat, commit]

    first = [commit(wire, f"group-{number}") for number in range(GROUPS_MAX)]
    codes = [ErrorCode(way(wire, "one-too-many")) for way in ways]
    known = commit(wire, "group-0")
    wire.close()
    neighbour.is_served()

    assert (first, known) == ([0] * GROUPS_MAX, 0)
    assert codes == [ErrorCode.GROUP_MAX_SIZE_REACHED] * 3


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD])
def test_batch_is_refused_when_it_is_too_much_to_open(greedy: Greedy, neighbour: Neighbour, codec: Codec) -> None:
    """Records are decoded only to report the invalid ones, so the many small records have a timestamp in the far future."""
    now_ms = time.time_ns() // 1_000_000
    large = encode_batch([Record(0, now_ms, None, b"\0" * 20 * MEGABYTE, ())], compression=codec)
    many = encode_batch([Record(number, 2 * now_ms, None, b"", ()) for number in range(10_000)], compression=codec)
    wire = greedy.connect()

    codes = [ErrorCode(produce(wire, "opened", 0, batch).error_code) for batch in (large, many)]
    wire.close()
    neighbour.is_served()

    assert codes == [ErrorCode.MESSAGE_TOO_LARGE] * 2


def test_expression_takes_no_time_whatever_it_is(greedy: Greedy, neighbour: Neighbour) -> None:
    """Others would try `(a+)+$` for years on a name like this."""
    wire = greedy.connect()
    for number, expression in enumerate(("(a+)+$", "(a|aa)+b", "((a{0,100}){0,100}){0,100}", "(" * 10_000 + "a" + ")" * 10_000)):
        beat(wire, "group-0", member_id=f"m{number}", expression=expression)
        neighbour.is_served()
    wire.close()


def test_address_is_refused_when_it_has_enough_connections(greedy: Greedy, neighbour: Neighbour) -> None:
    connections = [greedy.open(greedy.address) for _ in range(CONNECTIONS_MAX + 50)]
    neighbour.is_served()

    assert is_ended(connections[-1])
    for connection in connections:
        connection.close()
    assert_eventually(lambda: f"max.connections.per.ip={CONNECTIONS_MAX}" in greedy.node.log_tail(), True)


def test_requests_wait_at_the_default_limit_on_memory(tmp_path):
    """Each upload announces its size and stalls. The node allocates only what has arrived."""
    node = OdradekNode(tmp_path, {})
    node.start()
    host, port = node.bootstrap.split(":")
    with ExitStack() as stack:
        stack.callback(node.stop)
        uploads = [stack.enter_context(socket.create_connection((host, int(port)))) for _ in range(6)]
        for upload in uploads[:5]:
            upload.sendall((100 * MEGABYTE).to_bytes(4, "big") + bytes(20 * MEGABYTE))

        uploads[5].settimeout(2)
        with pytest.raises(TimeoutError):
            uploads[5].sendall((100 * MEGABYTE).to_bytes(4, "big") + bytes(20 * MEGABYTE))

        uploads[0].close()
        uploads[5].settimeout(NEIGHBOUR_WAITS_S_MAX)
        uploads[5].sendall(bytes(20 * MEGABYTE))
