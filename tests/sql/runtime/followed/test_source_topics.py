"""A fetch that starts with the last known batch replaces the check of a log's history, and an order starts after a clock step."""

import asyncio

from odradek.base.identifiers import TopicPartition
from odradek.client import Admin, Producer
from odradek.client.consumer.core.fetch_calls import FetchedBatches, offset_behind
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.client.history.core.position import LogPosition
from odradek.records.batch import iterate_batches
from odradek.records.visibility import AbortedProducer
from odradek.services.upstream.source_topics import Listing, SourceTopics, after_last_batch
from odradek.testing import Kafka
from tests.support.raw_produce import batch_of


def batch(offset, value):
    return offset.to_bytes(8) + batch_of([value], timestamp_ms=1)[8:]


def position_after(*batches):
    data = b"".join(batches)
    return LogPosition(offset_behind(data)).with_batches(header for _, header in iterate_batches(data))


def fetch(until, *batches, aborted=()):
    data = b"".join(batches)
    return ReadBatches(TopicPartition("t", 0), OffsetRange(5, until), FetchedBatches(data, aborted, offset_behind(data)))


KNOWN, NEW, UNLISTED = batch(5, b"known"), batch(6, b"new"), batch(7, b"after the listed end")


def test_same_last_batch_extends_the_history_to_the_listed_end():
    rest, position = after_last_batch(fetch(7, KNOWN, NEW, UNLISTED), position_after(KNOWN))
    assert ([record.value for record in rest.records()], position) == ([b"new"], position_after(KNOWN, NEW))


def test_any_other_fetch_proves_nothing():
    fetches = {
        "a restored log": fetch(7, batch(5, b"other"), NEW),
        "a compacted batch": fetch(8, NEW, UNLISTED),
        "no progress": fetch(7, KNOWN),
        "an aborted transaction": fetch(7, KNOWN, NEW, aborted=(AbortedProducer(0, 1),)),
    }
    assert [name for name, read in fetches.items() if after_last_batch(read, position_after(KNOWN))] == []


def test_offsets_after_a_time_skip_the_records_from_before_the_clock_was_set_back():
    # The clock is set back from 900 to 100, and has reached 140.
    timestamps_by_topic = {"busy": [*range(110, 900, 60), 100, 110, 120, 130, 140], "idle": [500, 900], "steady": [100, 130]}

    async def starts(kafka):
        async with Producer(kafka.bootstrap) as producer, Admin(kafka.bootstrap) as admin:
            for topic, timestamps in timestamps_by_topic.items():
                for timestamp_ms in timestamps:
                    await producer.send(topic, b"", timestamp_ms=timestamp_ms)
            topics = SourceTopics(admin)
            await topics.describe(timestamps_by_topic)
            listing = Listing(await topics.ends(timestamps_by_topic), 140)
            found = await topics.offsets_after(timestamps_by_topic, 115, listing, latest_ms=200)
            return {partition.topic: timestamps_by_topic[partition.topic][offset:] for partition, offset in found.items()}

    with Kafka() as kafka:
        for topic in timestamps_by_topic:
            kafka.create_topic(topic, settings={"retention.ms": -1})
        assert asyncio.run(starts(kafka)) == {"busy": [120, 130, 140], "idle": [], "steady": [130]}
