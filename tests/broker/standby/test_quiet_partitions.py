"""A standby's work in each interval follows the partitions that have changed."""

import asyncio
from contextlib import ExitStack
from unittest.mock import patch

from odradek.base.identifiers import TopicPartition
from odradek.broker.standby.copies import Copies
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.broker.standby.roles import ReplicaRoles
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.metadata.standby_offsets import PARTITIONS_PER_KEY, PartitionPoint
from odradek.protocol.messages.metadata import MetadataRequest
from odradek.standby.progress import ReplicaProgress
from tests.broker.standby.pair import Pair, values_in, write
from tests.simulator.machine.links import both_ways
from tests.simulator.standby.shortcuts import compared_shortcuts

PARTITIONS = PARTITIONS_PER_KEY + 50
LAST = TopicPartition("orders", PARTITIONS - 1)


def spy(owner, name):
    return patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


def test_write_to_one_partition_causes_no_work_for_the_quiet_ones():
    pair = Pair()
    steps = [(Copies, "_progress_of"), (Copies, "_assign"), (ReplicaRoles, "_set_role"), (ReplicaProgress, "covers")]

    async def scenario():
        await pair.start(orders=NewTopic(PARTITIONS))
        await asyncio.sleep(3)
        with ExitStack() as stack:
            spies = {name: stack.enter_context(spy(owner, name)) for owner, name in steps}
            requests = stack.enter_context(spy(PrimaryClient, "request"))
            decoded_points = stack.enter_context(patch("odradek.standby.snapshot.PartitionPoint", wraps=PartitionPoint))
            await write(pair.east, "new", partition=LAST)
            await asyncio.sleep(12)

        counts = {name: step.call_count for name, step in spies.items()}
        assert max(counts.values()) <= 5, counts
        assert decoded_points.call_count == 1
        lookups = [call.args[2] for call in requests.call_args_list if isinstance(call.args[2], MetadataRequest)]
        assert {lookup.topics is None for lookup in lookups} == {False}
        assert await values_in(pair.west, LAST) == ["new"]

    pair.run(scenario)


def test_standby_leaves_a_deposed_leader_that_still_answers_its_fetches():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(1))
        leader = pair.east.image.topics.by_name["orders"].partitions[0].leader
        isolated = pair.east.hosts[leader - 1]
        others = [host for host in pair.east.hosts if host != isolated]
        pair.world.around.network.links.cut(both_ways([isolated], others))
        pair.world.around.network.links.cut(both_ways([isolated], ["east-application"]))
        await asyncio.sleep(8)
        await write(pair.east, "new")
        await asyncio.sleep(15)

        copied = await pair.west.copied_ends()
        assert copied[TopicPartition("orders", 0)] == 1

    pair.run(scenario)


def test_results_from_changes_equal_those_from_all_partitions():
    pair = Pair((1, 2))

    async def scenario():
        await pair.start(orders=NewTopic(PARTITIONS))
        for index in (0, PARTITIONS - 1, PARTITIONS_PER_KEY, 0):
            await write(pair.east, "new", partition=TopicPartition("orders", index))
            await pair.west.catch_up()
        async with pair.east.admin() as admin:
            (await admin.delete_records({LAST: 1})).all()
        await pair.west.catch_up()

        assert await values_in(pair.west, LAST) == []

    with compared_shortcuts() as differences:
        pair.run(scenario)
    assert differences == []
