"""Writes a worker's output and changelog records, in a transaction with exactly_once_v2.

A record that fails is never overlooked: `flush` raises, and the worker then commits nothing. Only the production exception handler can
skip a record, and never one of a changelog or of the dead letter topic.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext, suppress
from operator import itemgetter
from typing import Final, TypeAlias, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.client import (
    AdminClient,
    BlockDelivery,
    BrokerError,
    BufferFull,
    ClientError,
    Delivery,
    GroupMembership,
    OffsetAndMetadata,
    Producer,
    TopicPartition,
)
from odradek.client.history.write_history import WriteHistory
from odradek.config.client.producer_settings import MAX_REQUEST_SIZE
from odradek.streams.context import TaskContext
from odradek.streams.errors import FatalError, fail
from odradek.streams.records import OutputRecord
from odradek.streams.runtime.batch_scans import with_largest_value
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.error_handling import ErrorHandlers, ProductionError
from odradek.streams.runtime.future_timestamps import TimestampCorrection, TimestampLimit
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.group.write_lease import WriteLease
from odradek.streams.runtime.oversized_records import size_of, too_large
from odradek.streams.runtime.state.retention_markers import RetentionMarkers
from odradek.streams.runtime.status import WorkerCounters
from odradek.streams.settings import LONG_TRANSACTION_MS, POLL_MS
from odradek.streams.stores.store import StoreSpec

# How long a producer that is replaced or closed may take to abort its transaction.
_CLOSE_S: Final = 5.0
_HELD_CHANGES_MAX: Final = 10_000
# The broker's errors that concern a record itself. After any other error, the same record can succeed later.
_RECORD_ERRORS: Final = frozenset(
    {ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE, ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP}
)
_TOPIC: Final = itemgetter(0)
_TOPIC_LIMIT: Final = "max.message.bytes"
# The order of `Producer.send_rows`: key, value, partition, timestamp and headers.
_ROW: Final = itemgetter(2, 3, 1, 4, 5)

_Watched: TypeAlias = tuple[TaskContext, OutputRecord, Delivery]


@final
class RecordWriter:
    """After any method has raised ClientError, call `reset` before the next record."""

    def __init__(
        self, clients: Clients, handlers: ErrorHandlers, counters: WorkerCounters, changelog_topics: Mapping[str, StoreSpec]
    ) -> None:
        self._clients = clients
        self._handlers = handlers
        self._counters = counters
        self._changelog_topics = changelog_topics
        self._is_transactional = clients.settings.is_exactly_once
        self._record_size_max = int(str(clients.producer_settings.get(MAX_REQUEST_SIZE.name, MAX_REQUEST_SIZE.default)))
        self._producer: Producer | None = None
        # During a shared commit, the writer whose producer and transaction this one uses.
        self._host: RecordWriter | None = None
        # The writers that have used this producer, each with the producer of its own at that time.
        self._guests: dict[RecordWriter, Producer] = {}
        self._is_in_transaction = self._has_long_timeout = False
        self._block = BlockDelivery()
        self._last_changes: dict[TopicPartition, Delivery] = {}
        self._held_changes: dict[TopicPartition, list[OutputRecord]] = {}
        self._markers = RetentionMarkers(clients.environment.now_ms)
        self._watched: deque[_Watched] = deque()
        # The largest record of each topic since the last flush.
        self._largest: dict[str, OutputRecord] = {}
        # Whether anything was sent since the last commit.
        self.has_written = False
        # None with exactly-once, where a transaction ties the output to its offsets.
        self.history: WriteHistory | None = None
        # The worker sets this before `start`.
        self.membership: Membership
        # None with exactly-once, where the coordinator rejects the transaction of an evicted member.
        self._lease: WriteLease | None = None
        self._timestamp_limit: TimestampLimit | None = None
        self.timestamp_correction = TimestampCorrection(clients.environment.now_ms)

    @property
    def producer(self) -> Producer:
        if self._host is not None:
            return self._host.producer
        assert self._producer is not None, "the writer was started"
        return self._producer

    async def start(self) -> None:
        """With exactly_once_v2, this aborts the transaction that a killed predecessor has left open."""
        if self._producer is None:
            if not self._is_transactional:
                self._lease = WriteLease(self.membership, self._clients.environment.now_ms, poll_s=self._clients.settings[POLL_MS] / 1_000)
            self._producer = await self._clients.producer(lease=self._lease).start()
            self.history = None if self._is_transactional else self._producer.track_history()
            if not self._is_transactional:
                self._producer._correct_timestamps_with(self.timestamp_correction.on_rejected)

    @property
    def limits_timestamps(self) -> bool:
        return self._timestamp_limit is not None

    def limit_timestamps(self) -> None:
        """From now on, replace each timestamp that is too far ahead for a broker."""
        self._timestamp_limit = TimestampLimit(self._clients.environment.now_ms)

    def on_poll(self) -> None:
        if self._lease is not None:
            self._lease.note_running()

    def abandon(self) -> None:
        """Send nothing more until `reset`, because other members may already run the tasks."""
        if self._lease is not None:
            self._lease.revoke()

    def _until_abandoned(self) -> AbstractAsyncContextManager[None]:
        return nullcontext() if self._lease is None else self._lease.until_revoked()

    @property
    def has_unfenced_records(self) -> bool:
        """Whether records may still be on their way that no transaction would keep from a task's next owner."""
        return self._lease is not None and self._lease.has_records

    async def partition_count(self, topic: str) -> int:
        async with self._until_abandoned():
            return await self.producer.partitions(topic)

    async def wait_until_sent(self) -> None:
        """Unlike `flush`, this reports no failed record."""
        async with self._until_abandoned():
            await self.producer.flush()

    async def choose_timeout(self, *, is_long: bool) -> None:
        """Set the timeout of the next transaction, which takes a new producer. A long one would delay every failover after a kill."""
        if not self._is_transactional or self.has_written or is_long == self._has_long_timeout:
            return
        await self.close()
        try:
            if is_long:
                self._producer = await self._clients.producer({"transaction.timeout.ms": LONG_TRANSACTION_MS}).start()
                self._has_long_timeout = True
        except BrokerError as error:
            if error.code != ErrorCode.INVALID_TRANSACTION_TIMEOUT:
                raise
        await self.start()

    @contextmanager
    def hosting(self, guest: RecordWriter) -> Iterator[None]:
        """During the block, `guest` writes to this writer's transaction."""
        assert not guest.has_written, "the guest has no open transaction"
        self._begin()
        self._guests[guest] = guest.producer
        guest._host = self
        try:
            yield
        finally:
            guest._host = None

    async def forget_closed_guests(self) -> None:
        """Replace the producer if a guest has closed. The guest's topics may be deleted, or recreated with other partitions."""
        if not self.has_written and any(guest._producer is not producer for guest, producer in self._guests.items()):
            await self.close()
            await self.start()

    async def send(self, task: TaskContext, output: list[OutputRecord]) -> None:
        """Send the output of one task, and the dead letters so far."""
        async with self._until_abandoned():
            await self._send_output(task, output)

    async def _send_output(self, task: TaskContext, output: list[OutputRecord]) -> None:
        if self._timestamp_limit is not None:
            output = self._timestamp_limit.apply(output)
        elif not self._is_transactional:
            output = await self.timestamp_correction.apply(output)
        by_topic = _by_topic(output)
        for topic, records in by_topic.items():
            self._largest[topic] = with_largest_value(records, self._largest.get(topic))
            # Without a transaction, whatever was sent before this failure would be repeated at each restart.
            is_fatal = topic in self._changelog_topics or self._handlers.production is fail
            if is_fatal and size_of(self._largest[topic]) > self._record_size_max:
                raise self._too_large(self._largest.pop(topic))
        for topic, records in by_topic.items():
            self._begin()
            if topic in self._changelog_topics:
                if self._changelog_topics[topic].holds_results and not self._is_transactional:
                    self._held_changes.setdefault(TopicPartition(topic, task.partition), []).extend(records)
                else:
                    await self._send_changes(TopicPartition(topic, task.partition), records)
                self._counters.changelog_records += len(records)
            else:
                await self._send_results(task, topic, records)
        await self._send_dead_letters()
        if sum(map(len, self._held_changes.values())) > _HELD_CHANGES_MAX:
            await self._send_held_changes()

    async def send_positions(self, records: Sequence[OutputRecord]) -> None:
        """Call this between two calls of `flush`: a position must never be saved before the output that precedes it."""
        if records:
            self._begin()
            async with self._until_abandoned():
                await self._send_all(records[0][0], records)

    async def _send_held_changes(self) -> None:
        """Log the deletion of a result only after the result is written. In the other order, a crash in between would lose it."""
        await self.producer.flush()
        await self._check_watched()
        if (error := self._block.error) is not None:
            raise error
        while self._held_changes:
            await self._send_changes(*self._held_changes.popitem())

    def _begin(self) -> None:
        self.has_written = True
        if self._lease is not None:
            self._lease.on_records()
        if self._is_transactional and not self._is_in_transaction and self._host is None:
            self.producer.begin_transaction()
            self._is_in_transaction = True

    async def _send_results(self, task: TaskContext, topic: str, records: list[OutputRecord]) -> None:
        is_lenient = self._handlers.production is not fail
        if is_lenient:
            records = [record for record in records if self._fits(task, record)]
        # A transaction cannot commit after the broker has rejected a record, so the handler has no choice then.
        if is_lenient and not self._is_transactional:
            await self._check_watched()
            for record in records:
                self._watched.append((task, record, await self._send_one(record)))
        else:
            await self._send_all(topic, records)
        self._counters.records_produced += len(records)

    async def _send_changes(self, changelog: TopicPartition, records: Sequence[OutputRecord]) -> None:
        """The offset of the last record becomes the store's position."""
        if self._changelog_topics[changelog.topic].has_expiring_changelog:
            await self._send_all(changelog.topic, self._markers.before(changelog, records))
        await self._send_all(changelog.topic, records[:-1])
        previous = self._last_changes.get(changelog)
        self._last_changes[changelog] = await self._send_one(records[-1])
        if previous is not None:
            self._block.add(previous)

    async def _send_dead_letters(self) -> None:
        if records := self._handlers.dead_letters:
            self._handlers.dead_letters = []
            if self._timestamp_limit is not None:
                records = self._timestamp_limit.apply(records)
            self._begin()
            # The error headers can push a record over the limit. They still identify it by topic, partition and offset.
            fitting = [one if size_of(one) <= self._record_size_max else (one[0], None, None, None, *one[4:]) for one in records]
            rows = [(key, value, None, None if time_ms < 0 else time_ms, headers) for _, _, key, value, time_ms, headers, _ in fitting]
            await self.producer.send_rows(records[0][0], rows, self._block)

    async def _send_all(self, topic: str, records: Sequence[OutputRecord]) -> None:
        try:
            if records:
                await self.producer.send_rows(topic, map(_ROW, records), self._block)
        except Misuse as error:
            raise self._unwritable(records, error) from error

    async def _send_one(self, record: OutputRecord) -> Delivery:
        topic, partition, key, value, timestamp_ms, headers, _ = record
        # A record that waited for metadata could be overtaken by a later bulk send.
        await self.producer.partitions(topic)
        while True:
            try:
                return self.producer.send(topic, value, key=key, partition=partition, timestamp_ms=timestamp_ms, headers=headers)
            except BufferFull:
                await self.producer.wait_for_buffer_space()
            except Misuse as error:
                raise self._unwritable([record], error) from error

    def _unwritable(self, records: Iterable[OutputRecord], error: Misuse) -> FatalError:
        record = max(records, key=size_of)
        if size_of(record) > self._record_size_max:
            return self._too_large(record)
        return FatalError(f"a record for topic {record[0]} cannot be written: {error}")

    def _too_large(self, record: OutputRecord) -> FatalError:
        return too_large(record, self._changelog_topics.get(record[0]), f"max.request.size ({self._record_size_max})")

    async def explain(self, error: BrokerError, admin: AdminClient) -> Exception:
        """A broker does not report which record was too large. Return an error that names it, or else `error`."""
        if error.code == ErrorCode.MESSAGE_TOO_LARGE and self._largest:
            with suppress(ClientError):
                for topic, settings in (await admin.topic_settings(sorted(self._largest), [_TOPIC_LIMIT])).done.items():
                    if size_of(self._largest[topic]) > (limit := int(settings[_TOPIC_LIMIT].value or 0)):
                        return too_large(self._largest[topic], self._changelog_topics.get(topic), f"{_TOPIC_LIMIT} ({limit})")
        return error

    def _fits(self, task: TaskContext, record: OutputRecord) -> bool:
        if (size := size_of(record)) <= self._record_size_max:
            return True
        self._skip(task, record, Misuse(f"the record takes {size} bytes, and max.request.size is {self._record_size_max}"))
        return False

    async def _check_watched(self) -> None:
        while self._watched and self._watched[0][2].is_done:
            if self._watched[0][2].error is None:
                self._watched.popleft()
            else:
                sent, self._watched = list(self._watched), deque()
                await self._isolate_rejected(sent)

    async def _isolate_rejected(self, sent: Sequence[_Watched]) -> None:
        """A broker rejects a whole batch for one record. Send the records again in halves, and skip only one that fails alone."""
        await self.producer.flush()
        if len(sent) == 1 and (error := _rejection(sent[0][2])) is not None:
            self._skip(sent[0][0], sent[0][1], error)
            return
        again = _to_send_again(sent)
        for half in filter(None, (again[: len(again) // 2], again[len(again) // 2 :])):
            await self._isolate_rejected([(task, record, await self._send_one(record)) for task, record, _ in half])

    def _skip(self, task: TaskContext, record: OutputRecord, cause: Exception) -> None:
        """Raise unless the handler skips the record."""
        error = ProductionError(f"to({record[0]})", "", task.task_id, record[6], cause)
        if self._handlers.production(error) != "continue":
            raise error
        task.drop(error.operator, "production-error", error)

    async def flush(self) -> dict[TopicPartition, int]:
        """Wait until all records are written. Return the offset after the last record of each changelog that was written."""
        async with self._until_abandoned():
            if self._held_changes:
                await self._send_held_changes()
            await self.producer.flush()
            await self._check_watched()
            if self._handlers.dead_letters:
                await self._send_dead_letters()
                await self.producer.flush()
        if (error := self._block.error) is not None:
            raise error
        if self._lease is not None:
            self._lease.on_flushed()
        # Without an offset, the store keeps its older position, from which restoration gives the same state.
        offsets = {changelog: delivery.result().offset for changelog, delivery in self._last_changes.items()}
        self._block, self._last_changes, self._largest = BlockDelivery(), {}, {}
        return {changelog: offset + 1 for changelog, offset in offsets.items() if offset is not None}

    async def commit_transaction(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], identity: GroupMembership) -> None:
        """Call this after `flush`: once the coordinator has accepted the offsets, the next owner relies on the changelogs' end offsets."""
        self._begin()
        await self.producer.send_offsets_to_transaction(offsets, identity)
        await self.end_transaction()

    async def end_transaction(self) -> None:
        """Commit the transaction, which must have the offsets."""
        await self.producer.commit_transaction()
        self._is_in_transaction = False

    async def reset(self, *, replaces_producer: bool) -> None:
        """Discard everything that is not committed. A producer that cannot abort is replaced."""
        self._block, self._last_changes, self._handlers.dead_letters = BlockDelivery(), {}, []
        self._watched.clear()
        self._held_changes.clear()
        self._markers.reset()
        is_abandoned = self._lease is not None and self._lease.is_revoked
        if replaces_producer or is_abandoned or (self.has_written and not await self._abort()):
            await self.close()
        self.has_written = False
        await self.start()

    def discard_held(self, changelogs: Iterable[TopicPartition]) -> None:
        """Forget the changes of a task that has failed, whose results may not have been sent."""
        for changelog in changelogs:
            self._held_changes.pop(changelog, None)

    async def _abort(self) -> bool:
        is_open, self._is_in_transaction = self._is_in_transaction, False
        if is_open:
            with suppress(ClientError, Misuse, TimeoutError):
                async with asyncio.timeout(_CLOSE_S):
                    await self.producer.abort_transaction()
                return True
        return False

    async def close(self) -> None:
        """Abort an open transaction, and close the producer."""
        try:
            await self._abort()
        finally:
            producer, self._producer, self._has_long_timeout = self._producer, None, False
            self._guests = {}
            lease, self._lease = self._lease, None
            try:
                if producer is not None:
                    await producer.close(timeout_s=0 if lease is None or lease.is_revoked else _CLOSE_S)
            finally:
                if lease is not None:
                    await lease.close()


def _rejection(delivery: Delivery) -> BrokerError | None:
    """The error of a delivery that has failed because of a record. Any other error is raised."""
    error = delivery.error
    if error is None or (isinstance(error, BrokerError) and error.code in _RECORD_ERRORS):
        return error
    raise error


def _to_send_again(sent: Iterable[_Watched]) -> list[_Watched]:
    """The rejected records, and the later ones with the same keys, so that each key still ends with its latest value."""
    again: list[_Watched] = []
    keys: set[tuple[str, bytes]] = set()
    for one in sent:
        topic, _, key, *_ = one[1]
        if _rejection(one[2]) is not None or (key is not None and (topic, bytes(key)) in keys):
            again.append(one)
            if key is not None:
                keys.add((topic, bytes(key)))
    return again


def _by_topic(output: list[OutputRecord]) -> Mapping[str, list[OutputRecord]]:
    if len(set(map(_TOPIC, output))) == 1:
        return {output[0][0]: output}
    found: defaultdict[str, list[OutputRecord]] = defaultdict(list)
    for record in output:
        found[record[0]].append(record)
    return found
