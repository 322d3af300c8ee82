"""A standby whose disk is full frees what the primary has deleted, and follows again."""

import asyncio

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from tests.broker.standby.pair import Pair, promote, values_in, write
from tests.simulator.standby.checks import check_equal
from tests.simulator.standby.workload import create_all

CLICKS = TopicPartition("clicks", 0)
CLICK = "x" * 100_000
SEGMENTS = {"internal.segment.bytes": "210000"}
RESERVE = {"odradek.log.dir.reserve.bytes": "400000"}
# The reserve, the ballast, and about 15 clicks.
FREE_BYTES = 2_000_000


async def start_with_small_disk(pair: Pair, settings: dict[str, str]) -> None:
    await pair.start(orders=NewTopic(1), clicks=NewTopic(1, settings=SEGMENTS | settings))
    for node in pair.west.nodes:
        node.disk.capacity_bytes = node.disk.used_bytes + FREE_BYTES
    await write(pair.east, "order")
    await write(pair.east, *[CLICK] * 10, partition=CLICKS)
    await pair.west.catch_up()


async def delete_clicks(pair: Pair, before_offset: int) -> None:
    async with pair.east.admin() as admin:
        (await admin.delete_records({CLICKS: before_offset})).all()


@pytest.mark.parametrize("west_size", [1, 3])
def test_standby_that_was_away_for_a_retention_period_follows_again(west_size):
    pair = Pair((1, west_size), west=RESERVE)

    async def scenario():
        await start_with_small_disk(pair, {})
        await pair.west.stop()
        await write(pair.east, *[CLICK] * 14, partition=CLICKS)
        await delete_clicks(pair, 14)
        await pair.west.start()
        status = await pair.west.catch_up()

        assert pair.logged("a disk of broker")
        assert (status.is_full, status.warnings) == (False, ())
        await check_equal(pair.east, pair.west)

    pair.run(scenario)


@pytest.mark.parametrize("remedy", ["delete records", "delete the topic"])
def test_full_standby_keeps_its_point_until_the_primary_deletes_something(remedy):
    pair = Pair(west=RESERVE)

    async def scenario():
        await start_with_small_disk(pair, {})
        await pair.west.stop()
        await write(pair.east, *[CLICK] * 20, partition=CLICKS)
        await pair.west.start()
        status = await pair.west.until("report its full disk", lambda status: status.is_full and "is full" in status.problem)
        assert (status.trimmed_topics, len(await values_in(pair.west, CLICKS))) == ((), 10)
        if remedy == "delete records":
            await delete_clicks(pair, 25)
        else:
            async with pair.east.admin() as admin:
                await admin.delete_topics(["clicks"])
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)

    pair.run(scenario)


def test_trimmed_point_names_its_topics_and_can_be_promoted():
    pair = Pair(west=RESERVE)

    async def scenario():
        await start_with_small_disk(pair, {})
        await pair.west.stop()
        await write(pair.east, *[CLICK] * 30, partition=CLICKS)
        await delete_clicks(pair, 12)
        await pair.west.start()
        status = await pair.west.until("trim its point", lambda status: status.trimmed_topics)
        assert status.trimmed_topics == ("clicks",)
        assert status.warnings[0].endswith("including those of clicks")
        pair.west.nodes[0].disk.capacity_bytes *= 10
        pair.separate()
        await promote(pair.west, force=True)

        assert (await values_in(pair.west), await pair.west.ends(CLICKS)) == (["order"], (12, 12, 12))
        await write(pair.west, "new", partition=CLICKS)
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.catch_up()
        await check_equal(pair.west, pair.east)

    pair.run(scenario)


def test_first_copy_that_does_not_fit_finishes_once_the_primary_has_deleted_records():
    pair = Pair(west=RESERVE)

    async def scenario():
        await pair.east.start()
        await create_all(pair.east, {"clicks": NewTopic(1, settings=SEGMENTS)})
        await write(pair.east, *[CLICK] * 10, partition=CLICKS)
        pair.west.nodes[0].disk.capacity_bytes = FREE_BYTES
        pair.separate()
        await pair.west.start()
        await write(pair.east, *[CLICK] * 10, partition=CLICKS)
        pair.connect()
        await pair.west.until("report its full disk", lambda status: status.is_full)
        await delete_clicks(pair, 12)
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)

    pair.run(scenario)


def test_rejoin_frees_the_space_of_a_compacted_topic():
    pair = Pair(west=RESERVE | {"log.cleaner.backoff.ms": "15000"})

    async def scenario():
        await pair.start(clicks=NewTopic(1, settings=SEGMENTS | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}))
        pair.west.nodes[0].disk.capacity_bytes = pair.west.nodes[0].disk.used_bytes + FREE_BYTES
        for key in range(10):
            await write(pair.east, CLICK, partition=CLICKS, key=str(key))
        await pair.west.catch_up()
        await pair.west.stop()
        for key in range(10):
            await write(pair.east, CLICK.upper(), partition=CLICKS, key=str(key))
        await asyncio.sleep(5)
        await pair.west.start()
        await pair.west.until("advise a rejoin", lambda status: status.is_full and "standby rejoin" in status.problem)
        await pair.west.follow(pair.east)
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)

    pair.run(scenario)
