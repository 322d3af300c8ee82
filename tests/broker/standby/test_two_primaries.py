"""A promotion stops only a primary that still counts on that standby, and two primaries report each other."""

import asyncio

import pytest

from odradek.base.restored_history import generation_at
from odradek.protocol import standby
from odradek.storage.directories.restore_marker import RESTORE_MARKER
from tests.broker.standby.pair import ORDERS, Pair, promote, switch, values_in, write
from tests.simulator.machine.disk import SimulatedDisk
from tests.simulator.standby.checks import check_equal


async def until_both_report(pair: Pair) -> None:
    for region, other in ((pair.east, pair.west), (pair.west, pair.east)):
        status = await region.until("report the other primary", lambda status: status.other_primary_id)
        assert (status.accepts_writes, status.other_primary_id) == (True, other.cluster_id)
        assert f"`odradek standby rejoin` on cluster {pair.east.cluster_id} ends its writes" in status.warnings[0]


async def until_neither_reports(pair: Pair) -> None:
    for region in (pair.east, pair.west):
        await region.until("end its warning", lambda status: not status.other_primary_id and not status.warnings)


async def back_up_east(pair: Pair) -> SimulatedDisk:
    await pair.east.stop()
    backup = pair.east.nodes[0].disk.copy()
    await pair.east.start()
    return backup


async def restore_east(pair: Pair, backup: SimulatedDisk, *, is_soon: bool = False) -> None:
    """With `is_soon`, the clock has not caught up with the generations of the failovers."""
    await pair.east.stop()
    distance = -1_500 if is_soon else 5_000
    generation = max(generation_at(pair.world.around.clock.now_ms()), (await pair.west.status()).generation + distance)
    pair.east.nodes[0].disk = backup
    backup.mount().write_bytes(f"/data/{RESTORE_MARKER}", f"{generation}\n".encode(), sync=True)
    await pair.east.start()


def test_forced_promotion_of_a_halted_standby_does_not_stop_the_primary():
    pair = Pair(east={"odradek.standby.lease.ms": "5000"})

    async def scenario():
        await pair.start()
        await pair.west.stop()
        await asyncio.sleep(15)
        await pair.west.start()
        status = await pair.west.until("halt", lambda status: status.is_halted)
        assert "promote --detach" in status.problem
        assert "--force" not in status.problem
        await promote(pair.west, force=True)

        await until_both_report(pair)

    pair.run(scenario)


def test_removed_standby_does_not_stop_the_primary_even_if_it_has_not_noticed():
    pair = Pair()

    async def scenario():
        await pair.start()
        pair.separate()
        await pair.east.command(standby.REMOVE, cluster_id=pair.west.cluster_id)
        await promote(pair.west, force=True)
        pair.connect()

        await until_both_report(pair)
        await pair.east.follow(pair.west)
        await until_neither_reports(pair)

    pair.run(scenario)


def test_removed_standby_that_has_rejoined_stops_the_primary_again():
    pair = Pair()

    async def scenario():
        await pair.start()
        await pair.east.command(standby.REMOVE, cluster_id=pair.west.cluster_id)
        await pair.west.until("halt", lambda status: status.is_halted)
        await pair.west.follow(pair.east)
        await pair.west.catch_up()
        await promote(pair.west, force=True)

        await pair.east.until("stop its writes", lambda status: status.role == "stopped")

    pair.run(scenario)


def test_old_primary_is_stopped_after_a_separation_that_outlasts_the_lease():
    pair = Pair(east={"odradek.standby.lease.ms": "5000"})

    async def scenario():
        await pair.start()
        pair.separate()
        await promote(pair.west, force=True)
        await pair.east.until("end the lease", lambda status: not status.standbys)
        pair.connect()

        await pair.east.until("stop its writes", lambda status: status.role == "stopped")

    pair.run(scenario)


def test_detached_cluster_and_its_primary_report_each_other_until_the_operator_accepts_it():
    pair = Pair()

    async def scenario():
        await pair.start()
        await promote(pair.west, detach=True)
        await until_both_report(pair)
        await pair.west.command(standby.REMOVE, cluster_id=pair.east.cluster_id)

        await until_neither_reports(pair)
        assert (await pair.east.status()).accepts_writes

    pair.run(scenario)


def test_both_clusters_give_the_same_advice_after_a_second_promotion():
    pair = Pair()

    async def scenario():
        await pair.start()
        await switch(pair.west, pair.east)
        await switch(pair.east, pair.west)
        await promote(pair.west, detach=True)

        for _ in range(60):
            await until_both_report(pair)
            await asyncio.sleep(0.7)

    pair.run(scenario)


def test_primary_that_was_resumed_by_force_is_not_stopped_again():
    pair = Pair()

    async def scenario():
        await pair.start()
        await pair.west.command(standby.PROMOTE)
        while (await pair.west.status()).role == "standby":
            await asyncio.sleep(0)
        pair.separate()
        await promote(pair.east, force=True)
        pair.connect()

        await until_both_report(pair)

    pair.run(scenario)


def test_old_primary_that_is_restored_before_it_was_stopped_is_stopped():
    pair = Pair()

    async def scenario():
        await pair.start()
        backup = await back_up_east(pair)
        pair.separate()
        await promote(pair.west, force=True)
        await restore_east(pair, backup)
        pair.connect()

        await pair.east.until("stop its writes", lambda status: status.role == "stopped")

    pair.run(scenario)


@pytest.mark.parametrize(("has_failed_back", "is_soon"), [(False, False), (True, False), (True, True)])
def test_old_primary_that_is_restored_later_is_reported_and_can_rejoin(has_failed_back, is_soon):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "in the backup")
        backup = await back_up_east(pair)
        await write(pair.east, "a", "b", "c")
        await switch(pair.west, pair.east)
        if has_failed_back:
            await switch(pair.east, pair.west)
            await switch(pair.west, pair.east)
        await write(pair.west, "new")
        await restore_east(pair, backup, is_soon=is_soon)
        await write(pair.east, "after the restore")
        await until_both_report(pair)

        await pair.east.follow(pair.west)
        await pair.east.catch_up()
        expected = {"in the backup", "after the restore"} if has_failed_back else {"after the restore"}
        assert await pair.east.saved_values() == {ORDERS: expected}
        await check_equal(pair.west, pair.east)
        await until_neither_reports(pair)
        await switch(pair.east, pair.west)
        assert await values_in(pair.east) == ["in the backup", "a", "b", "c", "new"]

    pair.run(scenario)
