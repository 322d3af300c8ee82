"""A standby that was started with a release that has no standbys."""

import asyncio

import pytest

from odradek.broker import standby_switch
from odradek.broker.standby import partition_copy
from odradek.broker.standby.saved_records import list_saved
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.protocol import standby
from tests.broker.standby.pair import ORDERS, Pair, numbered, promote, restart, switch, values_in, write
from tests.simulator.standby.checks import check_equal

COMPACTED = {"cleanup.policy": "compact", "internal.segment.bytes": 1024, "min.cleanable.dirty.ratio": 0.01}


async def run_with_earlier_release(pair, monkeypatch, values):
    await write_with_earlier_release(pair, monkeypatch, values)
    await pair.west.start()
    await write(pair.east, "b")


async def write_with_earlier_release(pair, monkeypatch, values, until_compacted=None):
    with monkeypatch.context() as patch:
        patch.setattr(standby_switch, "has_standby_state", lambda _: False)
        await restart(pair.west, {"odradek.standby.of": ""})
        # An idempotent producer would get an id that the copied log already has.
        async with pair.west.producer({"enable.idempotence": False}) as producer:
            for value in values:
                await producer.send(ORDERS.topic, value, key="foreign")
        while until_compacted is not None and until_compacted in await values_in(pair.west):
            await asyncio.sleep(1)
        await pair.west.stop()


def test_standby_that_accepted_no_writes_follows_again(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()

        await run_with_earlier_release(pair, monkeypatch, [])
        await pair.west.catch_up()

        assert await values_in(pair.west) == ["a", "b"]

    pair.run(scenario)


def test_standby_halts_and_a_rejoin_saves_its_own_records(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()

        await run_with_earlier_release(pair, monkeypatch, ["foreign"])
        status = await pair.west.until("halt", lambda status: status.is_halted)
        assert "a release before 0.6.0; `odradek standby rejoin`" in status.problem
        assert await values_in(pair.west) == ["a"]

        await pair.west.command(standby.FOLLOW, servers=pair.east.servers, settings={})
        await pair.west.catch_up()
        assert await values_in(pair.west) == ["a", "b"]
        assert await pair.west.saved_values() == {ORDERS: {"foreign"}}

    pair.run(scenario)


def test_halted_standby_can_still_return_to_its_point(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        await run_with_earlier_release(pair, monkeypatch, ["foreign"])
        await pair.west.until("halt", lambda status: status.is_halted)

        await promote(pair.west, force=True)

        assert await values_in(pair.west) == ["a"]
        assert await pair.west.saved_values() == {ORDERS: {"foreign"}}

    pair.run(scenario)


@pytest.mark.parametrize(("count_before", "count_after"), [(0, 1), (0, 2), (0, 5), (3, 2)])
def test_standby_halts_if_the_primary_has_reached_the_same_epoch(monkeypatch, count_before, count_after):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        await write_with_earlier_release(pair, monkeypatch, ["foreign0", "foreign1"])
        await write(pair.east, *numbered("b", count_before))
        await restart(pair.east, {})
        await write(pair.east, *numbered("c", count_after))

        await pair.west.start()
        status = await pair.west.until("halt", lambda status: status.is_halted)
        assert "records of orders-0 that the primary never had" in status.problem
        assert await values_in(pair.west) == ["a"]

        await pair.west.follow(pair.east)
        await pair.west.catch_up()
        await check_equal(pair.east, pair.west)
        assert await pair.west.saved_values() == {ORDERS: {"foreign0", "foreign1"}}

    pair.run(scenario)


def test_own_records_are_saved_and_removed_if_the_primary_has_compacted_their_offsets(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=COMPACTED))
        await write(pair.east, "a")
        await pair.west.catch_up()
        await write_with_earlier_release(pair, monkeypatch, ["foreign"])
        await restart(pair.east, {})
        await write(pair.east, *numbered("b", 40))
        while "b0" in await values_in(pair.east):
            await asyncio.sleep(1)

        await pair.west.start()
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)
        assert await pair.west.saved_values() == {ORDERS: {"foreign"}}

    pair.run(scenario)


def test_standby_halts_if_its_own_records_have_replaced_copied_ones(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=COMPACTED))
        await write(pair.east, "a", key="foreign")
        await pair.west.catch_up()
        await write_with_earlier_release(pair, monkeypatch, numbered("foreign", 40), until_compacted="a")
        # The primary skips the standby's epoch, so the epochs alone would only truncate the log.
        await restart(pair.east, {})
        await restart(pair.east, {})
        await write(pair.east, "b")

        await pair.west.start()
        await pair.west.until("halt", lambda status: "that the primary never had" in status.problem)
        await pair.west.follow(pair.east)
        await pair.west.catch_up()

        assert await values_in(pair.west) == ["a", "b"]

    pair.run(scenario)


def test_idle_log_whose_last_batch_is_not_on_disk_reaches_a_point(monkeypatch):
    pair = Pair()
    monkeypatch.setattr(partition_copy, "first_local_batch", lambda *_: None)

    async def scenario():
        await pair.start()
        await write(pair.east, "a")

        await switch(pair.west, pair.east)

        assert await values_in(pair.east) == ["a"]

    pair.run(scenario)


def test_own_batch_in_which_the_primarys_epoch_ends_is_saved_once_with_its_offsets(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        with monkeypatch.context() as patch:
            patch.setattr(standby_switch, "has_standby_state", lambda _: False)
            await restart(pair.west, {"odradek.standby.of": ""})
            async with pair.west.producer({"enable.idempotence": False, "linger.ms": 100}) as producer:
                await asyncio.gather(*(producer.send(ORDERS.topic, value) for value in numbered("foreign", 3)))
            await pair.west.stop()
        for values in (["b", "c"], ["d"]):
            await restart(pair.east, {})
            await write(pair.east, *values)

        await pair.west.start()
        await pair.west.catch_up()

        assert await values_in(pair.west) == ["a", "b", "c", "d"]
        assert await pair.west.saved_values() == {ORDERS: set(numbered("foreign", 3))}
        saved = list_saved(pair.west.nodes[0].disk.mount(), ["/data"])
        assert [(file.first_offset, file.end_offset) for file in saved] == [(1, 4)]

    pair.run(scenario)
