"""Brokers delete window changelogs by record time, which must not cost the open windows of an old backlog."""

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
        return (await admin.offsets_at([TopicPartition(topic, 0)], EARLIEST_TIMESTAMP, timeout_s=30)).single() > 0

    async with kafka.admin() as admin:
        await until(has_moved)


@pytest.mark.parametrize("settings", [{}, EXACTLY_ONCE], ids=["at least once", "exactly once"])
@pytest.mark.parametrize("windows", [tumbling(60_000, grace=0), session(60_000, grace=0)], ids=["tumbling", "session"])
@in_loop
async def test_open_window_survives_retention_and_a_lost_disk(broker, tmp_path, windows, settings):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")

    async def two_retention_checks():
        for topic in ("first", "second"):
            await kafka.write([b"expired"], topic, timestamps_ms=[LONG_AGO_MS])
            await until_deleted(kafka, topic)

    assert await count_across_a_lost_disk(kafka, windows, settings, two_retention_checks) == ["1", "2"]


@in_loop
async def test_changelog_that_expired_while_the_application_was_stopped_is_reported(broker, tmp_path, caplog):
    kafka = Harness(broker.bootstrap, "views", tmp_path / "state")

    async def two_days():
        broker.advance(days=2)
        await until_deleted(kafka, "views-counts-changelog")

    assert await count_across_a_lost_disk(kafka, tumbling(60_000, grace=0), {}, two_days) == ["1", "1"]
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
    await count_across_a_lost_disk(kafka, tumbling(60_000, grace=0), {}, expire_the_first_record, time_ms)
    assert ("open windows may have expired" in caplog.text) == is_old
