"""ListOffsets from the frame: the bytes of the handler, or nothing, and then the handler has the request."""

from __future__ import annotations

import pytest

from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import (
    EARLIEST_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
)
from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.fetch.offsets_path import ListOffsetsPath
from odradek.broker.handlers import list_offsets
from odradek.broker.requests.response_frame import encode_response
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.api_keys import LIST_OFFSETS
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.broker.handlers.test_list_offsets import node_whose_high_watermark_trails
from tests.broker.small_node import SmallNode

VERSIONS = range(ListOffsetsRequest.VERSION_MIN, ListOffsetsRequest.VERSION_MAX + 1)
# That of `SmallNode.context`.
CORRELATION_ID = 77
# Frames lie among others.
BEFORE, BEHIND = b"\xff" * 5, bytes(64)


@pytest.fixture
def node() -> SmallNode:
    """`orders-0` begins at 1, is stable up to 3 and ends at 4; `payments-0` is empty; `copied-0` is led elsewhere."""
    node = SmallNode()
    node.create_topic("orders", leader_epoch=4)
    node.create_topic("payments")
    node.create_topic("copied", leader=2, replicas=(2, 1))
    node.append("orders", b"0", b"1", b"2")
    orders = node.partition("orders")
    open_batch = encode_batch([Record(0, 1, None, b"3")], producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
    orders.log.append(open_batch, 4, 0)
    orders.after_append()
    orders.log.delete_records_before(1)
    assert (orders.log.last_stable_offset, orders.high_watermark) == (3, 4)
    return node


def asking(*questions: tuple[str, int], index: int = 0, leader_epoch: int = -1, **fields: int) -> ListOffsetsRequest:
    topics = [ListOffsetsTopic(topic, [ListOffsetsPartition(index, leader_epoch, timestamp)]) for topic, timestamp in questions]
    return ListOffsetsRequest(**{"replica_id": -1, **fields}, topics=topics)


def frame_of(request: ListOffsetsRequest, version: int) -> bytes:
    out = bytearray(LIST_OFFSETS.to_bytes(2) + version.to_bytes(2) + CORRELATION_ID.to_bytes(4) + b"\x00\x03lag")
    if version >= ListOffsetsRequest.FLEXIBLE_VERSION_MIN:
        # A tagged field that nobody knows.
        out += b"\x01\x09\x02ab"
    request.encode(out, version)
    return bytes(out)


def by_path(node: SmallNode, frame: bytes) -> bytes | None:
    connection = FrameConnection(
        print, connection_id=1, listener_name="PLAINTEXT", client=("::1", 1), dialled=("::1", 2), frame_size_max=100, on_output=print
    )
    path = ListOffsetsPath(node.partitions, None)
    return path.response_to(BEFORE + frame + BEHIND, len(BEFORE), len(BEFORE) + len(frame), FrameChecks(None, connection))


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("timestamp", [LATEST_TIMESTAMP, EARLIEST_TIMESTAMP])
def test_response_is_that_of_the_handler(node: SmallNode, version: int, timestamp: int) -> None:
    context = node.context(LIST_OFFSETS, version)
    requests = [asking(("orders", timestamp), ("payments", timestamp)), asking(("orders", timestamp), leader_epoch=4), asking()]
    if version >= 2:
        requests.append(asking(("orders", timestamp), isolation_level=1))

    for request in requests:
        response = list_offsets.handle(node.as_node, request, context)
        assert isinstance(response, ListOffsetsResponse)
        assert by_path(node, frame_of(request, version)) == encode_response(context, response)


@pytest.mark.parametrize(
    "asked",
    [
        pytest.param(asking(("payments", LATEST_TIMESTAMP), ("orders", 1_000)), id="time"),
        pytest.param(asking(("orders", MAX_TIMESTAMP)), id="another name"),
        pytest.param(asking(("orders", LATEST_TIMESTAMP), replica_id=2), id="follower"),
        pytest.param(asking(("orders", LATEST_TIMESTAMP), ("orders", EARLIEST_TIMESTAMP)), id="twice"),
        pytest.param(asking(("nowhere", LATEST_TIMESTAMP)), id="unknown topic"),
        pytest.param(asking(("orders", LATEST_TIMESTAMP), index=-1), id="unknown partition"),
        pytest.param(asking(("copied", EARLIEST_TIMESTAMP)), id="not the leader"),
        pytest.param(asking(("orders", LATEST_TIMESTAMP), leader_epoch=3), id="fenced"),
        pytest.param(ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic("orders", [])]), id="no partition"),
    ],
)
def test_all_else_is_left_to_the_handler(node: SmallNode, asked: ListOffsetsRequest) -> None:
    assert by_path(node, frame_of(asked, VERSIONS[-1])) is None


def test_end_that_a_new_leader_does_not_know_is_left_to_the_handler() -> None:
    node = node_whose_high_watermark_trails()

    assert by_path(node, frame_of(asking(("orders", LATEST_TIMESTAMP)), VERSIONS[-1])) is None
    assert by_path(node, frame_of(asking(("orders", EARLIEST_TIMESTAMP)), VERSIONS[-1])) is not None


@pytest.mark.parametrize("version", VERSIONS)
def test_request_that_ends_early_cannot_be_read(node: SmallNode, version: int) -> None:
    frame = frame_of(asking(("orders", LATEST_TIMESTAMP), ("payments", EARLIEST_TIMESTAMP)), version)

    for size in range(len(frame)):
        with pytest.raises(ProtocolViolation):
            by_path(node, frame[:size])
