"""The backup's requests do not follow the partitions, and its size and a restore's reads do not follow the cluster's age."""

import asyncio

import pytest

from odradek.backup.expiry import BASES_PER_WINDOW
from odradek.backup.gaps import INTERVAL_MS_DEFAULT
from odradek.backup.window import WINDOW_MS_DEFAULT
from odradek.client.admin.core.topic_calls import NewTopic
from tests.backup.site import Site
from tests.simulator.backup.day import DELETED, GOOGLE_URL, REQUESTS_PER_DAY_MAX, count_requests, requests_count

POINTS_PER_BASE = 30
WINDOW_S = 14


def test_requests_do_not_grow_with_the_partitions():
    """`make backup-day` counts a whole day."""
    window_ms = BASES_PER_WINDOW * POINTS_PER_BASE * INTERVAL_MS_DEFAULT
    few, many = count_requests(1, window_ms), count_requests(100, window_ms)

    assert few == many
    assert few[DELETED] >= POINTS_PER_BASE
    assert requests_count(few) * WINDOW_MS_DEFAULT / window_ms < REQUESTS_PER_DAY_MAX


@pytest.mark.slow
@pytest.mark.timeout(1_200)
def test_whole_day_stays_within_the_budget_in_a_store_that_deletes_one_object_per_request():
    counts = count_requests(1, url=GOOGLE_URL)
    print(dict(counts))

    assert counts["deletions"] == pytest.approx(counts["uploads"], rel=0.01)
    assert requests_count(counts) < REQUESTS_PER_DAY_MAX


def test_size_and_reads_of_a_restore_are_the_same_at_ten_times_the_age():
    site = Site(settings={"log.retention.check.interval.ms": "1000"})
    segments = {"internal.segment.bytes": "1024"}
    compacted = {"cleanup.policy": "compact", "delete.retention.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
    samples = []

    async def scenario():
        await site.start(
            orders=NewTopic(1, settings=segments | {"retention.ms": "10000"}), prices=NewTopic(1, settings=segments | compacted)
        )
        async with site.backing_up(window_ms=WINDOW_S * 1_000), site.east.producer() as producer:
            await site.next_point()
            for second in range(1, 30 * WINDOW_S + 1):
                await producer.send("orders", "x" * 400, key="key")
                await producer.send("prices", "x" * 100, key=str(second))
                await producer.send("prices", None, key=str(second - 5))
                await asyncio.sleep(1)
                if 2 * WINDOW_S < second <= 3 * WINDOW_S or second > 29 * WINDOW_S:
                    site.bucket.requests.clear()
                    records_count = len(site.restored()) + len(site.restored(topic="prices"))
                    samples.append((sum(map(len, site.bucket.content.values())), site.bucket.requests["read"], records_count))

    site.run(scenario)

    young, old = ([sum(column) / WINDOW_S for column in zip(*part, strict=True)] for part in (samples[:WINDOW_S], samples[WINDOW_S:]))
    print(f"bytes, reads and records at three windows: {young}, at thirty: {old}")
    assert all(0.8 < late / early < 1.2 for early, late in zip(young, old, strict=True))
