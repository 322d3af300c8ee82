"""The service writes points, and each of them has the cluster's records of its time."""

import asyncio

import pytest

from odradek.backup.errors import BackupError
from odradek.backup.packing import Sizes
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from tests.backup.site import Site
from tests.broker.standby.pair import ORDERS, numbered, values_in, write
from tests.simulator.machine.disk import CrashKind

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "delete.retention.ms": "500", "min.cleanable.dirty.ratio": "0.01"}


def large(prefix, count):
    return [value.ljust(300, ".") for value in numbered(prefix, count)]


@pytest.mark.parametrize("size", [1, 3])
def test_every_point_has_the_records_of_its_time(size):
    site = Site(size)

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 100))
        async with site.backing_up():
            first_ms = await site.next_point()
            await write(site.east, "b")
            second_ms = await site.next_point()
            async with site.east.admin() as admin:
                await admin.delete_topics(["orders"])
            await site.next_point()

        assert site.values(first_ms) == large("a", 100)
        assert site.values(second_ms) == [*large("a", 100), "b"]
        assert "orders" not in [topic.name for topic in site.state_at()[1].topics.values()]
        with pytest.raises(BackupError, match="no point that early"):
            site.values(0)

    site.run(scenario)


def test_restarted_service_continues_without_copying_again():
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 100))
        async with site.backing_up():
            await site.next_point()
        await write(site.east, "b")
        uploaded_bytes, stopped_ms = site.bucket.uploaded_bytes, site.now_ms
        async with site.backing_up():
            assert await site.next_point() - stopped_ms < 2_000

        assert site.values() == [*large("a", 100), "b"]
        assert site.bucket.uploaded_bytes - uploaded_bytes < 3_000

    site.run(scenario)


def test_backup_reports_a_lost_store_and_continues_when_it_returns():
    site = Site()

    async def scenario():
        await site.start()
        async with site.backing_up():
            await site.next_point()
            site.bucket.refusal = "the credentials have expired"
            await write(site.east, "a")
            status = await site.east.until("report the store", lambda status: status.backups[0].problem)
            assert status.backups[0].problem == "the credentials have expired"
            site.bucket.refusal = None
            await site.next_point()
            assert not (await site.east.status()).backups[0].problem

        assert site.values() == ["a"]

    site.run(scenario)


def test_second_service_waits_and_takes_over():
    site = Site()

    async def scenario():
        await site.start()
        first = site.backing_up()
        await first.__aenter__()
        await site.next_point()
        async with site.backing_up() as second:
            await write(site.east, "a")
            await asyncio.sleep(30)
            assert second.waits_because == "another service writes this backup"
            await first.__aexit__(None, None, None)
            await write(site.east, "b")
            await site.next_point()

        assert site.values() == ["a", "b"]

    site.run(scenario)


@pytest.mark.parametrize("away_s", [8, 80], ids=["within the lease", "after the lease"])
def test_key_that_was_deleted_during_an_outage_stays_deleted(away_s):
    site = Site(settings={"odradek.standby.lease.ms": "25000"})

    async def scenario():
        await site.start(orders=NewTopic(1, settings=COMPACTED))
        await write(site.east, "secret", key="deleted")
        async with site.backing_up():
            before_ms = await site.next_point()
        await write(site.east, None, key="deleted")
        for number in range(away_s):
            await write(site.east, str(number))
            await asyncio.sleep(1)
        async with site.backing_up():
            await site.next_point()

        assert site.values(before_ms) == ["secret"]
        latest = {key: value for _, key, value in site.restored()}
        assert latest.get("deleted") is None
        assert latest["key"] == str(away_s - 1)

    site.run(scenario)


def test_records_that_a_power_loss_takes_stay_in_the_earlier_points_only():
    site = Site()

    async def scenario():
        await site.start(orders=NewTopic(1, settings={"write.caching": "true"}))
        await write(site.east, *large("a", 50))
        await site.east.stop()
        await site.east.start()
        await write(site.east, *large("late", 30))
        async with site.backing_up():
            before_ms = await site.next_point()
            await site.east.nodes[0].crash(CrashKind.POWER)
            await site.east.start()
            await write(site.east, "b", "c")
            await site.next_point()

        assert site.values(before_ms) == [*large("a", 50), *large("late", 30)]
        assert large("late", 30)[-1] not in site.values()
        assert site.values() == await values_in(site.east)

    site.run(scenario)


def test_bucket_keeps_the_window_and_does_not_grow_with_age():
    site = Site()
    prices = TopicPartition("prices", 0)

    async def scenario():
        await site.start(orders=NewTopic(1), prices=NewTopic(1, settings=COMPACTED))
        await write(site.east, *large("a", 100))
        await write(site.east, "erased value", partition=prices, key="customer")
        sizes, times_ms = [], {}
        async with site.backing_up(window_ms=14_000), site.east.producer() as producer:
            await site.next_point()
            await write(site.east, None, partition=prices, key="customer")
            for number in range(70):
                await producer.send("prices", str(number), key="key")
                times_ms[number] = await site.next_point()
                sizes.append(sum(map(len, site.bucket.content.values())))

        assert max(sizes[50:]) < 1.1 * max(sizes[25:45])
        assert not any(b"erased value" in content for content in site.bucket.content.values())
        for number, time_ms in times_ms.items():
            if time_ms >= times_ms[69] - 14_000:
                assert site.values(time_ms, "prices")[-1] == str(number)
                assert site.values(time_ms) == large("a", 100)
        # Each base would otherwise have its own copy of the 37 kB.
        assert sum(content.count(b"a10.....") for content in site.bucket.content.values()) == 1

    site.run(scenario)


def test_base_drops_truncated_records_from_the_bucket():
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 100))
        async with site.backing_up(window_ms=7_000), site.east.admin() as admin:
            await site.next_point()
            await admin.delete_records({ORDERS: 35})
            await asyncio.sleep(20)

        assert site.values() == large("a", 100)[35:]
        assert not any(b"a34....." in content for content in site.bucket.content.values())

    site.run(scenario)


def test_point_takes_one_request_however_many_partitions_have_changed():
    site = Site()

    async def scenario():
        await site.start(orders=NewTopic(60))
        async with site.backing_up(sizes=Sizes(), interval_ms=8_000), site.east.producer() as producer:
            await site.next_point()
            site.bucket.requests.clear()
            for _ in range(3):
                await asyncio.gather(*(producer.send("orders", "a", key="key", partition=index) for index in range(60)))
                await site.next_point()

        assert site.bucket.requests == {"put": 3}
        assert len(site.restored(partition=59)) == 3

    site.run(scenario)


def test_emptied_bucket_is_noticed_and_filled_again():
    """The uploads still succeed, but none of their points can be restored."""
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, "a")
        async with site.backing_up(interval_ms=8_000):
            await site.next_point()
            site.bucket.content.clear()
            await asyncio.sleep(620)

        assert site.values() == ["a"]

    site.run(scenario)
