"""A fault of the store stops as little as possible, and the status names its cause."""

import asyncio

import pytest

from odradek.backup import store, watch
from odradek.backup.errors import DamagedObject
from odradek.backup.histories import histories_in
from odradek.backup.names import DATA, parse_name
from odradek.backup.verification import Verification
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.health.backup import backup_problem, backup_summary
from odradek.storage.tiered.store import ObjectArchived, StoreRefused, StoreUnavailable
from tests.backup.site import CountingBucket, Site
from tests.backup.test_points import large
from tests.broker.standby.pair import write
from tests.simulator.machine.pool import SimulatedPool
from tests.simulator.machine.virtual_loop import InlineExecutor
from tests.simulator.standby.region import Region
from tests.simulator.standby.workload import create_all
from tests.support.memory_bucket import MemoryBucket


class Link(MemoryBucket):
    """Another machine's way to the same objects."""

    def __init__(self, bucket):
        super().__init__()
        self.content = bucket.content
        self.is_read_only = False

    def put(self, name, chunks, size):
        if self.is_read_only:
            raise StoreRefused("this key may only read")
        super().put(name, chunks, size)


class LockedBucket(CountingBucket):
    """No object can be replaced, or deleted in its first `lock_ms`."""

    def __init__(self, site, lock_ms):
        super().__init__()
        self._site = site
        self._created_ms = {}
        self.lock_ms = lock_ms
        self.loses_responses = False

    def put(self, name, chunks, size):
        if name in self.content:
            raise StoreRefused("the object is locked")
        super().put(name, chunks, size)
        self._created_ms[name] = self._site.now_ms
        if self.loses_responses:
            raise StoreUnavailable("the connection was closed")

    def delete(self, names):
        unlocked = [name for name in names if self._site.now_ms - self._created_ms[name] >= self.lock_ms]
        super().delete(unlocked)
        if unlocked != list(names):
            raise StoreRefused("the object is locked")


class ArchivingBucket(CountingBucket):
    def __init__(self):
        super().__init__()
        self.archived = set()
        self.read_names = set()

    def read(self, name, start, end):
        self.read_names.add(name)
        if name in self.archived and name in self.content:
            raise ObjectArchived("InvalidObjectState")
        return super().read(name, start, end)


def writers_of(site):
    return {name.writer for name in map(parse_name, site.bucket.content)}


async def present_problem(site):
    return backup_problem((await site.east.status()).backups[0])


def test_writer_that_cannot_store_gives_way_to_one_that_can():
    site = Site()
    first, second = Link(site.bucket), Link(site.bucket)

    async def scenario():
        await site.start()
        async with site.backing_up(bucket=first) as failing:
            await site.next_point()
            async with site.backing_up(bucket=second), site.backing_up() as healthy:
                first.refusal, second.is_read_only, failed_ms = "the key has expired", True, site.now_ms
                await write(site.east, "a")
                assert await site.next_point() - failed_ms < 20_000
                await asyncio.sleep(30)
                assert (failing.is_writing, healthy.is_writing) == (False, True)
                assert await present_problem(site) is None

        assert site.values() == ["a"]
        assert len(writers_of(site)) == 2

    site.run(scenario)


def test_writer_stays_while_the_store_fails_for_every_machine():
    site = Site()

    async def scenario():
        await site.start()
        async with site.backing_up(), site.backing_up():
            await site.next_point()
            site.bucket.refusal = "the bucket is full"
            await asyncio.sleep(60)
            assert (await present_problem(site)).detail.startswith("The bucket is full.")
            assert site.bucket.requests["list"] < 15

    site.run(scenario)


def test_upload_that_never_returns_is_named_and_another_service_takes_over():
    site = Site()

    async def scenario():
        await site.start()
        threads = SimulatedPool(site.world.around.loop, site.world.rng_for("threads"))
        async with site.backing_up(threads=threads):
            await site.next_point()
            threads.stall(True)
            assert (await site.problem()).detail.startswith("The store has not completed an upload of")
            async with site.backing_up():
                await site.next_point()

    site.run(scenario)


@pytest.mark.parametrize("has_progress", [True, False])
def test_long_listing_counts_as_failing_only_without_progress(has_progress):
    site = Site()
    site.bucket.content["object"] = b""

    async def scenario():
        threads = SimulatedPool(site.world.around.loop, site.world.rng_for("threads"))
        threads.stall(True)
        bucket = store.CountingBucket(site.bucket)
        calls = store.Store(bucket, threads)
        listing = asyncio.create_task(calls.call(list))
        seen = []
        for _ in range(10):
            await asyncio.sleep(9)
            if has_progress:
                next(bucket.objects())
            seen.append(calls.is_failing)
        listing.cancel()

        assert seen == [False] * 3 + [not has_progress] * 7

    site.run(scenario)


def test_lost_response_does_not_stop_the_backup_to_a_locked_bucket():
    site = Site()
    site.bucket = LockedBucket(site, 0)
    site.bucket.loses_responses = True

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 50))
        async with site.backing_up():
            await site.next_point()

        assert site.values() == large("a", 50)

    site.run(scenario)


def test_retention_policy_delays_only_expiry():
    site = Site()
    site.bucket = LockedBucket(site, 200_000)

    async def scenario():
        await site.start()
        async with site.backing_up(interval_ms=2_000, window_ms=140_000) as service:
            await asyncio.sleep(200)
            site.bucket.requests.clear()
            await asyncio.sleep(200)
            problem = await present_problem(site)
            assert problem.title == "The backup to s3://backups/east cannot expire old records"
            assert problem.detail.startswith("A deletion has failed: the object is locked.")
            assert service.problem == ""
            # Ten bases, and none of the retries.
            assert site.bucket.requests["list"] <= 60
            assert min(parse_name(name).time_ms for name in site.bucket.content if name.endswith("point")) > site.now_ms - 260_000

            site.bucket.lock_ms = 0
            await site.east.until("recover", lambda status: not status.backups[0].problem)

    site.run(scenario)


def test_archived_object_is_reported_and_no_longer_used():
    site = Site()
    site.bucket = ArchivingBucket()

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 100))
        async with site.backing_up(interval_ms=2_000, window_ms=70_000):
            await asyncio.sleep(30)
            site.bucket.archived = {name for name in site.bucket.content if name.endswith(DATA)}
            (history,) = histories_in(site.bucket.objects()).values()
            damages = Verification(site.bucket, InlineExecutor(), lambda _: None, lambda _: None).run(history).damages
            assert damages[0].reason.startswith("is in an archive storage class")

            problem = await site.problem()
            assert (problem.title, problem.command[1]) == ("The backup to s3://backups/east has archived objects", "verify")
            await asyncio.sleep(10)
            assert site.values() == large("a", 100)

    site.run(scenario)


def test_rule_that_spares_the_oldest_objects_is_noticed(monkeypatch):
    """This one selects by the last access, so it spares what the service has read. No new base is due."""
    monkeypatch.setattr(watch, "CHECKS_PER_FULL_CHECK", 1)
    site = Site()
    site.bucket = ArchivingBucket()

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 100))
        async with site.backing_up(interval_ms=8_000, window_ms=70_000):
            await asyncio.sleep(30)
        async with site.backing_up(interval_ms=8_000, window_ms=7 * 86_400_000):
            await asyncio.sleep(20)
            site.bucket.read_names.clear()
            await asyncio.sleep(60)
            site.bucket.archived = {name for name in site.bucket.content if name.endswith(DATA)} - site.bucket.read_names
            with pytest.raises(DamagedObject):
                site.values()

            await asyncio.sleep(200)
            assert (await present_problem(site)).title == "The backup to s3://backups/east has archived objects"
            assert site.values() == large("a", 100)

    site.run(scenario)


@pytest.mark.parametrize("loss", ["everything", "everything, just before a base", "the oldest days"])
def test_status_warns_until_the_lost_points_have_left_the_window(monkeypatch, loss):
    monkeypatch.setattr(watch, "CHECKS_PER_FULL_CHECK", 1)
    site, window_ms = Site(), 70_000 if "base" in loss else 280_000

    async def scenario():
        await site.start()
        await write(site.east, "a")
        async with site.backing_up(interval_ms=8_000, window_ms=window_ms):
            await asyncio.sleep(130)
            assert await present_problem(site) is None
            bases = sorted(name for name in site.bucket.content if name.endswith(".base"))
            for name in bases[:2] if loss == "the oldest days" else list(site.bucket.content):
                del site.bucket.content[name]
            await asyncio.sleep(61)
        async with site.backing_up(interval_ms=8_000):
            await site.next_point()
            assert (await present_problem(site)).title == "The backup to s3://backups/east has lost points"
            assert site.values() == ["a"]
            await asyncio.sleep(window_ms / 1_000 + 10)
            assert await present_problem(site) is None

    site.run(scenario)


@pytest.mark.parametrize("loss", ["a point", "a point of an earlier service", "a data object"])
def test_single_lost_object_after_the_base_is_noticed(loss):
    site = Site()

    async def scenario():
        await site.start()
        async with site.backing_up(interval_ms=8_000):
            await site.next_point()
            await site.next_point()
        earlier = set(site.bucket.content)
        async with site.backing_up(interval_ms=8_000):
            await site.next_point()
            await write(site.east, *large("a", 100))
            await site.next_point()
            await site.next_point()
            names = earlier if "earlier" in loss else site.bucket.content.keys() - earlier
            del site.bucket.content[min(name for name in names if name.endswith(DATA if "data" in loss else "point"))]
            with pytest.raises(DamagedObject):
                site.values()

            await asyncio.sleep(90)
            problem = await present_problem(site)
            assert problem is not None
            assert problem.title == "The backup to s3://backups/east has lost points"
            assert site.values() == large("a", 100)

    site.run(scenario)


def test_service_starts_although_its_last_entry_is_archived():
    site = Site()
    site.bucket = ArchivingBucket()

    async def scenario():
        await site.start()
        await write(site.east, "a")
        async with site.backing_up():
            await site.next_point()
        site.bucket.archived = set(site.bucket.content)
        async with site.backing_up():
            await site.next_point()

        assert site.values() == ["a"]

    site.run(scenario)


def test_both_clusters_report_a_shared_url_while_both_run():
    site, other = Site(), Site()
    other.world, other.bucket, other.east = site.world, site.bucket, Region(site.world, "west", 1)

    async def scenario():
        await site.start()
        await other.east.start()
        await create_all(other.east, {"orders": NewTopic(1)})
        async with site.backing_up(interval_ms=8_000):
            await site.next_point()
            async with other.backing_up(interval_ms=8_000):
                await asyncio.sleep(1)
                for reporting, writing in ((other, site), (site, other)):
                    problem = await reporting.problem()
                    assert problem.title == "The backup to s3://backups/east shares its URL"
                    assert writing.east.cluster_id in problem.detail
                    assert "never expire" not in backup_summary((await reporting.east.status()).backups[0])
            await asyncio.sleep(130)
            assert await present_problem(site) is None

    site.run(scenario)
