"""The workloads of one `odradek bench` client: produce, consume and end-to-end latency.

Setup (connecting, fetching topic metadata) happens before `ready` is called and is not measured.
"""

from __future__ import annotations

import asyncio
import random
import string
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.cli.bench.latencies import Latencies
from odradek.cli.common.rate_limiter import Pace
from odradek.cli.common.target_topic import find_topic
from odradek.cli.problems import CommandFailed
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import BufferFull, Producer
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS

TELL_EVERY_S: Final = 0.25
# Records sent between yields to the event loop and progress checks.
STRIDE: Final = 64
TAKEN_MAX: Final = 10_000
# Values are slices of this many random letters, so that they compress about as well as those of Kafka's tool.
LETTERS: Final = 1 << 20
ROUND_TRIP_S_MAX: Final = 30.0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The workload of one client."""

    work: str
    bootstrap: str
    topic: str
    settings: dict[str, str] = field(default_factory=dict)
    # None means all records in the topic.
    count: int | None
    size: int = 0
    rate: float | None = None
    client: int = 0
    clients: int = 1


@final
@dataclass(slots=True)
class Measured:
    """The results so far."""

    records: int = 0
    bytes: int = 0
    seconds: float = 0.0
    latencies: Latencies = field(default_factory=Latencies)


# Waits until all clients are ready.
Ready = Callable[[], Awaitable[None]]
Tell = Callable[[Measured], None]


async def measure(plan: Plan, ready: Ready, tell: Tell, stopped: asyncio.Event) -> Measured:
    """Run the plan, passing progress to `tell` a few times per second. Setting `stopped` ends the run early."""
    return await _WORKS[plan.work](plan, ready, tell, stopped)


def random_letters(size: int, rng: random.Random | None = None) -> Iterator[bytes]:
    """Return an endless series of values of `size` random letters. The letters are generated now, so that no measurement includes that."""
    letters = "".join((rng or random).choices(string.ascii_uppercase, k=LETTERS + size)).encode()

    def values() -> Iterator[bytes]:
        offset = 0
        while True:
            yield letters[offset : offset + size]
            offset = (offset + size + 1) % LETTERS

    return values()


async def _produce(plan: Plan, ready: Ready, tell: Tell, stopped: asyncio.Event) -> Measured:
    measured = Measured()
    errors: list[Exception] = []
    values = random_letters(plan.size)
    async with Producer(plan.bootstrap, plan.settings) as producer:
        await find_topic(producer, plan.topic, plan.settings)
        await ready()
        began_s = told_s = time.perf_counter()
        pace = Pace(plan.rate, began_s)
        add, now = measured.latencies.add, time.perf_counter

        def done(delivery: Delivery, sent_s: float) -> None:
            add(now() - sent_s)
            if delivery.error is not None:
                errors.append(delivery.error)

        assert plan.count is not None, "producing requires a record count"
        for number in range(1, plan.count + 1):
            if plan.rate is not None:
                await _wait(pace, stopped)
            while True:
                try:
                    delivery = producer.send(plan.topic, next(values))
                    break
                except BufferFull:
                    await producer.wait_for_buffer_space()
            delivery.tell_when_done(partial(done, delivery, now()))
            pace.count()
            measured.records = number
            if number % STRIDE == 0 or plan.rate is not None:
                await asyncio.sleep(0)
                if stopped.is_set() or errors:
                    break
                if now() - told_s > TELL_EVERY_S:
                    told_s = now()
                    measured.bytes, measured.seconds = number * plan.size, told_s - began_s
                    tell(measured)
        await producer.flush()
        measured.bytes, measured.seconds = measured.records * plan.size, now() - began_s
        if errors:
            raise errors[0]
    return measured


async def _wait(pace: Pace, stopped: asyncio.Event) -> None:
    while not stopped.is_set() and (pause_s := pace.pause_s(time.perf_counter())):
        with suppress(TimeoutError):
            await asyncio.wait_for(stopped.wait(), pause_s)


async def _consume(plan: Plan, ready: Ready, tell: Tell, stopped: asyncio.Event) -> Measured:
    measured = Measured()
    async with Consumer(plan.bootstrap, {"allow.auto.create.topics": "false", **plan.settings}) as consumer:
        count = await consumer.partition_count(plan.topic)
        if plan.clients > count:
            raise CommandFailed(f"{plan.topic} has {count} partitions, too few for {plan.clients} clients", help_line="use fewer --clients")
        partitions = [TopicPartition(plan.topic, index) for index in range(plan.client, count, plan.clients)]
        await consumer.assign(partitions)
        begins, ends = [await consumer.offsets_at(moment, partitions) for moment in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP)]
        for partition, offset in begins.items():
            consumer.seek(partition, offset)
        await ready()
        began_s = told_s = time.perf_counter()
        while not stopped.is_set() and (plan.count is None or measured.records < plan.count):
            left = TAKEN_MAX if plan.count is None else min(TAKEN_MAX, plan.count - measured.records)
            records = await consumer.get_many(left, timeout_s=TELL_EVERY_S)
            measured.records += len(records)
            measured.bytes += sum(len(record.value or b"") + len(record.key or b"") for record in records)
            now_s = time.perf_counter()
            if records:
                measured.seconds = now_s - began_s
            elif all(consumer.positions().get(partition, end) >= end for partition, end in ends.items()):
                break
            if now_s - told_s > TELL_EVERY_S:
                told_s = now_s
                tell(measured)
    return measured


async def _round_trips(plan: Plan, ready: Ready, tell: Tell, stopped: asyncio.Event) -> Measured:
    """Produce one record at a time, wait for its acknowledgement, and consume it."""
    measured = Measured()
    values = random_letters(plan.size)
    reading = {name: value for name, value in plan.settings.items() if name in CONSUMER_SETTINGS}
    producer = Producer(plan.bootstrap, {"linger.ms": "0", **plan.settings})
    consumer = Consumer(plan.bootstrap, {"allow.auto.create.topics": "false", **reading})
    async with producer, consumer:
        count = await find_topic(producer, plan.topic, plan.settings)
        await consumer.assign([TopicPartition(plan.topic, index) for index in range(count)])
        for partition, offset in (await consumer.offsets_at(LATEST_TIMESTAMP, consumer.assignment)).items():
            consumer.seek(partition, offset)
        await ready()
        began_s = told_s = time.perf_counter()
        pace = Pace(plan.rate, began_s)
        assert plan.count is not None, "producing requires a record count"
        while measured.records < plan.count and not stopped.is_set():
            await _wait(pace, stopped)
            value = next(values)
            sent_s = time.perf_counter()
            await producer.send(plan.topic, value)
            while not any(record.value == value for record in await consumer.get_many(timeout_s=ROUND_TRIP_S_MAX)):
                if time.perf_counter() - sent_s > ROUND_TRIP_S_MAX:
                    raise CommandFailed(f"a record written to {plan.topic} was not consumed within {ROUND_TRIP_S_MAX:g} s")
            now_s = time.perf_counter()
            measured.latencies.add(now_s - sent_s)
            pace.count()
            measured.records += 1
            measured.bytes += plan.size
            measured.seconds = now_s - began_s
            if now_s - told_s > TELL_EVERY_S:
                told_s = now_s
                tell(measured)
    return measured


_WORKS: Final = {"produce": _produce, "consume": _consume, "latency": _round_trips}
