"""Without an event loop a cluster says the same, or nothing is believed: what is out of the ordinary is for somebody who can try again."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import connected
from odradek.client.admin.blocking_requests import DirectQuestions, NotAnswered, finished
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.core.group_listing import GroupListing
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.core.address import Address
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.list_groups import ListedGroup, ListGroupsRequest, ListGroupsResponse
from odradek.protocol.messages.metadata import MetadataRequest
from tests.client.scripted_broker import NODE_ID, HangUp, Script, ScriptedBroker


def directly(address: Address) -> list[GroupListing]:
    """The groups of a cluster, asked without a loop."""
    with DirectQuestions([address], "tests") as questions:
        return finished(ClusterView(questions).list_groups())


def asked_of(script: Script) -> list[GroupListing]:
    async def run() -> list[GroupListing]:
        async with ScriptedBroker(script) as broker:
            return await asyncio.to_thread(directly, broker.address)

    return asyncio.run(run())


def with_groups(request: Message, version: int) -> Message | bytes | None:
    if isinstance(request, ListGroupsRequest):
        return ListGroupsResponse(
            groups=[ListedGroup("readers", "consumer", "Empty", "Classic"), ListedGroup("billing", "consumer", "Stable", "Consumer")]
        )
    return None


def test_direct_questions_find_what_an_administrator_finds() -> None:
    async def run() -> tuple[list[GroupListing], list[GroupListing]]:
        async with ScriptedBroker(with_groups) as broker:
            found = await asyncio.to_thread(directly, broker.address)
            async with connected([broker.address], ClientIdentity("tests", "1"), timeout_s=20) as admin:
                return found, await admin.list_groups()

    found, wanted = asyncio.run(run())

    assert found == wanted
    assert [(group.group_id, group.coordinator_id) for group in found] == [("billing", NODE_ID), ("readers", NODE_ID)]


def instead_of(kind: type[Message], response: Callable[[], Message | bytes]) -> Script:
    return lambda request, version: response() if isinstance(request, kind) else with_groups(request, version)


def hang_up() -> Message:
    raise HangUp


@pytest.mark.parametrize(
    "script",
    [
        instead_of(ListGroupsRequest, hang_up),
        instead_of(ApiVersionsRequest, lambda: ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION)),
        instead_of(ApiVersionsRequest, lambda: ApiVersionsResponse(api_keys=[ApiVersion(MetadataRequest.API_KEY, 0, 1)])),
        instead_of(ListGroupsRequest, lambda: ListGroupsResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)),
        instead_of(ListGroupsRequest, lambda: b"\0\0"),
    ],
    ids=["connection ends", "does not know the version", "is too old", "is to be tried again", "means nothing"],
)
def test_direct_questions_give_up_when_a_response_is_out_of_the_ordinary(script: Script) -> None:
    with pytest.raises(NotAnswered):
        asked_of(script)


def test_direct_questions_give_up_when_nobody_listens() -> None:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        address = Address(*bound.getsockname())
        with pytest.raises(NotAnswered):
            directly(address)


def test_direct_questions_give_up_when_somebody_wants_to_wait() -> None:
    with pytest.raises(NotAnswered):
        finished(asyncio.sleep(1))
