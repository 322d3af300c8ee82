"""`odradek doctor` and `odradek status` tell a healthy, a stale and a halted standby apart, on both clusters."""

import asyncio
from unittest.mock import patch

import pytest

from odradek.broker.replicas.partition import Partition
from odradek.cli.doctor.cluster_checks import standby_findings
from odradek.cli.status.screen import Selection, screen_lines
from odradek.controller.fork import forked_image
from odradek.health.standby import standby_problems
from odradek.health.verdict import Line, Verdict
from odradek.protocol import standby
from odradek.protocol.standby import StandbyStatus
from odradek.standby.link_warnings import EXPOSURES
from odradek.standby.status import standby_status
from tests.broker.standby.pair import Pair, write


async def findings(pair, region):
    """The doctor's lines about the standby."""
    status = await region.status()
    return [f"{finding.label} {finding.what}" for finding in standby_findings(status, pair.world.around.clock.now_ms())]


async def assert_findings(pair, on_primary, on_standby):
    for region, start in ((pair.east, on_primary), (pair.west, on_standby)):
        (line,) = await findings(pair, region)
        assert line.startswith(start.replace("WEST", pair.west.cluster_id)), line


def test_stale_standby_that_renews_its_lease_is_reported_by_both_clusters_until_it_recovers():
    pair = Pair()

    async def scenario():
        await pair.start()
        await assert_findings(pair, "ok primary of 1 standby", "ok standby, consistent point")

        with patch.object(Partition, "admit_write", lambda partition, _: not partition.is_copy):
            await write(pair.east, "not copied")
            await pair.east.until("learn of the stale standby", lambda status: status.standby_troubles)
            await assert_findings(pair, "WARN standby WEST is stale", "BAD this standby is stale")

        await pair.west.catch_up()
        await asyncio.sleep(20)
        await assert_findings(pair, "ok primary of 1 standby", "ok standby, consistent point")

    pair.run(scenario)


def test_standby_that_is_cut_off_is_silent_and_halted_after_its_lease():
    pair = Pair(east={"odradek.standby.lease.ms": "80000"})

    async def scenario():
        await pair.start()
        pair.separate()
        await asyncio.sleep(65)
        await assert_findings(pair, "WARN standby WEST has been silent", "BAD this standby is stale")

        await pair.east.until("end the lease", lambda status: not status.standbys)
        await assert_findings(pair, "WARN standby WEST has been away", "BAD this standby is stale")
        pair.connect()
        await pair.east.until("learn of the halt", lambda status: standby.HALTED in status.standby_troubles.values())
        await assert_findings(pair, "WARN standby WEST is halted", "BAD this standby has stopped following")

        await pair.west.follow(pair.east)
        await pair.west.catch_up()
        await assert_findings(pair, "ok primary of 1 standby", "ok standby, consistent point")

    pair.run(scenario)


def test_report_of_a_removed_standby_expires_once_that_is_shut_down():
    pair = Pair()

    async def scenario():
        await pair.start()
        await pair.east.command(standby.REMOVE, cluster_id=pair.west.cluster_id)
        await pair.east.until("learn of the halt", lambda status: status.standby_troubles)

        await pair.west.stop()
        await asyncio.sleep(61)

        assert await findings(pair, pair.east) == []

    pair.run(scenario)


def test_standby_whose_lease_has_expired_is_reported_until_it_is_removed():
    pair = Pair(east={"odradek.standby.lease.ms": "5000"})

    async def scenario():
        await pair.start()
        await pair.west.stop()
        await pair.east.until("end the lease", lambda status: not status.standbys)
        await pair.east.stop()
        await pair.east.start()
        await asyncio.sleep(70)

        (line,) = await findings(pair, pair.east)
        assert line.startswith(f"WARN standby {pair.west.cluster_id} has been away for 1 min")

        await pair.east.command(standby.REMOVE, cluster_id=pair.west.cluster_id)
        assert await findings(pair, pair.east) == []

    pair.run(scenario)


def test_fork_reports_no_standby_of_its_original():
    pair = Pair(east={"odradek.standby.lease.ms": "5000"})

    def standbys_of_fork():
        return standby_status(forked_image(pair.east.image, {1}, "fork", 1, 0), "fork", 0).renewals_ms

    async def scenario():
        await pair.start()
        assert standbys_of_fork() == {}

        await pair.west.stop()
        await pair.east.until("end the lease", lambda status: status.lost_standbys)
        assert standbys_of_fork() == {}

    pair.run(scenario)


@pytest.mark.parametrize("warning", EXPOSURES)
def test_screen_shows_the_whole_remedy_for_an_exposed_password(warning):
    status = StandbyStatus(cluster_id="west", role="standby", point_ms=0, point_age_ms=0, warnings=(warning,))
    line = Line("standby")
    line.problems += standby_problems(status, 0)

    rows = screen_lines(Verdict([line]), Selection(), width=80, height=24)

    assert f"A password is exposed. {warning} next:" in " ".join(" ".join(rows).split())
