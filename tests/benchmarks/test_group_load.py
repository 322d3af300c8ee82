"""What drives groups and their commits: shares that are fair, partitions that never belong to two, frames that say what they should."""

from __future__ import annotations

import asyncio

import pytest

from benchmarks.load.group_frames import OFFSET_COMMIT_VERSION, commit_error_positions, commit_frames
from benchmarks.load.groups import Connection, Ownership, UnexpectedResponse, cooperatively_assigned
from odradek.protocol.headers import decode_request_header
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from tests.benchmarks.test_request_frames import error_code_at


def test_new_members_get_fair_shares_of_all_partitions() -> None:
    assigned = cooperatively_assigned({f"member-{number}": frozenset() for number in range(3)}, 8)

    assert sorted(len(partitions) for partitions in assigned.values()) == [2, 3, 3]
    assert sorted(index for partitions in assigned.values() for index in partitions) == list(range(8))


def test_free_partitions_are_shared_out_and_no_member_loses_one() -> None:
    owned = {"a": frozenset({0, 1}), "b": frozenset({2, 3}), "c": frozenset({4})}

    assigned = cooperatively_assigned(owned, 8)

    assert all(owned[member_id] <= set(partitions) for member_id, partitions in assigned.items())
    assert sorted(len(partitions) for partitions in assigned.values()) == [2, 3, 3]


def test_partition_is_assigned_to_nobody_until_its_owner_gave_it_up() -> None:
    """The cooperative rule (KIP-429): a partition that is taken from one member is not assigned to another in the same generation."""
    first = cooperatively_assigned({"a": frozenset(range(4)), "b": frozenset()}, 4)
    second = cooperatively_assigned({member_id: frozenset(partitions) for member_id, partitions in first.items()}, 4)

    assert first == {"a": [0, 1], "b": []}
    assert second == {"a": [0, 1], "b": [2, 3]}


def test_group_is_stable_when_its_members_share_all_partitions_fairly() -> None:
    async def scenario() -> list[bool]:
        ownership = Ownership(5)
        stable = asyncio.create_task(ownership.stable(2))
        observed = []
        for member, partitions in ((0, [0, 1, 2, 3, 4]), (0, [0]), (1, [1, 2, 3, 4]), (1, [3, 4]), (0, [0, 1, 2])):
            ownership.set(member, partitions)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            observed.append(stable.done())
        return observed

    assert asyncio.run(scenario()) == [False, False, False, False, True]


def test_measurement_ends_when_two_members_own_a_partition() -> None:
    ownership = Ownership(4)
    ownership.set(0, [0, 1])

    with pytest.raises(UnexpectedResponse, match="partition 1 belongs to two members"):
        ownership.set(1, [1, 2])


def test_every_group_commits_for_itself() -> None:
    frames = commit_frames(["a", "b"], "topic", 7)

    for group, frame in zip(("a", "b"), frames, strict=True):
        header, position = decode_request_header(frame, 4)
        assert (header.api_key, header.api_version) == (OffsetCommitRequest.API_KEY, OFFSET_COMMIT_VERSION)
        request, end = OffsetCommitRequest.decode(frame, position, OFFSET_COMMIT_VERSION)
        assert end == len(frame)
        assert (request.group_id, request.generation_id_or_member_epoch, request.member_id) == (group, -1, "")
        assert [(it.name, [(at.partition_index, at.committed_offset) for at in it.partitions]) for it in request.topics] == [
            ("topic", [(0, 7)])
        ]


def test_position_of_the_error_code_of_a_commit_is_right() -> None:
    refused = OffsetCommitResponse(topics=[OffsetCommitResponseTopic("topic", partitions=[OffsetCommitResponsePartition(0, 25)])])

    assert [error_code_at(refused, OFFSET_COMMIT_VERSION, position) for position in commit_error_positions("topic")] == [25]


def test_response_to_a_request_that_was_given_up_is_not_taken_for_the_next() -> None:
    async def error_of_second() -> int:
        has_arrived, may_respond = asyncio.Event(), asyncio.Event()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            for error_code in (27, 0):
                await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
                has_arrived.set()
                await may_respond.wait()
                writer.write((6).to_bytes(4, "big") + bytes(4) + error_code.to_bytes(2, "big"))
            writer.close()

        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            connection = await Connection.open(server.sockets[0].getsockname())
            first = asyncio.create_task(connection.request(HeartbeatRequest("g", 1, "m"), HeartbeatResponse, 0))
            await has_arrived.wait()
            first.cancel()
            may_respond.set()
            second = await connection.request(HeartbeatRequest("g", 1, "m"), HeartbeatResponse, 0)
            connection.close()
            return second.error_code

    assert asyncio.run(error_of_second()) == 0
