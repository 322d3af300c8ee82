"""A second standby follows the one that has taken over, or reports that it does not protect it."""

import asyncio

import pytest

from odradek.broker.handlers import standby_secrets
from odradek.broker.standby import link_protection
from odradek.protocol import standby
from tests.broker.standby.pair import ORDERS, Pair, promote, values_in, write
from tests.broker.standby.test_two_primaries import back_up_east, restore_east
from tests.simulator.machine.links import both_ways
from tests.simulator.standby.checks import check_equal
from tests.simulator.standby.region import Region


def with_north(pair: Pair) -> Region:
    return Region(pair.world, "north", 1, {"odradek.standby.of": pair.east.servers})


async def start_all(pair: Pair, north: Region) -> None:
    await pair.start()
    await north.start()
    await write(pair.east, "a")
    await north.catch_up()
    await pair.west.catch_up()


async def until_follows(region: Region, primary: Region) -> None:
    await region.until(f"follow {primary.name}", lambda status: status.peer_id == primary.cluster_id)
    await region.catch_up()


@pytest.mark.parametrize("event", ["planned switch", "outage", "old primary has rejoined"])
def test_second_standby_follows_the_promoted_one_without_a_command(event):
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await start_all(pair, north)
        if event == "outage":
            await pair.east.stop()
        elif event == "old primary has rejoined":
            await north.stop()
        await promote(pair.west, force=event == "outage")
        await write(pair.west, "b")
        if event == "old primary has rejoined":
            await pair.east.follow(pair.west)
            await north.start()
        await until_follows(north, pair.west)

        assert await values_in(north) == ["a", "b"]
        assert north.cluster_id in (await pair.west.status()).standbys

    pair.run(scenario)


@pytest.mark.parametrize("is_outage", [True, False])
def test_second_standby_does_not_follow_while_it_accepts_a_secret_that_the_promoted_one_has_retired(monkeypatch, is_outage):
    pair = Pair()
    north = with_north(pair)
    accepted_ids = ["old"]

    async def retired_ids(node):
        return ["old"] if node.cluster_id == pair.west.cluster_id else []

    monkeypatch.setattr(standby_secrets, "retired_ids", retired_ids)
    monkeypatch.setattr(link_protection, "accepted_ids", lambda _: accepted_ids)

    async def scenario():
        await start_all(pair, north)
        if is_outage:
            await pair.east.stop()
        await promote(pair.west, force=is_outage)

        status = await north.until("name the secret", lambda status: "has retired secret old" in status.problem)
        assert status.peer_id == pair.east.cluster_id

        accepted_ids[:] = ["new"]
        await until_follows(north, pair.west)

    pair.run(scenario)


def test_second_standby_that_cannot_reach_the_promoted_one_reports_that_and_its_point_ages():
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await start_all(pair, north)
        links = list(both_ways(north.hosts, pair.west.hosts))
        pair.world.around.network.links.cut(links)
        promoted = await promote(pair.west)
        await asyncio.sleep(15)
        status = await north.status()

        assert status.point_ms < promoted.promoted_ms
        assert f"stopped its writes for cluster {pair.west.cluster_id}, which this standby does not protect: a request to" in status.problem
        pair.world.around.network.links.mend(links)
        await until_follows(north, pair.west)

    pair.run(scenario)


def test_second_standby_warns_while_the_old_primary_accepts_writes_and_saves_them_when_it_follows():
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await start_all(pair, north)
        pair.separate()
        await promote(pair.west, force=True)
        await write(pair.east, "lost")
        await north.until("warn", lambda status: any("this standby does not protect it" in warning for warning in status.warnings))
        assert (await north.catch_up()).peer_id == pair.east.cluster_id
        pair.connect()
        await until_follows(north, pair.west)

        assert await north.saved_values() == {ORDERS: {"lost"}}
        assert (await north.status()).warnings == ()

    pair.run(scenario)


def test_second_standby_that_has_halted_for_a_restored_old_primary_follows_the_promoted_one():
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await start_all(pair, north)
        backup = await back_up_east(pair)
        await pair.west.catch_up()
        links = list(both_ways(north.hosts, pair.west.hosts))
        pair.world.around.network.links.cut(links)
        await promote(pair.west)
        await pair.west.until("notify the old primary", lambda status: status.is_predecessor_stopped)
        await restore_east(pair, backup)
        await north.until("halt", lambda status: status.is_halted)
        pair.world.around.network.links.mend(links)

        await until_follows(north, pair.west)

    pair.run(scenario)


def test_removed_standby_keeps_its_point_after_a_promotion():
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await start_all(pair, north)
        await pair.east.command(standby.REMOVE, cluster_id=north.cluster_id)
        halted = await north.until("halt", lambda status: status.is_halted)
        await promote(pair.west)
        await asyncio.sleep(20)
        status = await north.status()

        assert (status.peer_id, status.point_ms) == (pair.east.cluster_id, halted.point_ms)

    pair.run(scenario)


def test_second_standby_ignores_a_detached_sibling_even_while_the_primary_is_down():
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await start_all(pair, north)
        await promote(pair.west, detach=True)
        await pair.east.stop()
        await asyncio.sleep(30)
        await pair.east.start()
        status = await north.catch_up()

        assert (status.peer_id, status.warnings) == (pair.east.cluster_id, ())

    pair.run(scenario)


async def promote_both(pair: Pair, north: Region) -> None:
    """Only `north` has the record `b` in its point."""
    await start_all(pair, north)
    pair.separate()
    await write(pair.east, "b")
    await north.catch_up()
    await pair.east.stop()
    await asyncio.gather(promote(pair.west, force=True), promote(north, force=True))
    for region, other in ((pair.west, north), (north, pair.west)):
        await write(region, region.name)
        status = await region.until("report the other primary", lambda status: status.other_primary_id)
        assert status.other_primary_id == other.cluster_id
        assert "`odradek standby rejoin` on either" in status.warnings[0]


@pytest.mark.parametrize(("loser_name", "saved"), [("north", {"b", "north"}), ("west", {"west"})])
def test_two_promoted_standbys_report_each_other_and_either_can_rejoin(loser_name, saved):
    pair = Pair()
    north = with_north(pair)
    loser, winner = (north, pair.west) if loser_name == "north" else (pair.west, north)

    async def scenario():
        await promote_both(pair, north)
        await loser.follow(winner)
        await loser.catch_up()

        assert await loser.saved_values() == {ORDERS: saved}
        await check_equal(winner, loser)
        assert (await winner.status()).other_primary_id == ""

    pair.run(scenario)


def test_two_promoted_standbys_stop_reporting_once_both_are_removed():
    pair = Pair()
    north = with_north(pair)

    async def scenario():
        await promote_both(pair, north)
        await pair.west.command(standby.REMOVE, cluster_id=north.cluster_id)
        await north.command(standby.REMOVE, cluster_id=pair.west.cluster_id)

        for region in (pair.west, north):
            await region.until("end its warning", lambda status: not status.other_primary_id)

    pair.run(scenario)
