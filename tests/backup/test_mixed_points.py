"""A restore and expiry order the points by when they were taken, whatever was copied or undeleted, and however the clock has stepped."""

import asyncio
import random
from dataclasses import replace

import pytest

from odradek.backup.expiry import expire
from odradek.backup.gaps import choice_warnings, gaps_in
from odradek.backup.histories import choose_point, histories_in
from odradek.backup.source import Taken
from odradek.backup.topic.points import Points
from odradek.cli.backup.verify_restore import outdated_default
from tests.backup.site import URL, CountingBucket, Site
from tests.backup.test_expiry import ORIGIN, WINDOW_MS, Writer, reader_of, restorable_sequences
from tests.backup.test_verify import verify
from tests.broker.standby.pair import write
from tests.health.test_backup import HEALTHY
from tests.sampling import random_seed
from tests.simulator.machine.virtual_loop import InlineExecutor
from tests.support.memory_bucket import MemoryBucket

HOUR_MS = 3_600_000


class TimedWriter(Writer):
    """It starts with an empty base, or continues from the last entry of `predecessor`. It builds a base after every third point."""

    def __init__(self, bucket, digit, sequence=1, predecessor=None):
        super().__init__(bucket, digit, sequence if predecessor is None else predecessor.chain.sequence)
        if predecessor is None:
            self.base(sequence - 1)
        else:
            self.chain.resume(predecessor.chain.base, predecessor.head)

    def points_from(self, start_ms, count):
        names = []
        for number in range(count):
            if number % 3 == 2:
                self.base(self.chain.sequence - 1)
            name, self.head = self.chain.append(Taken(start_ms + 1_000 * number, ORIGIN, {}, "", [], "", ""), {}, [], is_point=True)
            self._put(name, self.head)
            names.append(name)
        return names


def chosen(bucket, at_ms=None):
    return choose_point(histories_in(bucket.objects()), at_ms)


def warnings(bucket, at_ms):
    return list(choice_warnings(reader_of(bucket).history.points, chosen(bucket, at_ms), at_ms))


@pytest.mark.parametrize(("old_sequence", "new_sequence"), [(1, 1), (500, 1), (1, 500), (10, 1)])
def test_older_chain_hides_nothing_and_expires_first(old_sequence, new_sequence):
    bucket = MemoryBucket()
    old = TimedWriter(bucket, "f", old_sequence).points_from(0, 40)
    writer = TimedWriter(bucket, "a", new_sequence)
    new = writer.points_from(HOUR_MS, 5)

    assert (chosen(bucket), chosen(bucket, HOUR_MS + 2_500), chosen(bucket, 20_500)) == (new[-1], new[2], old[20])
    writer.expire()
    assert {*old[-2:], *new} <= set(reader_of(bucket).history.points)
    assert old[20] not in reader_of(bucket).history.points
    restorable_sequences(bucket)
    new = writer.points_from(HOUR_MS + 5_000, 60)
    writer.expire()
    assert set(new[-8:]) <= set(reader_of(bucket).history.points) < set(new)
    assert not [name for name in bucket.content if "f" * 12 in name]


@pytest.mark.parametrize("is_restarted", [False, True])
def test_last_written_point_is_the_default_after_the_clock_stepped_back(is_restarted):
    bucket = MemoryBucket()
    writer = TimedWriter(bucket, "f")
    before = writer.points_from(HOUR_MS, 20)
    writer = TimedWriter(bucket, "a", predecessor=writer) if is_restarted else writer
    after = writer.points_from(0, 20)

    assert chosen(bucket) == after[-1]
    assert chosen(bucket, HOUR_MS + 5_500) == before[5]
    assert "clock has stepped back" in warnings(bucket, HOUR_MS + 5_500)[0]
    writer.expire()
    assert set(after[-8:]) <= set(reader_of(bucket).history.points) < set(after)


def test_foreign_points_from_the_future_do_not_expire_the_own_ones_and_fail_the_comparison():
    bucket = MemoryBucket()
    TimedWriter(bucket, "f", 500).points_from(HOUR_MS, 40)
    writer = TimedWriter(bucket, "a")
    own = writer.points_from(0, 7)

    writer.expire()

    points = reader_of(bucket).history.points
    assert set(own) <= set(points)
    assert "the cluster's last point is from" in outdated_default(points, replace(HEALTHY, point_ms=own[-1].time_ms), 0).what


def test_random_chains_keep_their_order_and_their_window():
    seed = random_seed()
    for number in range(200):
        rng, bucket = random.Random(seed + number), MemoryBucket()
        written, now_ms, writer = [], 100 * HOUR_MS, None
        for digit in rng.sample("0123456789abcdef", 6):
            if writer is not None and rng.random() < 0.6:
                writer = TimedWriter(bucket, digit, predecessor=writer)
                now_ms += rng.choice((0, -HOUR_MS, -5_000, HOUR_MS))
            else:
                # Nothing relates this chain to the others, except that its clock is later.
                writer = TimedWriter(bucket, digit, 1_000 * int(digit, 16) + 1)
                now_ms = max((point.time_ms for point in written), default=now_ms) + 1_000
            written += writer.points_from(now_ms, rng.randint(1, 9))
            now_ms = written[-1].time_ms + 1_000
            expire(reader_of(bucket), WINDOW_MS, writer.chain.base)

            points = reader_of(bucket).history.points
            assert points == written[-len(points) :], f"seed {seed + number}"
            assert len(points) >= min(len(written), 8), f"seed {seed + number}"
            restorable_sequences(bucket)


def test_gap_is_named_with_the_point_after_it():
    bucket = MemoryBucket()
    writer = TimedWriter(bucket, "a")
    writer.points_from(0, 5)
    writer.points_from(HOUR_MS, 5)

    assert gaps_in(reader_of(bucket).history.points) == [(4_000, HOUR_MS)]
    assert warnings(bucket, 2_500) == warnings(bucket, None) == []
    (warning,) = warnings(bucket, HOUR_MS // 2)
    assert "gap from 1970-01-01T00:00:04.000Z to 1970-01-01T01:00:00.000Z" in warning
    assert "no point after 1970-01-01T01:00:04.000Z" in warnings(bucket, 2 * HOUR_MS)[0]


def test_comparison_rejects_an_old_default_point():
    points = TimedWriter(MemoryBucket(), "a").points_from(0, 5)
    backup = replace(HEALTHY, point_ms=4_000)

    assert outdated_default(points, backup, HOUR_MS) is None
    assert outdated_default(points, replace(backup, point_ms=3_000), HOUR_MS) is None
    assert "60 min 0 s old" in outdated_default(points, replace(backup, point_age_ms=HOUR_MS), 0).what
    assert outdated_default(points, None, 10_000) is None
    assert "60 min 0 s old" in outdated_default(points, None, HOUR_MS + 4_000).what


@pytest.mark.parametrize("step_ms", [0, -HOUR_MS])
@pytest.mark.parametrize("url", [URL, "s3://new"], ids=["undeleted", "moved"])
def test_returned_objects_hide_no_record(url, step_ms):
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, "a")
        async with site.backing_up():
            await asyncio.sleep(30)
        old_content, site.bucket = site.bucket.content, CountingBucket()
        site.east.nodes[0].clock.ahead_ms += step_ms
        async with site.backing_up(url=url):
            await asyncio.sleep(3)
            site.bucket.content.update(old_content)
            await write(site.east, "b")
            await asyncio.sleep(3)

        assert site.values() == ["a", "b"]
        point, _ = Points(site.bucket, InlineExecutor(), lambda _: None).choose("orders", None, None)
        assert point.state.name == site.state_at()[1].name
        assert verify(site.bucket).damages == []

    site.run(scenario)
