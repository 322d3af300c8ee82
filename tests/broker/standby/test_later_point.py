"""A forced promotion saves the records after its point, and can use a later point if a few partitions held that one back."""

import asyncio
from unittest.mock import patch

import pytest

from odradek.base.errors import RequestRefused
from odradek.base.identifiers import TopicPartition
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby import saved_records
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.protocol import standby
from odradek.storage.errors import NoRoom
from tests.broker.standby.pair import ORDERS, Pair, numbered, promote, restart, values_in, write
from tests.simulator.standby.checks import check_equal
from tests.simulator.standby.workload import create_all

SCRATCH = TopicPartition("scratch", 0)
INVOICES = TopicPartition("invoices", 0)
LATE = numbered("late", 5)


async def hold_the_point_back(pair: Pair) -> None:
    """`scratch-0` goes offline. The standby then copies LATE, and the new topic `invoices`."""
    await pair.start(orders=NewTopic(1), scratch=NewTopic(assignments=[[3]]))
    await write(pair.east, "early")
    await write(pair.east, "note", partition=SCRATCH)
    await pair.west.catch_up()
    await pair.east.nodes[2].stop()
    await create_all(pair.east, {"invoices": NewTopic(assignments=[[1, 2]])})
    await write(pair.east, *LATE)
    await write(pair.east, "invoice", partition=INVOICES)
    await later_point_after_now(pair)


async def later_point_after_now(pair: Pair) -> None:
    now_ms = pair.world.around.clock.now_ms()
    await pair.west.until("record a later point", lambda status: (status.later_point_ms or 0) > now_ms)


@pytest.mark.parametrize("west_size", [1, 3])
def test_forced_promotion_saves_the_records_and_topics_after_its_point(west_size):
    pair = Pair((3, west_size))

    async def scenario():
        await hold_the_point_back(pair)
        pair.separate()
        status = await promote(pair.west, force=True)

        assert (await values_in(pair.west), "invoices" in pair.west.image.topics.by_name) == (["early"], False)
        assert await pair.west.saved_values() == {ORDERS: set(LATE), INVOICES: {"invoice"}}
        assert (status.saved_records_count, status.later_point_ms) == (len(LATE) + 1, None)

    pair.run(scenario)


@pytest.mark.parametrize("west_size", [1, 3])
def test_later_point_keeps_the_other_partitions_and_the_primary_rejoins_from_it(west_size):
    pair = Pair((3, west_size))

    async def scenario():
        await hold_the_point_back(pair)
        assert await values_in(pair.west) == ["early"]
        pair.separate()
        await write(pair.east, "lost")
        await restart(pair.west, {})
        status = await promote(pair.west, force=True, later_point=True)

        assert (status.incomplete_partitions, status.later_point_ms) == (("scratch-0",), status.point_ms)
        found = [await values_in(pair.west, partition) for partition in (ORDERS, SCRATCH, INVOICES)]
        assert found == [["early", *LATE], ["note"], ["invoice"]]

        await write(pair.west, "new")
        await pair.east.start()
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.catch_up()
        assert await pair.east.saved_values() == {ORDERS: {"lost"}}
        await check_equal(pair.west, pair.east)

    pair.run(scenario)


def test_later_point_ends_when_the_consistent_point_advances():
    pair = Pair((3, 1))

    async def scenario():
        await hold_the_point_back(pair)
        await pair.east.start()

        assert (await pair.west.catch_up()).later_point_ms is None
        with pytest.raises(RequestRefused, match="no later point"):
            await pair.west.command(standby.PROMOTE, force=True, later_point=True)

    pair.run(scenario)


def test_later_point_names_a_partition_that_the_standby_cannot_append_to():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1), scratch=NewTopic(1))
        with patch.object(Partition, "admit_write", lambda partition, _: not (partition.is_copy and partition.topic == "scratch")):
            await write(pair.east, "not copied", partition=SCRATCH)
            await write(pair.east, *LATE)
            await later_point_after_now(pair)
            pair.separate()
            await asyncio.sleep(20)
            status = await promote(pair.west, force=True, later_point=True)

        assert status.incomplete_partitions == ("scratch-0",)
        assert (await values_in(pair.west), await values_in(pair.west, SCRATCH)) == (LATE, [])

    pair.run(scenario)


@pytest.mark.parametrize("remedy", ["free space", "discard", "cancel"])
def test_promotion_waits_while_it_cannot_save(remedy):
    pair = Pair((3, 1))

    async def scenario():
        await hold_the_point_back(pair)
        with patch.object(saved_records, "_admit", side_effect=NoRoom("the disk is full")):
            await pair.west.command(standby.PROMOTE, force=True)
            await pair.west.until("report the cause", lambda status: "the disk is full. Fix that, or add --discard" in status.problem)
            if remedy == "discard":
                assert (await promote(pair.west, force=True, discard_unsaved=True)).saved_records_count == 0
            elif remedy == "cancel":
                await pair.west.command(standby.CANCEL)
                await pair.east.start()
                await write(pair.east, "more")
                await pair.west.catch_up()
                assert await values_in(pair.west) == ["early", *LATE, "more"]
        if remedy == "free space":
            await pair.west.until("become the primary", lambda status: status.accepts_writes)
            assert (await pair.west.saved_values())[ORDERS] == set(LATE)

    pair.run(scenario)


def test_replica_saves_its_records_when_it_returns_if_the_partition_had_no_leader_to_do_so():
    pair = Pair((3, 3), east={"default.replication.factor": "1"}, west={"default.replication.factor": "1"})

    async def scenario():
        await pair.start(orders=NewTopic(assignments=[[1]]), scratch=NewTopic(assignments=[[3]]))
        await pair.east.nodes[2].stop()
        await write(pair.east, *LATE)
        await later_point_after_now(pair)
        pair.separate()
        holder = pair.west.nodes[pair.west.image.topics.by_name["orders"].partitions[0].leader - 1]
        await holder.stop()
        await promote(pair.west, force=True, allow_inconsistent=True)
        await holder.start()

        assert await values_in(pair.west) == []
        assert await pair.west.saved_values() == {ORDERS: set(LATE)}

    pair.run(scenario)
