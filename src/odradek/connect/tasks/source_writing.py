"""How the records of a source get into topics, and how far it was read into the offsets: here each record at least once.

`exact_writing` has the other way, in which both count together or not at all.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from operator import length_hint
from typing import Any, Final, Protocol, final

from odradek.base.errors import Misuse
from odradek.client.producer.block_delivery import BlockDelivery
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import BufferFull, Producer
from odradek.connect.core.acknowledged import Acknowledged
from odradek.connect.core.error_handling import Failure, Stage
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.record import ConnectRecord
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, TaskPlan
from odradek.connect.tasks.record_errors import RecordErrors

log = logging.getLogger("odradek.connect")

# Kafka's endless patience: a cluster that is away for an hour costs no record.
DELIVERY_MS: Final = 2**31 - 1
NEEDED: Final[Mapping[str, str]] = {"acks": "all", "delivery.timeout.ms": str(DELIVERY_MS), "linger.ms": "5"}

Places = Sequence[tuple[Fields, Fields]]


@final
class Outgoing:
    """A record as it is written to Kafka."""

    __slots__ = ("headers", "key", "partition", "timestamp_ms", "topic", "value")

    def __init__(
        self,
        topic: str,
        key: bytes | None,
        value: bytes | None,
        partition: int | None,
        timestamp_ms: int | None,
        headers: Sequence[tuple[str, bytes | None]],
    ) -> None:
        self.topic = topic
        self.key = key
        self.value = value
        self.partition = partition
        self.timestamp_ms = timestamp_ms
        self.headers = headers


class SourceWriting(Protocol):
    """`begin` and `end` once each. What returns places says how far the source is safe now; nothing, where that is no news."""

    async def begin(self) -> Places | None:
        """How far the source was read; None if the task is to stop already."""
        ...

    async def write(self, outgoing: Outgoing | None, partition: Fields, offset: Fields) -> None:
        """A record of the source, and where it goes on behind that. None for one that was left out."""
        ...

    def write_together(self, topic: str, pairs: Sequence[tuple[bytes | None, bytes | None]], places: Places) -> int:
        """As many as there is room for of records with nothing but key and value; how many. `places` are those of at least as many."""
        ...

    async def on_polled(self) -> Places:
        """Everything that one call has brought was written."""
        ...

    async def store(self) -> Places:
        """Have everything count now."""
        ...

    async def give_up(self) -> Places:
        """The task has failed."""
        ...

    async def end(self) -> None: ...


async def sent_to(producer: Producer, one: Outgoing) -> Delivery:
    """The record on its way, as soon as there is room for it; raises Misuse for one that can never be sent."""
    while True:
        try:
            return producer.send(
                one.topic, one.value, key=one.key, partition=one.partition, headers=one.headers, timestamp_ms=one.timestamp_ms
            )
        except BufferFull:
            await producer.room()


def places_of(records: Sequence[ConnectRecord]) -> Places:
    """Where the source goes on behind each of the first records, up to one that does not say it."""
    found: list[tuple[Fields, Fields]] = []
    for record in records:
        if record.source_partition is None or record.source_offset is None:
            break
        found.append((record.source_partition, record.source_offset))
    return found


def last_places(places: Places) -> Places:
    """One of each run in which the source gives the same partition."""
    return [place for place, following in zip_longest(places, places[1:]) if following is None or following[0] is not place[0]]


def placed_together(producer: Producer, topic: str, pairs: Sequence[tuple[bytes | None, bytes | None]], into: BlockDelivery) -> int:
    """How many of the records are on their way; one that can never be sent is left for `sent_to`, which says so."""
    given = iter(pairs)
    try:
        return producer.place(topic, given, into)
    except Misuse:
        return len(pairs) - length_hint(given) - 1


async def close_within(producer: Producer, wait_ms: int) -> None:
    """A cluster that is away must not hold up the end of a task."""
    with suppress(TimeoutError):
        async with asyncio.timeout(wait_ms / 1_000):
            await producer.close()


@final
class RepeatingWriting:
    """Offsets are stored from time to time, up to the last record before which all have arrived."""

    def __init__(self, plan: TaskPlan, errors: RecordErrors, host: Host) -> None:
        self._plan = plan
        self._errors = errors
        self._host = host
        self._producer = Producer(settings=plan.client.producer(NEEDED))
        self._acknowledged = Acknowledged()
        self._failed: list[Delivery] = []
        self._blocks: deque[BlockDelivery] = deque()
        self._stored_s = 0.0

    async def begin(self) -> Places | None:
        await self._producer.start()
        self._stored_s = asyncio.get_running_loop().time()
        return self._plan.offsets

    async def end(self) -> None:
        await close_within(self._producer, self._plan.worker.offset_flush_timeout_ms)

    async def write(self, outgoing: Outgoing | None, partition: Fields, offset: Fields) -> None:
        sent: Delivery | None = None
        if outgoing is not None:
            try:
                try:
                    # Without the coroutine, which costs as much as the rest.
                    sent = self._producer.send(
                        outgoing.topic, outgoing.value, key=outgoing.key, partition=outgoing.partition, headers=outgoing.headers,
                        timestamp_ms=outgoing.timestamp_ms,
                    )  # fmt: skip
                except BufferFull:
                    sent = await sent_to(self._producer, outgoing)
            except Misuse as error:
                await self._refused(error)
            else:
                sent.when_done(partial(self._on_sent, sent))
        self._acknowledged.add(partition, offset, sent)

    def write_together(self, topic: str, pairs: Sequence[tuple[bytes | None, bytes | None]], places: Places) -> int:
        """Where records may be left out, each has to be told from the others."""
        if self._errors.is_tolerant or not pairs:
            return 0
        block = BlockDelivery()
        count = placed_together(self._producer, topic, pairs, block)
        for partition, offset in last_places(places[:count]):
            self._acknowledged.add(partition, offset, block)
        if count:
            self._blocks.append(block)
        return count

    def _on_sent(self, sent: Delivery) -> None:
        if sent.error is not None:
            self._failed.append(sent)

    async def _refused(self, error: Exception) -> None:
        """A record that the cluster does not take is given up, as the configuration says."""
        failure = Failure(task=self._plan.id, stage=Stage.KAFKA_PRODUCE, class_name=Producer.__qualname__, error=error)
        await self._errors.give_up(failure, None)

    async def _check_failed(self) -> None:
        failed, self._failed = self._failed, []
        for sent in failed:
            assert sent.error is not None, "only failures are kept"
            await self._refused(sent.error)
            self._acknowledged.leave_out(sent)
        while self._blocks and self._blocks[0].is_done:
            if (error := self._blocks.popleft().error) is not None:
                await self._refused(error)

    async def on_polled(self) -> Places:
        await self._check_failed()
        self._acknowledged.settle()
        now_s = asyncio.get_running_loop().time()
        if now_s - self._stored_s < self._plan.worker.offset_flush_interval_ms / 1_000:
            return []
        stored = await self.store()
        self._stored_s = asyncio.get_running_loop().time()
        return stored

    async def store(self) -> Places:
        """Wait for what is on its way, then store how far the source was read."""
        try:
            async with asyncio.timeout(self._plan.worker.offset_flush_timeout_ms / 1_000):
                await self._producer.flush()
        except TimeoutError:
            log.warning("records take long to be written; offsets are stored up to the last that was", extra={"task": str(self._plan.id)})
        await self._check_failed()
        moved = self._acknowledged.moved()
        if not moved:
            return []
        offsets: list[tuple[Mapping[str, Any], Mapping[str, Any]]] = list(moved.values())
        try:
            await self._host.store_offsets(offsets)
        except StoreFailed as error:
            log.warning("offsets of a source could not be stored yet", extra={"task": str(self._plan.id), "reason": str(error)})
            return []
        self._acknowledged.stored(moved)
        return offsets

    async def give_up(self) -> Places:
        return await self.store()
