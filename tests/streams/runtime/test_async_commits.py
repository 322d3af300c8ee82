"""What commits, rebalances and stops wait for in async operators, and how the operators retry."""

import asyncio
import random
from collections import Counter

import pytest

from odradek.client import OffsetAndMetadata, Retry, RetryAfter, TopicPartition
from odradek.client.processing.core.finished_offsets import FinishedOffsets
from odradek.streams import ProcessingError, TopologyError
from odradek.streams.runtime.positions.offset_metadata import (
    decode_finished_offsets,
    decode_offset_metadata,
    encode_offset_metadata,
    with_finished_offsets,
)
from tests.sampling import random_seed
from tests.streams.runtime.harness import EXACTLY_ONCE, in_loop
from tests.support.polling import until


class Calls:
    """An async function that records its calls. Those for the values in `held` wait until `release`."""

    def __init__(self, *held):
        self.started = []
        self._held = held
        self._released = asyncio.Event()

    async def call(self, value: str) -> str:
        self.started.append(value)
        if value in self._held:
            await self._released.wait()
        return value

    def release(self):
        self._released.set()


async def committed_offset(kafka):
    committed = (await kafka.committed()).get(TopicPartition(kafka.source, 0))
    return None if committed is None else committed.offset


async def close_while_held(instance, calls):
    """The held call ends only after the worker has begun to stop."""
    (worker,) = await instance.call(lambda worker: worker)
    closing = asyncio.create_task(instance.close())
    await until(lambda: worker.status().state.name == "PENDING_SHUTDOWN")
    calls.release()
    await closing


@pytest.mark.parametrize("guarantee", [{}, EXACTLY_ONCE], ids=["at_least_once", "exactly_once"])
@in_loop
async def test_commit_and_stop_do_not_wait_for_the_queued_calls_of_a_busy_key(kafka, guarantee):
    await kafka.create()
    busy = [f"busy{number}" for number in range(10)]
    others = [f"other{number}" for number in range(100)]
    await kafka.write(busy + others, keys=["busy"] * 10 + others)

    def start(calls):
        app = kafka.app(guarantee)
        app.stream(kafka.source, value=str).foreach_async(calls.call)
        return app.start()

    first = Calls("busy2")
    instance = await start(first).start()
    await until(lambda: committed_offset(kafka), accept=lambda offset: offset == 2)
    await until(lambda: len(first.started) == 103)
    await close_while_held(instance, first)
    assert (sorted(first.started), await committed_offset(kafka)) == (sorted(busy[:3] + others), 3)

    second = Calls()
    async with start(second):
        await until(lambda: committed_offset(kafka), accept=lambda offset: offset == 110)
    assert second.started == busy[3:]


@in_loop
async def test_task_takes_no_input_while_a_call_after_a_store_cannot_start(kafka):
    await kafka.create()
    await kafka.write(["x"] * 20, keys=["busy"] * 20)
    calls = Calls("1")
    app = kafka.app({"statestore.cache.max.bytes": 0, "commit.interval.ms": 600_000})
    app.stream(kafka.source, value=str).group_by_key().count("counts").to_stream().map_values(str).foreach_async(calls.call)
    instance = await app.start().start()
    (worker,) = await instance.call(lambda worker: worker)
    await until(lambda: worker.has_started and any(task.records_processed >= 2 for task in worker._tasks.running.values()))
    await close_while_held(instance, calls)
    assert (calls.started, await committed_offset(kafka)) == (["1", "2"], 2)


@pytest.mark.parametrize("is_stopping", [False, True], ids=["periodic", "last"])
@in_loop
async def test_worker_keeps_polling_while_a_commit_waits_for_the_calls_of_a_flushed_cache(kafka, is_stopping):
    await kafka.create()
    await kafka.write(["x"] * 5, keys=list("abcde"))
    calls = Calls("1")
    app = kafka.app({"commit.interval.ms": 600_000})
    counts = app.stream(kafka.source, value=str).group_by_key().count("counts")
    counts.to_stream().map_values(str).foreach_async(calls.call, concurrency=1)
    async with app.start() as instance:
        (worker,) = await instance.call(lambda worker: worker)
        await until(lambda: worker.counters.records_consumed == 5 and not any(task.queues.count for task in worker._tasks.running.values()))
        if is_stopping:
            worker.stop()
        else:
            worker.request_commit()
        await until(lambda: calls.started)
        await kafka.write(["x"], keys=["f"])
        await until(lambda: worker.counters.records_consumed == 6)
        assert not await committed_offset(kafka)
        calls.release()
        await until(lambda: committed_offset(kafka), accept=lambda offset: offset == 5)
    assert calls.started[:5] == ["1"] * 5


@in_loop
async def test_later_records_of_a_key_do_not_run_after_an_error_that_stops_the_application(kafka):
    await kafka.create()
    await kafka.write(["slow", "bad", "after", "last"], keys=["a", "b", "b", "c"])
    calls = Calls("slow")

    async def call(value: str) -> str:
        if value == "bad":
            raise ValueError(value)
        return await calls.call(value)

    app = kafka.app()
    app.stream(kafka.source, value=str).map_values_async(call).to(kafka.sink)

    async def run():
        async with app.start() as instance:
            await until(lambda: "last" in calls.started)
            calls.release()
            await instance.wait()

    with pytest.raises(ProcessingError, match="bad"):
        await run()
    assert calls.started == ["slow", "last"]


@pytest.mark.parametrize("shape", ["chain", "flat", "branch"])
@in_loop
async def test_restarts_keep_the_results_complete_and_in_order(kafka, shape):
    rng = random.Random(random_seed())
    await kafka.create()
    values = [str(number) for number in range(300)]
    await kafka.write(values, keys=[rng.choice(["hot", "hot", value]) for value in values])
    kept = {value for value in values if rng.random() < 0.5}
    attempts = Counter()

    async def is_kept(value: str) -> bool:
        attempts[value] += 1
        await asyncio.sleep(rng.random() / 200)
        if attempts[value] == 1 and rng.random() < 0.1:
            raise ConnectionError
        return value in kept

    async def copy(value: str) -> str:
        await asyncio.sleep(rng.random() / 500)
        return value

    def start():
        app = kafka.app(EXACTLY_ONCE)
        stream = app.stream(kafka.source, value=str)
        if shape == "flat":
            stream = stream.flat_map_values(lambda value: [value, value])
        if shape == "branch":
            stream.foreach(lambda value: None)
        stream.filter_async(is_kept, concurrency=4, retry=Retry(backoff_s=0.001)).map_values_async(copy).to(kafka.sink, value=str)
        return app.start()

    for count in (60, 120, 180):
        async with start():
            await until(lambda count=count: len(attempts) >= count)
    async with start():
        await until(lambda: committed_offset(kafka), accept=lambda offset: offset == len(values))
    copies = 2 if shape == "flat" else 1
    assert await kafka.values(0) == [value for value in values if value in kept for _ in range(copies)]


def test_retry_repeats_a_call_until_its_attempts_are_used_up_or_its_error_is_final(kafka):
    attempts = Counter()

    async def call(value: str) -> str:
        attempts[value] += 1
        if value == "invalid":
            raise ValueError(value)
        if value == "down" or attempts[value] < 3:
            raise ConnectionError(value)
        return value

    app = kafka.app({"processing.exception.handler": "continue"})
    app.stream("in", value=str).map_values_async(call, retry=Retry(attempts=4, backoff_s=0, final=ValueError)).to("out")
    with app.test() as driver:
        for value in ("down", "invalid", "flaky"):
            driver.send("in", value, key="same")
        assert [record.value for record in driver.read("out")] == ["flaky"]
    assert attempts == {"down": 4, "invalid": 1, "flaky": 3}
    with pytest.raises(TopologyError, match="retry must be a Retry"):
        app.stream("other").foreach_async(call, retry=3)


def test_retry_after_repeats_a_call_without_a_retry_policy(kafka):
    delays = [0, "0"]

    async def call(value: str) -> str:
        if delays:
            raise RetryAfter(delays.pop())
        return value

    app = kafka.app()
    app.stream("in", value=str).map_values_async(call).to("out")
    with app.test() as driver:
        driver.send("in", "limited")
        assert ([record.value for record in driver.read("out")], delays) == (["limited"], [])


@pytest.mark.parametrize("values", [{}, {"store": 7}])
def test_finished_offsets_follow_the_values_in_the_metadata(values):
    finished = FinishedOffsets(10, 50, frozenset({10, 12}), 3)
    metadata = with_finished_offsets(encode_offset_metadata(1_234, values), finished)
    assert decode_offset_metadata(metadata) == (1_234, values)
    assert decode_finished_offsets(OffsetAndMetadata(10, metadata)) == finished
    assert decode_finished_offsets(OffsetAndMetadata(0, metadata)) is None
    assert decode_finished_offsets(OffsetAndMetadata(10, encode_offset_metadata(1_234, values))) is None
