"""One consumer that fetches for several workers, once they have caught up.

A worker subscribes to a partition, and continues to read it with its own consumer until both consumers are at the same offset of the same
log history. It then *attaches*, and receives the shared consumer's records.

The shared consumer never waits for a worker, and handles no error. It ends the subscription of a worker that falls behind, and all
subscriptions after an error. Each worker then continues with its own consumer, which reports the error if it concerns that worker.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.client import Consumer, ConsumerRecord, OffsetAndMetadata, TopicPartition
from odradek.client.history.core.position import LogPosition
from odradek.streams.runtime.idle_mode import IdleMode
from odradek.streams.runtime.input_queues import by_partition
from odradek.streams.settings import StreamsSettings

log = logging.getLogger("odradek.streams")

# A subscription ends if more than this waits for its worker. The subscriptions of a partition refer to the same records.
WAITING_RECORDS_MAX: Final = 10_000
WAITING_BYTES_MAX: Final = 2 << 20
_RESTART_S: Final = 5.0


class ReadPosition(NamedTuple):
    """The offset of the next record, with its leader epoch and with its history."""

    commit: OffsetAndMetadata
    history: LogPosition


@dataclass(slots=True)
class _FetchedPartition:
    position: ReadPosition
    is_assigned: bool = False
    # None until a fetch has succeeded.
    end_offset: int | None = None
    subscriptions: list[Subscription] = field(default_factory=list)


@final
class Subscription:
    """One worker's subscription to one partition. `on_change` is called when the partition has advanced or the subscription has ended."""

    def __init__(self, partition: TopicPartition, fetched: _FetchedPartition, on_change: Callable[[Subscription], None]) -> None:
        self.partition = partition
        self.is_attached = False
        self.has_ended = False
        self.waiting: list[ConsumerRecord] = []
        # The position after the records that the worker has taken. None while its own consumer still has that position.
        self.taken: ReadPosition | None = None
        self._available: ReadPosition | None = None
        self._waiting_bytes = 0
        self._fetched = fetched
        self._on_change = on_change

    @property
    def end_offset(self) -> int | None:
        return self._fetched.end_offset

    @property
    def has_advanced(self) -> bool:
        """Whether `take` would move the position. Transaction markers do that without any records."""
        return self._available is not self.taken

    def try_attach(self, own: LogPosition) -> bool:
        """Attach if the shared consumer's next records are those that follow `own`."""
        shared = self._fetched.position.history
        if self._fetched.end_offset is None or own.offset != shared.offset:
            return False
        if own.landmarks and (own.topic_id != shared.topic_id or own.landmarks[-1:] != shared.landmarks[-1:]):
            return False
        self.is_attached = True
        return True

    def take(self) -> list[ConsumerRecord]:
        records, self.waiting = self.waiting, []
        self._waiting_bytes = 0
        self.taken = self._available
        return records

    def cancel(self) -> None:
        """Discard the waiting records, and receive no more."""
        if not self.has_ended:
            self.has_ended = True
            self.waiting = []
            self._available = self.taken
            self._fetched.subscriptions.remove(self)

    def end(self) -> None:
        self.cancel()
        self._on_change(self)

    def deliver(self, records: list[ConsumerRecord], size_bytes: int) -> None:
        self.waiting += records
        self._waiting_bytes += size_bytes
        self._available = self._fetched.position
        if len(self.waiting) > WAITING_RECORDS_MAX or self._waiting_bytes > WAITING_BYTES_MAX:
            self.cancel()
        self._on_change(self)


@final
class SharedFetch:
    """The consumer is open only while there are subscriptions."""

    def __init__(self, settings: StreamsSettings, new_consumer: Callable[[], Consumer]) -> None:
        self._settings = settings
        self._new_consumer = new_consumer
        self._partitions: dict[TopicPartition, _FetchedPartition] = {}
        self._task: asyncio.Task[None] | None = None

    def subscribe(self, partition: TopicPartition, start: LogPosition, on_change: Callable[[Subscription], None]) -> Subscription:
        """`start` applies if the partition has no other subscription."""
        fetched = self._partitions.get(partition)
        if fetched is None or not fetched.subscriptions:
            fetched = _FetchedPartition(ReadPosition(OffsetAndMetadata(start.offset), start))
            self._partitions[partition] = fetched
        subscription = Subscription(partition, fetched, on_change)
        fetched.subscriptions.append(subscription)
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run(), name="shared fetch")
        return subscription

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    async def _run(self) -> None:
        while self._partitions:
            try:
                async with self._new_consumer() as consumer:
                    await self._fetch(consumer)
            except Exception as error:
                log.info("the shared fetch has failed, so each application uses its own consumer", extra={"reason": repr(error)})
                self._end_subscriptions()
                await asyncio.sleep(_RESTART_S)
                # New subscriptions start at the workers' current offsets.
                self._end_subscriptions()

    def _end_subscriptions(self) -> None:
        partitions, self._partitions = self._partitions, {}
        for fetched in partitions.values():
            for subscription in list(fetched.subscriptions):
                subscription.end()

    async def _fetch(self, consumer: Consumer) -> None:
        idle = IdleMode(self._settings, consumer, asyncio.get_running_loop().time)
        has_more = False
        while True:
            is_reassigned = await self._update_assignment(consumer)
            if not self._partitions:
                return
            records = await consumer.get_many(timeout_s=0 if has_more else idle.poll_s)
            idle.note(is_active=is_reassigned or bool(records))
            lags = consumer.lag()
            self._deliver(consumer, records, lags)
            # The rest may be only a transaction marker, which does not end a poll.
            has_more = bool(records) and any(lags.values())
            if has_more:
                await asyncio.sleep(0)

    async def _update_assignment(self, consumer: Consumer) -> bool:
        """Return whether the assignment has changed."""
        if all(fetched.is_assigned and fetched.subscriptions for fetched in self._partitions.values()):
            return False
        wanted = {partition: fetched for partition, fetched in self._partitions.items() if fetched.subscriptions}
        self._partitions = dict(wanted)
        await consumer.assign(wanted.keys())
        for partition, fetched in wanted.items():
            if not fetched.is_assigned:
                consumer.track_history().seek(partition, fetched.position.history)
                fetched.is_assigned = True
        return True

    def _deliver(self, consumer: Consumer, records: list[ConsumerRecord], lags: dict[TopicPartition, int]) -> None:
        records_by_partition = dict(by_partition(records))
        for partition, commit in consumer.offsets_to_commit().items():
            fetched = self._partitions[partition]
            if not fetched.is_assigned:
                continue
            if partition in lags:
                fetched.end_offset = commit.offset + lags[partition]
            if commit.offset == fetched.position.commit.offset:
                continue
            fetched.position = ReadPosition(commit, consumer.track_history().position(partition, commit.offset))
            new_records = records_by_partition.get(partition, [])
            size_bytes = sum(map(_size_of, new_records))
            for subscription in list(fetched.subscriptions):
                if subscription.is_attached:
                    subscription.deliver(new_records, size_bytes)


def _size_of(record: ConsumerRecord) -> int:
    size_bytes = len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size_bytes += len(name) + len(value or b"")
    return size_bytes
