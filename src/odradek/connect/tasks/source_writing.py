"""Writes a source's records to Kafka and stores its offsets, with at-least-once delivery.

`exact_writing` is the exactly-once alternative, which commits both atomically.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from operator import length_hint
from typing import Any, Final, Protocol, final

from odradek.base.errors import Misuse
from odradek.client.errors import ClientError
from odradek.client.producer.block_delivery import BlockDelivery
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import BufferFull, Producer
from odradek.connect.core.acknowledged import Acknowledged
from odradek.connect.core.error_handling import Failure, Stage
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, TaskPlan
from odradek.connect.tasks.output_positions import OutputPositions
from odradek.connect.tasks.record_errors import RecordErrors

log = logging.getLogger("odradek.connect")

# As in Kafka, delivery effectively never times out, so even a long cluster outage loses no record.
DELIVERY_MS: Final = 2**31 - 1
NEEDED: Final[Mapping[str, str]] = {"acks": "all", "delivery.timeout.ms": str(DELIVERY_MS), "linger.ms": "5"}
# A source that is faster than the cluster waits after this much data. A full producer buffer takes several times its size in memory.
UNFLUSHED_BYTES_MAX: Final = 4 << 20
FLUSH_WAIT_S: Final = 2.0

Places = Sequence[tuple[Fields, Fields]]
# A key, a value, a partition, a timestamp and headers.
Row = tuple[bytes | None, bytes | None, int | None, int | None, Sequence[tuple[str, bytes | None]]]


def large_rows(rows: Sequence[Row], record_bytes_max: int) -> list[int]:
    """The indexes of the rows whose size needs an exact check. The key and the value dominate that size."""
    unchecked_bytes_max = record_bytes_max // 2
    return [index for index, row in enumerate(rows) if len(row[0] or b"") + len(row[1] or b"") > unchecked_bytes_max]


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
    """Call `begin` and `end` once each. `on_polled`, `store` and `give_up` return the newly stored source offsets, if any."""

    # False if a failed record must be identified, so that it can be skipped.
    can_write_together: bool
    producer: Producer

    async def begin(self) -> Places | None:
        """Return the stored source offsets, or None if the task was stopped in the meantime."""
        ...

    async def write(self, outgoing: Outgoing | None, partition: Fields, offset: Fields) -> None:
        """Send a record and track its source offset. `outgoing` is None for a skipped record."""
        ...

    def write_together(self, topic: str, rows: Sequence[Row], places: Places) -> int:
        """Send as many rows as fit in the buffer, and return their count. `places` has at least one source offset per row."""
        ...

    async def write_topics(self, topics: Mapping[str, Sequence[Row]], partition: Fields, offset: Fields) -> None:
        """Send the rows of several topics. The source offset is stored only after all of them. It needs `can_write_together`."""
        ...

    async def on_polled(self) -> Places:
        """Called after all records of one poll have been sent."""
        ...

    async def store(self) -> Places:
        """Flush the records and store their offsets now."""
        ...

    async def give_up(self) -> Places:
        """Called when the task has failed."""
        ...

    def pending(self) -> object:
        """Identifies the write that Kafka has to acknowledge next; None if there is none."""
        ...

    def is_stored(self) -> bool:
        """Whether all records and offsets are in Kafka."""
        ...

    def receipt(self) -> Callable[[], bool]:
        """Return a function that reports whether the records so far are visible to `read_committed` consumers."""
        ...

    async def end(self) -> None: ...


async def sent_to(producer: Producer, one: Outgoing) -> Delivery:
    """Send a record, waiting for buffer space if necessary. Raises Misuse for a record that can never be sent."""
    while True:
        try:
            return producer.send(
                one.topic, one.value, key=one.key, partition=one.partition, headers=one.headers, timestamp_ms=one.timestamp_ms
            )
        except BufferFull:
            await producer.wait_for_buffer_space()


def places_of(records: Sequence[ConnectRecord]) -> Places:
    """Return the source partitions and offsets of the leading records, up to the first record that lacks them."""
    found: list[tuple[Fields, Fields]] = []
    for record in records:
        if record.source_partition is None or record.source_offset is None:
            break
        found.append((record.source_partition, record.source_offset))
    return found


def last_places(places: Places) -> Places:
    """Keep only the last offset of each run of the same source partition."""
    return [place for place, following in zip_longest(places, places[1:]) if following is None or following[0] is not place[0]]


def placed_together(producer: Producer, topic: str, rows: Sequence[Row], into: BlockDelivery) -> int:
    """Send records in one call and return how many were accepted. An unsendable record is left for `sent_to`, which reports the error."""
    given = iter(rows)
    try:
        return producer.place(topic, given, into, are_rows=True)
    except Misuse:
        return len(rows) - length_hint(given) - 1


async def place_topics(producer: Producer, topics: Mapping[str, Sequence[Row]]) -> BlockDelivery:
    """Send all rows, waiting for buffer space if necessary. Raises Misuse for a record that can never be sent."""
    block = BlockDelivery()
    for topic, rows in topics.items():
        remaining = iter(rows)
        producer.place(topic, remaining, block, are_rows=True)
        # `place` stops at a full buffer or an unknown topic.
        for row in remaining:
            block.late.append(await sent_to(producer, Outgoing(topic, *row)))
            producer.place(topic, remaining, block, are_rows=True)
    return block


async def close_within(producer: Producer, wait_ms: int) -> None:
    """Close the producer with a timeout, so that an unreachable cluster cannot block the task's shutdown."""
    with suppress(TimeoutError):
        async with asyncio.timeout(wait_ms / 1_000):
            await producer.close()


@final
class RepeatingWriting:
    """At-least-once writing. Periodically stores the offset of the last record that is acknowledged along with all its predecessors."""

    def __init__(self, plan: TaskPlan, errors: RecordErrors, host: Host, producer_defaults: Mapping[str, str]) -> None:
        self._plan = plan
        self._errors = errors
        self.can_write_together = not errors.is_tolerant
        self._host = host
        self.producer = Producer(settings=plan.client.producer({**NEEDED, **producer_defaults}), on_failure=log_failure)
        self._acknowledged = Acknowledged()
        self._failed: list[Delivery] = []
        self._blocks: deque[BlockDelivery] = deque()
        self._stored_s = 0.0
        self._output: OutputPositions | None = None
        self._unflushed_bytes = 0

    async def begin(self) -> Places | None:
        await self.producer.start()
        self._history = self.producer.track_history()
        self._stored_s = asyncio.get_running_loop().time()
        try:
            if not self._plan.has_offsets_in_kafka:
                self._output = OutputPositions(self._plan, self._history)
            await self._verify_output()
        except BaseException:
            await self.end()
            raise
        return self._plan.offsets

    async def _verify_output(self) -> None:
        if self._output is not None:
            # The check is repeated before any offset is stored.
            with suppress(ClientError):
                await self._output.verify()

    async def end(self) -> None:
        await close_within(self.producer, self._plan.worker.offset_flush_timeout_ms)

    async def write(self, outgoing: Outgoing | None, partition: Fields, offset: Fields) -> None:
        sent: Delivery | None = None
        if outgoing is not None:
            self._unflushed_bytes += len(outgoing.value or b"")
            try:
                try:
                    # Try without `sent_to` first, because the coroutine would double the cost.
                    sent = self.producer.send(
                        outgoing.topic, outgoing.value, key=outgoing.key, partition=outgoing.partition, headers=outgoing.headers,
                        timestamp_ms=outgoing.timestamp_ms,
                    )  # fmt: skip
                except BufferFull:
                    sent = await sent_to(self.producer, outgoing)
            except Misuse as error:
                await self._refused(error)
            else:
                sent.when_done(partial(self._on_sent, sent))
        self._acknowledged.add(partition, offset, sent)

    def write_together(self, topic: str, rows: Sequence[Row], places: Places) -> int:
        block = BlockDelivery()
        count = placed_together(self.producer, topic, rows, block)
        self._unflushed_bytes += sum([len(row[1] or b"") for row in rows[:count]])
        for partition, offset in last_places(places[:count]):
            self._acknowledged.add(partition, offset, block)
        if count:
            self._blocks.append(block)
        return count

    async def write_topics(self, topics: Mapping[str, Sequence[Row]], partition: Fields, offset: Fields) -> None:
        try:
            block = await place_topics(self.producer, topics)
        except Misuse as error:
            await self._refused(error)
            raise
        self._unflushed_bytes += sum([len(row[1] or b"") for rows in topics.values() for row in rows])
        self._acknowledged.add(partition, offset, block)
        self._blocks.append(block)

    def pending(self) -> object:
        return self._acknowledged.oldest()

    def is_stored(self) -> bool:
        return self.pending() is None and not self._acknowledged.moved()

    def receipt(self) -> Callable[[], bool]:
        return self._acknowledged.receipt()

    def _on_sent(self, sent: Delivery) -> None:
        if sent.error is not None:
            self._failed.append(sent)

    async def _refused(self, error: Exception) -> None:
        """Apply the error handling settings to a record that could not be produced."""
        failure = Failure(task=self._plan.id, stage=Stage.KAFKA_PRODUCE, class_name=Producer.__qualname__, error=error)
        await self._errors.give_up(failure, None)

    def _check_history(self) -> None:
        """A restore between two offset commits leaves Connect's own topics unchanged, so the worker does not notice it."""
        if self._history.loss is not None:
            raise ConnectError(f"{self._history.loss}. A restart of the task sends the records since its stored offsets again")

    async def _check_failed(self) -> None:
        self._check_history()
        failed, self._failed = self._failed, []
        for sent in failed:
            assert sent.error is not None, "only failures are kept"
            await self._refused(sent.error)
            self._acknowledged.leave_out(sent)
        while self._blocks and self._blocks[0].is_done:
            if (error := self._blocks.popleft().error) is not None:
                await self._refused(error)

    async def on_polled(self) -> Places:
        if self._unflushed_bytes > UNFLUSHED_BYTES_MAX:
            with suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_WAIT_S):
                    await self.producer.flush()
                self._unflushed_bytes = 0
        await self._check_failed()
        self._acknowledged.settle()
        now_s = asyncio.get_running_loop().time()
        if now_s - self._stored_s < self._plan.worker.offset_flush_interval_ms / 1_000:
            return []
        if not (stored := await self.store()):
            await self._verify_output()
        self._stored_s = asyncio.get_running_loop().time()
        return stored

    async def store(self) -> Places:
        """Wait for the records in flight, then store the source offsets."""
        try:
            async with asyncio.timeout(self._plan.worker.offset_flush_timeout_ms / 1_000):
                await self.producer.flush()
        except TimeoutError:
            log.warning(
                "timed out waiting for records to be written; storing offsets up to the last written record",
                extra={
                    "task": str(self._plan.id),
                    "help": "the cluster is slow; offset.flush.timeout.ms sets how long a task waits for it",
                },
            )
        await self._check_failed()
        moved = self._acknowledged.moved()
        if not moved:
            return []
        offsets: list[tuple[Mapping[str, Any], Mapping[str, Any]]] = list(moved.values())
        try:
            output = [] if self._output is None else [await self._output.advance()]
            await self._history.check(self._plan.worker.offset_flush_timeout_ms / 1_000)
            self._check_history()
            await self._host.store_offsets([*offsets, *output])
        except (StoreFailed, ClientError) as error:
            log.warning(
                "offsets of a source could not be stored yet",
                extra={
                    "task": str(self._plan.id),
                    "reason": str(error),
                    "help": "if the worker stops now, the records since the last committed offsets are delivered again",
                },
            )
            return []
        self._acknowledged.stored(moved)
        return offsets

    async def give_up(self) -> Places:
        return await self.store() if self._history.loss is None else []
