"""From frames to handlers, where a node is about to end."""

from __future__ import annotations

import asyncio
import gc
import warnings

import pytest

from odradek.broker.background import Background
from odradek.broker.dispatch import Dispatcher
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.headers import RequestHeader, encode_request_header
from odradek.protocol.messages.delete_groups import DeleteGroupsRequest
from tests.broker.small_node import SmallNode

VERSION = 2


class NodeEnds(Exception):
    """A part of the node has failed for good."""


def feed_request(tasks: Background) -> None:
    """A client asks for what takes more than a turn."""
    connection = FrameConnection(
        Dispatcher(SmallNode().as_node, {}, tasks, frozenset(), None).on_broker_frame,
        connection_id=1,
        listener_name="PLAINTEXT",
        client=("peer", 1),
        dialled=("us", 2),
        frame_size_max=1 << 20,
        on_output=lambda: None,
    )
    frame = bytearray()
    encode_request_header(frame, RequestHeader(DeleteGroupsRequest.API_KEY, VERSION, 1, "client"))
    DeleteGroupsRequest(groups_names=["readers"]).encode(frame, VERSION)
    connection.feed(len(frame).to_bytes(4, "big") + frame)
    assert connection.is_blocked


async def feed_when_cancelled(tasks: Background) -> None:
    try:
        await asyncio.Event().wait()
    finally:
        feed_request(tasks)


@pytest.mark.parametrize("is_ending", [False, True], ids=["in the turn before", "while the others end"])
def test_request_to_a_node_that_ends_leaves_no_coroutine_behind(*, is_ending: bool) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            tasks = Background(group)
            if is_ending:
                group.create_task(feed_when_cancelled(tasks))
                await asyncio.sleep(0)
            else:
                feed_request(tasks)
            raise NodeEnds

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        with pytest.raises(BaseExceptionGroup):
            asyncio.run(run())
        gc.collect()  # also what other tests of this process left, such as the open sockets of their clients

    assert [str(warning.message) for warning in caught if "was never awaited" in str(warning.message)] == []
