"""Responses of coordinators leave as soon as their log is safe, and a coordinator that could not write is back when it can.

All in virtual time, so that a wait of seconds is one and not the machine's.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
)
from tests.broker.sick_node import SickNode, run_scenario
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.disk_faults import disk_error
from tests.simulator.machine.disk_operations import Fault, Operation

GROUP = "readers"
PARTITIONS = 50
TOPIC, SET = 2, 0
# Of a flush, and of a few ways through the network.
PROMPT_MS_MAX = 1_000


async def commit(node: SickNode, offset: int, *, topic: str = "orders", partitions: Sequence[int] = (0,), metadata: str = "") -> set[int]:
    """Commit `offset` in some partitions; the error codes."""
    offsets = [
        OffsetCommitRequestPartition(partition_index=index, committed_offset=offset, committed_metadata=metadata) for index in partitions
    ]
    request = OffsetCommitRequest(group_id=GROUP, topics=[OffsetCommitRequestTopic(name=topic, partitions=offsets)])
    response = await node.ask(request, OffsetCommitResponse, 8)
    return {partition.error_code for topic_response in response.topics for partition in topic_response.partitions}


async def committed(node: SickNode, topic: str, partitions: int) -> set[int]:
    """The offsets that the group has committed in these partitions."""
    wanted = OffsetFetchRequestTopics(name=topic, partition_indexes=list(range(partitions)))
    request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=GROUP, topics=[wanted])])
    (group,) = (await node.ask(request, OffsetFetchResponse, 8)).groups
    assert group.error_code == ErrorCode.NONE
    return {partition.committed_offset for topic_response in group.topics for partition in topic_response.partitions}


async def be_coordinated(node: SickNode) -> None:
    """Wait until a coordinator takes commits."""
    await node.ask(FindCoordinatorRequest(key=GROUP), FindCoordinatorResponse, 1)

    async def is_served() -> bool:
        return await commit(node, 0) == {ErrorCode.NONE}

    await node.until(is_served)


def test_member_gets_its_response_as_soon_as_the_disk_has_the_record_before_it() -> None:
    """The group's rebalance is decided by the clock, between two turns, while a record that nobody waits for is on its way to the disk."""
    waited_ms: list[int] = []

    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await be_coordinated(node)
        for number in range(8):
            began_ms = node.clock.monotonic_ms()
            request = JoinGroupRequest(
                group_id=f"group-{number}",
                session_timeout_ms=30_000,
                rebalance_timeout_ms=30_000,
                group_instance_id="static",
                protocol_type="consumer",
                protocols=[JoinGroupRequestProtocol(name="range", metadata=b"")],
            )
            assert (await node.client().request(request, JoinGroupResponse, 9)).error_code == ErrorCode.NONE
            waited_ms.append(node.clock.monotonic_ms() - began_ms)

    run_scenario(scenario, log_flush_interval_messages="1", group_initial_rebalance_delay_ms="0", offsets_topic_num_partitions="1")

    assert max(waited_ms) < PROMPT_MS_MAX


@pytest.mark.parametrize("reason", [errno.ENOSPC, errno.EMFILE])
def test_coordinator_whose_log_could_not_roll_serves_its_groups_soon_after_it_can(reason: int) -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await be_coordinated(node)

        def refuse(operation: Operation, path: str, size: int) -> Fault | None:
            return Fault(disk_error(reason), 0) if operation is Operation.CREATE and "__consumer_offsets" in path else None

        node.node.disk_fault = refuse
        codes: set[int] = set()
        for offset in range(400):
            codes |= await commit(node, offset, metadata="x" * 4000)
        assert codes - {ErrorCode.NONE}, "the log has never been full"
        node.node.disk_fault = None
        began_ms = node.clock.monotonic_ms()

        async def is_served() -> bool:
            return await commit(node, 1000) == {ErrorCode.NONE}

        await node.until(is_served)
        assert node.clock.monotonic_ms() - began_ms < 10_000
        assert await committed(node, "orders", 1) == {1000}

    run_scenario(scenario, offsets_topic_num_partitions="1", offsets_topic_segment_bytes=str(1 << 20))


def test_offsets_of_a_deleted_topic_go_though_their_tombstones_do_not_fit_into_one_batch() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await node.create("many", PARTITIONS)
        await be_coordinated(node)
        for first in range(0, PARTITIONS, 10):
            assert await commit(node, 7, topic="many", partitions=range(first, first + 10)) == {ErrorCode.NONE}
        assert await committed(node, "many", PARTITIONS) == {7}

        assert await node.delete("many") == ErrorCode.NONE

        async def is_forgotten() -> bool:
            return await committed(node, "many", PARTITIONS) == {-1}

        await node.until(is_forgotten)
        await node.crash_and_start(CrashKind.PROCESS)
        await be_coordinated(node)
        assert await committed(node, "many", PARTITIONS) == {-1}, "they are forgotten in the log"

    node = run_scenario(scenario, offsets_topic_num_partitions="1", message_max_bytes="1000", offset_metadata_max_bytes="100")
    assert node.said("larger than max.message.bytes") == 0


def test_commit_that_is_larger_than_a_segment_is_refused_and_not_lost() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await be_coordinated(node)
        smaller = AlterConfigsResource(TOPIC, "__consumer_offsets", [AlterableConfig("internal.segment.bytes", SET, "1500")])
        altered = await node.ask(IncrementalAlterConfigsRequest(resources=[smaller]), IncrementalAlterConfigsResponse, 1)
        assert altered.responses[0].error_code == ErrorCode.NONE

        assert await commit(node, 7, metadata="x" * 100) == {ErrorCode.NONE}
        assert await commit(node, 8, metadata="x" * 2000) == {ErrorCode.UNKNOWN_SERVER_ERROR}
        assert await committed(node, "orders", 1) == {7}

    run_scenario(scenario, offsets_topic_num_partitions="1")


@pytest.mark.parametrize("require_stable", [True, False])
@pytest.mark.parametrize("topics", [[OffsetFetchRequestTopics(name="orders", partition_indexes=[0])], None], ids=["listed", "all"])
def test_offset_fetch_that_times_out_gets_not_coordinator(topics, require_stable) -> None:
    """Java consumers before 3.9 throw an exception for COORDINATOR_NOT_AVAILABLE, which the commit itself gets."""

    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await be_coordinated(node)
        node.node.slow_down_disk(10_000)
        assert await commit(node, 7) == {ErrorCode.COORDINATOR_NOT_AVAILABLE}

        request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=GROUP, topics=topics)], require_stable=require_stable)
        (group,) = (await node.ask(request, OffsetFetchResponse, 8)).groups

        assert (group.error_code, group.topics) == (ErrorCode.NOT_COORDINATOR, [])
        node.node.slow_down_disk(0)

    run_scenario(scenario, log_flush_interval_messages="1", offsets_topic_num_partitions="1", offsets_commit_timeout_ms="1000")
