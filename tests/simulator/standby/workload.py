"""The applications of a standby scenario. After a switch, they continue in the other region from what it has stored.

The chain writes each step only after the previous one was acknowledged, to the partitions of `orders` and a compacted topic in turn.
The bank turns each order into a debit and a credit, in a transaction that also commits its offsets and writes to a topic that is purged.
"""

from __future__ import annotations

import asyncio
import random
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import BrokerError, ClientError, NoBrokersAvailable
from odradek.client.producer.producer import Producer
from tests.simulator.machine.world import World
from tests.simulator.standby.region import Region, StoredRecord
from tests.simulator.tiered_storage import TOPIC_SETTINGS

ORDERS: Final = (TopicPartition("orders", 0), TopicPartition("orders", 1))
STATE: Final = TopicPartition("state", 0)
DEBITS: Final = TopicPartition("debits", 0)
CREDITS: Final = TopicPartition("credits", 0)
PURGED: Final = TopicPartition("purged", 0)
PARTITIONS: Final = (*ORDERS, STATE, DEBITS, CREDITS, PURGED)
BANK: Final = "bank"
KEYS_COUNT: Final = 7
SMALL_SEGMENTS: Final = {"internal.segment.bytes": "1024"}
COMPACTED: Final = {
    "cleanup.policy": "compact",
    "internal.segment.bytes": "400",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": "300",
}
ABORT_RATIO: Final = 0.15
SLOWDOWN: Final = 5


class Step(NamedTuple):
    """What the chain writes as its step `number`. A value is the number and the era, which counts the switches."""

    number: int

    @property
    def partition(self) -> TopicPartition:
        return (*ORDERS, STATE)[self.number % 3]

    @property
    def key(self) -> str:
        # Some keys are rare, so that their tombstones are not superseded.
        return str(self.number if self.number % 10 < 2 else self.number % KEYS_COUNT)

    @property
    def deleted_key(self) -> str | None:
        """The key of an earlier step, if this step is a tombstone."""
        return Step(self.number - 12).key if self.partition == STATE and self.number % 10 == 2 else None

    @property
    def written_key(self) -> str:
        return self.deleted_key or self.key


def state_after(steps_count: int) -> dict[str, int]:
    """The step that each key of `state` has after so many steps."""
    state = {}
    for step in (Step(number) for number in range(steps_count)):
        if step.deleted_key is not None:
            state.pop(step.deleted_key, None)
        elif step.partition == STATE:
            state[step.key] = step.number
    return state


def number_of(value: str | None) -> int:
    assert value is not None
    return int(value.partition("@")[0])


class Acknowledged(NamedTuple):
    step: Step
    value: str | None
    offset: int
    at_ms: int

    @property
    def record(self) -> StoredRecord:
        return StoredRecord(self.offset, self.step.written_key, self.value)


class Aborted(Exception):
    """Ends a transaction on purpose."""


class Workload:
    """One era. `steps` and `transfers` are what the region has acknowledged."""

    def __init__(self, world: World, region: Region, era: int, first_step: int, pause_ms_max: int) -> None:
        self._world = world
        self._region = region
        self._era = era
        self._first_step = first_step
        self._pause_ms_max = pause_ms_max
        self.steps: list[Acknowledged] = []
        self.transfers: set[int] = set()
        self.is_chain_over = False
        # The applications are slow while the scenario waits for something else, which keeps a seed cheap.
        self.is_busy = False
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, *, has_churn: bool) -> None:
        programs = [self._chain, self._bank, self._purge, *([self._churn] if has_churn else [])]
        self._tasks = [asyncio.create_task(program(self._world.rng_for(f"{program.__name__} {self._era}"))) for program in programs]

    async def end_chain(self) -> None:
        """Let the chain finish its step, and stop changing topics."""
        self.is_chain_over = True
        await asyncio.gather(self._tasks[0], *self._tasks[2:])

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    async def _pause(self, rng: random.Random, busy_ms_max: int) -> None:
        pause_s = rng.randint(0, busy_ms_max) / 1000
        await asyncio.sleep(pause_s)
        for _ in range(SLOWDOWN):
            if not self.is_busy and not self.is_chain_over:
                await asyncio.sleep(pause_s + 0.05)

    async def _chain(self, rng: random.Random) -> None:
        producer = self._region.producer()
        # After an error, the outcome of the last step is unknown, so no step may follow.
        with suppress(ClientError):
            await producer.start()
            try:
                step = Step(self._first_step)
                while not self.is_chain_over:
                    value = None if step.deleted_key is not None else f"{step.number}@{self._era}"
                    written = await producer.send(step.partition.topic, value, key=step.written_key, partition=step.partition.partition)
                    self.steps.append(Acknowledged(step, value, written.offset, self._world.around.clock.now_ms()))
                    step = Step(step.number + 1)
                    await self._pause(rng, self._pause_ms_max)
            finally:
                await _abandon(producer)

    async def _bank(self, rng: random.Random) -> None:
        while True:
            producer = self._region.producer({"transactional.id": BANK, "transaction.timeout.ms": 10_000})
            settings = {"group.id": BANK, "enable.auto.commit": False, "isolation.level": "read_committed", "auto.offset.reset": "earliest"}
            consumer = self._region.consumer(settings)
            try:
                await producer.start()
                await consumer.start()
                await consumer.assign(ORDERS)
                while True:
                    await self._transfer(producer, consumer, rng)
            except ClientError as error:
                self._world.trace.note("bank", "restarts", {"error": error})
            finally:
                await _abandon(producer, consumer)
            await asyncio.sleep(0.5)

    async def _transfer(self, producer: Producer, consumer: Consumer, rng: random.Random) -> None:
        orders = await consumer.get_many(timeout_s=1)
        if not orders:
            return
        try:
            async with producer.transaction():
                for partition in (DEBITS, PURGED, CREDITS):
                    for order in orders:
                        producer.send(partition.topic, order.value, partition=0)
                    if rng.random() < 0.3:
                        await asyncio.sleep(rng.randint(0, 300) / 1000)
                await producer.send_offsets_to_transaction(consumer.positions(), BANK)
                if rng.random() < ABORT_RATIO:
                    await producer.flush()
                    raise Aborted
            self.transfers.update(number_of(order.value.decode()) for order in orders)
        except Aborted:
            for order in reversed(orders):
                consumer.seek(TopicPartition(order.topic, order.partition), order.offset)
        await self._pause(rng, 400)

    async def _purge(self, rng: random.Random) -> None:
        while not self.is_chain_over:
            await self._pause(rng, 1_500)
            with suppress(ClientError):
                async with self._region.admin() as admin:
                    await admin.delete_records({PURGED: -1})

    async def _churn(self, rng: random.Random) -> None:
        """Create, grow, configure and delete two more topics, and write to them."""
        while not self.is_chain_over:
            await self._pause(rng, 600)
            with suppress(ClientError):
                async with self._region.admin() as admin:
                    await self._change_topic(admin, rng)

    async def _change_topic(self, admin: Admin, rng: random.Random) -> None:
        name = rng.choice(("extra-a", "extra-b"))
        topic = self._region.image.topics.by_name.get(name)
        draw = rng.random()
        if topic is None:
            await admin.create_topics({name: NewTopic(1)})
        elif draw < 0.2:
            await admin.delete_topics([name])
        elif draw < 0.45 and len(topic.partitions) < 3:
            await admin.add_partitions({name: len(topic.partitions) + 1})
        elif draw < 0.6:
            await admin.alter_topic_settings([name], {"retention.ms": rng.randint(10**8, 10**9), "min.insync.replicas": rng.choice((1, 2))})
        else:
            async with self._region.producer({"max.block.ms": 1_000, "delivery.timeout.ms": 3_000}) as producer:
                await producer.send(name, f"{rng.randrange(10**6)}@{self._era}", partition=rng.randrange(len(topic.partitions)))


async def create_topics(region: Region, *, is_tiered: bool) -> None:
    of_orders = {**SMALL_SEGMENTS, **(TOPIC_SETTINGS if is_tiered else {})}
    topics = {
        "orders": NewTopic(2, settings=of_orders),
        "state": NewTopic(1, settings=COMPACTED),
        "purged": NewTopic(1, settings=SMALL_SEGMENTS),
    }
    await create_all(region, topics | {"debits": NewTopic(1), "credits": NewTopic(1)})


async def create_all(region: Region, topics: dict[str, NewTopic]) -> None:
    """Create the topics, as soon as enough brokers have registered."""
    while topics:
        with suppress(NoBrokersAvailable):
            async with region.admin() as admin:
                errors = (await admin.create_topics(topics)).refused
                topics = {name: topics[name] for name, error in errors.items() if not _exists(error)}
        await asyncio.sleep(0.1)


def _exists(error: ClientError) -> bool:
    return isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS


async def _abandon(*clients: Producer | Consumer) -> None:
    """Close clients as a killed process would, without ending their transactions."""
    for client in clients:
        with suppress(ClientError):
            await client.close(timeout_s=0)
