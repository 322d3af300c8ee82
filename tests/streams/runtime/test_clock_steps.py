"""An application continues after the clock was set back by more than the hour that a broker allows a timestamp to be ahead."""

import time

import pytest

from odradek.client import NewTopic, Resource, ResourceType
from odradek.streams.errors import ProcessingError
from odradek.testing import Kafka
from tests.streams.runtime.harness import EXACTLY_ONCE, Harness, counter, in_loop
from tests.support.polling import until

STEP_MS = 5 * 3_600_000


@pytest.fixture
def cluster():
    with Kafka() as cluster:
        yield cluster


async def accept_future_timestamps(kafka, ahead_ms):
    """Lowering this limit leaves the logs as a step back does: with records that the broker would no longer accept."""
    name = "message.timestamp.after.max.ms"
    async with kafka.admin() as admin:
        (await admin.settings.alter({Resource(ResourceType.BROKER, ""): {f"log.{name}": ahead_ms}})).all()

        async def is_applied():
            return (await admin.topic_settings([kafka.source], [name])).single()[name].value == str(ahead_ms)

        await until(is_applied)


@pytest.mark.parametrize("settings", [{}, EXACTLY_ONCE], ids=["at-least-once", "exactly-once"])
@pytest.mark.parametrize("has_backlog", [False, True], ids=["state", "backlog"])
@in_loop
async def test_counts_continue_when_they_are_from_before_a_step_back(cluster, tmp_path, caplog, settings, has_backlog):
    kafka = Harness(cluster.bootstrap, "steps", tmp_path)
    await kafka.create()
    await accept_future_timestamps(kafka, STEP_MS * 2)
    await kafka.write(["tea"] * 3, timestamps_ms=[time.time_ns() // 1_000_000 + STEP_MS] * 3)
    if not has_backlog:
        async with kafka.word_count(settings).start():
            await kafka.counts(3)
    await accept_future_timestamps(kafka, 3_600_000)
    await kafka.write(["tea"])

    async with kafka.word_count(settings).start():
        assert await kafka.counts(4) == {"tea": 4}

    assert "results with future timestamps are written with the present time" in caplog.text


@in_loop
async def test_future_timestamp_is_an_error_when_its_topic_accepts_any(kafka):
    await kafka.create()
    async with kafka.admin() as admin:
        (await admin.alter_topic_settings([kafka.source], {"message.timestamp.after.max.ms": 10 * STEP_MS})).all()
    await kafka.write(["tea"], timestamps_ms=[time.time_ns() // 1_000_000 + STEP_MS])

    with pytest.raises(ProcessingError, match="ahead of the clock"):
        async with kafka.word_count().start() as instance:
            await instance.wait()


@pytest.mark.parametrize("rejected_count", [1, 5])
@in_loop
async def test_at_least_once_counts_nothing_twice_when_a_broker_rejects_earlier_timestamps(cluster, tmp_path, rejected_count):
    """The changelog accepts the updates, and the result topic rejects them, so a return to the last commit would repeat them."""
    kafka = Harness(cluster.bootstrap, "twice", tmp_path)
    await kafka.create()
    await accept_future_timestamps(kafka, STEP_MS * 2)
    now_ms = time.time_ns() // 1_000_000
    await kafka.write(["milk"], timestamps_ms=[now_ms - 1_000])
    await kafka.write(["tea"] * rejected_count, timestamps_ms=[now_ms + STEP_MS] * rejected_count)
    await accept_future_timestamps(kafka, 3_600_000)
    async with kafka.admin() as admin:
        settings = {"cleanup.policy": "compact", "message.timestamp.after.max.ms": 2 * STEP_MS}
        (await admin.create_topics({"twice-counts-changelog": NewTopic(1, settings=settings)})).all()
    app = kafka.app({"statestore.cache.max.bytes": 0})
    words = app.stream(kafka.source, value=str).group_by(lambda word: word, key=str, value=str)
    words.count("counts").to_stream().map_values(str).to(kafka.sink, value=str)

    async with app.start() as instance:
        assert await kafka.counts(1 + rejected_count) == {"milk": 1, "tea": rejected_count}
        assert await counter(instance, "recoveries") == 0

    results = await kafka.read(1 + rejected_count)
    assert [record.timestamp_ms for record in results if record.key == b"milk"] == [now_ms - 1_000]
