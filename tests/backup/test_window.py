"""The cluster remembers a backup and its window, and only an explicit option shortens the window."""

import asyncio
import logging

import pytest

from odradek.backup.histories import histories_in
from odradek.backup.names import POINT, ObjectName, point_time_text
from odradek.backup.upgrades import DAY_MS, implied_window_ms
from odradek.backup.window import WINDOW_MS_DEFAULT, inherited_window_ms, recorded_window_ms
from odradek.broker.metrics.standby import BACKUP_HAS_POINT, standby_families
from odradek.controller import backup_commands
from odradek.health.backup import backup_problem
from odradek.metadata.backup_leases import backup_leases
from odradek.standby.status import backup_statuses
from odradek.storage.tiered.store import StoreRefused
from tests.backup.site import URL, CountingBucket, Site
from tests.broker.standby.pair import write

MONTH_MS = 30 * DAY_MS


def history_of(site):
    (history,) = histories_in(site.bucket.objects()).values()
    return history


async def back_up_days(site, days):
    """Step the clock by a day before each point."""
    for _ in range(days):
        for node in site.east.nodes:
            node.clock.ahead_ms += DAY_MS
        await asyncio.sleep(2)


async def windows_of(site):
    return {backup.url: backup.window_ms for backup in (await site.east.status()).backups}


@pytest.fixture
def old_controller(monkeypatch):
    """The controller does not know the command that stores a backup, until `undo` is called."""

    def unknown(*_):
        raise KeyError("configure_backup")

    monkeypatch.setattr(backup_commands, "configure", unknown)
    return monkeypatch


@pytest.mark.parametrize("forgotten", ["no", "forced", "retired"])
def test_restart_without_the_option_keeps_the_window(forgotten):
    site = Site()

    async def scenario():
        await site.start()
        async with site.backing_up(window_ms=MONTH_MS):
            await site.next_point()
            await back_up_days(site, 25)
        before = history_of(site).points
        if forgotten != "no":
            async with site.east.admin() as admin:
                await admin.standby.forget_backup(URL, is_forced=forgotten == "forced")
        async with site.backing_up():
            await asyncio.sleep(5)
            await back_up_days(site, 2)

        assert history_of(site).points[: len(before)] == before
        assert await windows_of(site) == {URL: MONTH_MS}
        assert recorded_window_ms(site.bucket, history_of(site)) == MONTH_MS

    site.run(scenario)


def test_new_location_and_restored_cluster_inherit_the_window():
    site = Site()

    async def scenario():
        await site.start()
        async with site.backing_up(window_ms=MONTH_MS):
            await site.next_point()
        site.bucket = CountingBucket()
        async with site.backing_up(url="s3://new"):
            await asyncio.sleep(5)

        assert await windows_of(site) == {URL: MONTH_MS, "s3://new": MONTH_MS}
        histories = histories_in(site.bucket.objects())
        assert inherited_window_ms(site.bucket, histories, "restored/9", None) == MONTH_MS
        assert inherited_window_ms(site.bucket, histories, "unrelated/0", None) == WINDOW_MS_DEFAULT

    site.run(scenario)


@pytest.mark.parametrize("is_undone", [False, True])
def test_shorter_window_of_a_waiting_service_is_logged_before_it_deletes(caplog, is_undone):
    site = Site()
    logging.getLogger("odradek.backup").addHandler(caplog.handler)

    async def scenario():
        await site.start()
        async with site.backing_up(window_ms=MONTH_MS):
            await asyncio.sleep(100)
            before = history_of(site).points
            async with site.backing_up(window_ms=35_000):
                await asyncio.sleep(3)
            (deletes,) = {record.deletes for record in caplog.records if hasattr(record, "deletes")}
            assert f"points from {point_time_text(before[0].time_ms)} to" in deletes
            assert history_of(site).points[0] == before[0]
            async with site.backing_up(window_ms=MONTH_MS if is_undone else None):
                await asyncio.sleep(50)

        assert (history_of(site).points[0] == before[0]) == is_undone
        assert await windows_of(site) == {URL: MONTH_MS if is_undone else 35_000}

    try:
        site.run(scenario)
    finally:
        logging.getLogger("odradek.backup").removeHandler(caplog.handler)


def test_window_applies_under_an_old_controller_and_is_stored_after_its_upgrade(old_controller):
    site = Site()

    async def scenario():
        await site.start()
        async with site.backing_up(window_ms=MONTH_MS):
            await site.next_point()
        async with site.backing_up():
            await site.next_point()
            assert await windows_of(site) == {URL: None}
            old_controller.undo()
            await asyncio.sleep(3)
            assert await windows_of(site) == {URL: MONTH_MS}

    site.run(scenario)


def test_backup_without_any_stored_window_is_not_shortened(old_controller):
    site = Site()
    old_controller.setattr("odradek.backup.chain.Chain.window_ms", property(lambda _: None, lambda *_: None), raising=False)

    async def scenario():
        await site.start()
        async with site.backing_up(window_ms=MONTH_MS):
            await site.next_point()
            await back_up_days(site, 25)
        before = history_of(site).points
        assert recorded_window_ms(site.bucket, history_of(site)) is None
        old_controller.undo()
        async with site.backing_up():
            await asyncio.sleep(5)

        assert history_of(site).points[: len(before)] == before
        assert (await windows_of(site))[URL] > 3 * WINDOW_MS_DEFAULT - DAY_MS

    site.run(scenario)


@pytest.mark.parametrize(("window_days", "age_days", "implied_days"), [(30, 25, 30), (30, 5, 30), (7, 7.5, 7), (7, 0.5, 7), (1, 1, 7)])
def test_spacing_of_the_bases_implies_the_window(window_days, age_days, implied_days):
    interval_ms = 600_000
    points_per_base = window_days * DAY_MS // 7 // interval_ms + 1
    points = [
        ObjectName("east/0", number + 1, "a" * 12, POINT, number * interval_ms, number - number % points_per_base)
        for number in range(int(age_days * DAY_MS / interval_ms))
    ]

    assert implied_window_ms(points, WINDOW_MS_DEFAULT) == implied_days * DAY_MS


def test_backup_that_never_starts_stays_a_problem_and_blocks_nothing():
    site = Site()

    def refuse(*_):
        raise StoreRefused("cannot create the folder")

    async def scenario():
        await site.start()
        async with site.backing_up(prepare=refuse):
            await asyncio.sleep(5)
        await asyncio.sleep(100)

        (backup,) = (await site.east.status()).backups
        assert backup_problem(backup).title == f"The backup to {URL} has not started"
        assert "Cannot create the folder" in backup_problem(backup).detail
        assert dict(standby_families(site.east.image, site.now_ms))[BACKUP_HAS_POINT] == [((URL,), 0)]
        # An expired lease keeps no tombstones.
        assert [lease.is_expired for lease in backup_leases(site.east.image).values()] == [True]
        await write(site.east, "a")
        started_ms = site.now_ms
        async with site.backing_up():
            assert await site.next_point() - started_ms < 2_000
            assert backup_problem((await site.east.status()).backups[0]) is None

        (after_step,) = backup_statuses(site.east.image, site.now_ms - DAY_MS)
        assert after_step.point_age_ms > DAY_MS / 2

    site.run(scenario)
