"""A window changelog keeps the open windows, however far the stream time lags behind the clock."""

import shutil
import time

import pytest

from odradek.base.identifiers import EARLIEST_TIMESTAMP
from odradek.client import TopicPartition
from odradek.streams import session, tumbling
from odradek.testing import Kafka
from tests.streams.runtime.harness import EXACTLY_ONCE, Harness, in_loop
from tests.support.polling import until

LONG_AGO_MS = 1_600_000_000_000
MINUTE_MS = 60_000
# As in a changelog that Java or an earlier release has created.
EXPIRING = {"topic.retention.ms": "86460000"}
PURGING = {"windowstore.changelog.additional.retention.ms": 0, "repartition.purge.interval.ms": 0}


@pytest.fixture
def broker():
    with Kafka({"log.retention.check.interval.ms": "50", "log.initial.task.delay.ms": "0"}) as started:
        yield started


async def count_across_a_lost_disk(kafka, windows, settings, meanwhile, time_ms=LONG_AGO_MS):
    await kafka.create(**{"retention.ms": "-1"})
    for run in (1, 2):
        app = kafka.app(settings)
        app.stream(kafka.source).group_by_key().windowed_by(windows).count("counts").to_stream().map_values(str).to(kafka.sink)
        await kafka.write([b"view"], keys=["page"], timestamps_ms=[time_ms])
        async with app.start():
            counts = await kafka.values(run)
        if run == 1:
            shutil.rmtree(kafka.directory)
            await meanwhile()
    return counts


async def until_deleted(kafka, topic):
    async def has_moved():
        return await log_start(kafka, topic) > 0

    await until(has_moved)


async def two_retention_checks(kafka):
    for topic in ("first", "second"):
        await kafka.write([b"expired"], topic, timestamps_ms=[LONG_AGO_MS])
        await until_deleted(kafka, topic)


async def log_start(kafka, topic):
    async with kafka.admin() as admin:
        return (await admin.offsets_at([TopicPartition(topic, 0)], EARLIEST_TIMESTAMP, timeout_s=30)).single()


@in_loop
async def test_window_that_stays_open_for_a_week_survives_a_lost_disk(broker, tmp_path):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")

    async def a_week():
        broker.advance(days=7)
        await two_retention_checks(kafka)

    assert await count_across_a_lost_disk(kafka, tumbling(60_000, grace=0), {}, a_week, time.time_ns() // 1_000_000) == ["1", "2"]


@in_loop
async def test_application_deletes_only_the_changes_that_its_stores_have_expired(broker, tmp_path, caplog):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")
    await kafka.create(1, "clicks")
    now_ms = time.time_ns() // 1_000_000
    expired_ms, open_ms = now_ms - 50 * MINUTE_MS, now_ms - 30 * MINUTE_MS

    def application():
        app = kafka.app(PURGING)
        views = app.stream(kafka.source)
        counts = views.group_by_key().windowed_by(tumbling(MINUTE_MS, grace=0)).count("counts")
        counts.to_stream().map_values(str).to(kafka.sink)
        views.join(app.stream("clicks"), lambda view, click: click, within=MINUTE_MS, grace=0, store="pairs").to("pairs")
        return app

    await kafka.write([b"view"] * 2, keys=["page"] * 2, timestamps_ms=[expired_ms, open_ms])
    await kafka.write([b"click"], "clicks", keys=["other page"], timestamps_ms=[open_ms])
    async with application().start():
        await kafka.values(2)
        for changelog in ("views-counts-changelog", "views-pairs-this-join-store-changelog"):
            await until_deleted(kafka, changelog)
            assert await log_start(kafka, changelog) == 1
    shutil.rmtree(kafka.directory)

    await kafka.write([b"view"], keys=["page"], timestamps_ms=[open_ms])
    await kafka.write([b"click"], "clicks", keys=["page"], timestamps_ms=[open_ms])
    async with application().start():
        assert await kafka.values(3) == ["1", "1", "2"]
        assert await kafka.values(2, "pairs") == ["click", "click"]
    assert "may have expired" not in caplog.text


@pytest.mark.parametrize("settings", [{}, EXACTLY_ONCE], ids=["at least once", "exactly once"])
@pytest.mark.parametrize("windows", [tumbling(60_000, grace=0), session(60_000, grace=0)], ids=["tumbling", "session"])
@in_loop
async def test_open_window_survives_retention_and_a_lost_disk(broker, tmp_path, windows, settings):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")

    assert await count_across_a_lost_disk(kafka, windows, settings | EXPIRING, lambda: two_retention_checks(kafka)) == ["1", "2"]


@in_loop
async def test_changelog_that_expired_while_the_application_was_stopped_is_reported(broker, tmp_path, caplog):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")

    async def two_days():
        broker.advance(days=2)
        await until_deleted(kafka, "views-counts-changelog")

    assert await count_across_a_lost_disk(kafka, tumbling(60_000, grace=0), EXPIRING, two_days) == ["1", "1"]
    assert "retention has emptied a window changelog" in caplog.text


@pytest.mark.parametrize("is_old", [True, False])
@in_loop
async def test_partly_expired_changelog_is_reported_if_stream_time_lags(broker, tmp_path, caplog, is_old):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")

    async def expire_the_first_record():
        await kafka.write([None], "views-counts-changelog", keys=[bytes(20)])
        async with kafka.admin() as admin:
            (await admin.delete_records({TopicPartition("views-counts-changelog", 0): 1})).all()

    time_ms = LONG_AGO_MS if is_old else time.time_ns() // 1_000_000
    await count_across_a_lost_disk(kafka, tumbling(60_000, grace=0), EXPIRING, expire_the_first_record, time_ms)
    assert ("open windows may have expired" in caplog.text) == is_old
