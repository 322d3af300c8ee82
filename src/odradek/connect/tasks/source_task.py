"""Runs a source task: polls the connector and writes its records to Kafka through a `SourceWriting`."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import groupby, islice
from operator import attrgetter
from typing import Any, Final, Protocol, final

from odradek.base.backoff import Backoff
from odradek.base.json_value import compact_json
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.errors import ClientError
from odradek.client.producer.record_size import record_size
from odradek.connect.core.error_handling import FILTERED, Failure, Stage
from odradek.connect.core.owners import OWNER
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import RETAINED, SourceConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError, ToleranceExceeded
from odradek.connect.tasks.batch_conversion import BatchConversion
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.record_errors import RecordErrors
from odradek.connect.tasks.source_writing import FLUSH_WAIT_S, Outgoing, Places, Row, SourceWriting, large_rows, places_of
from odradek.connect.tasks.stall import Stall, watch_writes
from odradek.connect.tasks.stoppable import Stoppable
from odradek.connect.tasks.topic_creation import TopicCreation
from odradek.connect.transforms.lookups import after_lookups
from odradek.records.record import Header
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

EMPTY_POLL_S: Final = 0.1
# For a transient error that specifies no delay.
RETRY_BACKOFF: Final = Backoff(0.1, 2.0)
METADATA_ATTEMPTS_MAX: Final = 6
# Fewer consecutive records of one topic are cheaper to send individually.
TOGETHER_MIN: Final = 4
# Converted records are appended to their batches while they are still in the CPU cache.
TOGETHER_MAX: Final = 128


class Outlet(Protocol):
    """Transforms and serializes source records. If `write` raises, `stage` and `class_name` identify the failing step."""

    stage: Stage
    class_name: str
    batches: BatchConversion | None

    def use_debezium_format(self) -> None: ...

    def write(self, record: ConnectRecord) -> Outgoing | None:
        """None for a record that a transformation has dropped."""
        ...

    def plain(self, records: Sequence[ConnectRecord]) -> list[Row]:
        """The fast path: convert records of one topic, up to the first that fails or needs a transformation. `write` handles the rest."""
        ...


class Companion(Protocol):
    """Work that alternates with a source's polls, and writes through its task. A stop cancels a pending call."""

    async def start(self) -> None: ...

    def is_due(self) -> bool:
        """Whether the last poll needs the next two calls."""

    async def before_send(self, records: Sequence[ConnectRecord]) -> None:
        """The poll's records and offsets are sent only if this returns."""

    async def after_send(self, *, is_idle: bool) -> bool:
        """Returns whether it has work, in which case the task polls again without a pause."""

    def admits(self, record: ConnectRecord) -> bool:
        """Whether to send a record, which it may amend. The task calls this only if `may_withhold`."""

    def may_withhold(self, topic: str) -> bool: ...

    def record_bytes_max(self, topic: str) -> int:
        """A larger record goes to `on_rejected`, because the broker or the producer would fail the task."""

    async def on_rejected(self, record: ConnectRecord, error: Exception) -> None:
        """A record cannot be converted. The task skips it if this returns."""

    async def recreate_topics(self) -> None:
        """Create its topics that were deleted. The task calls this at any time, while a write is unacknowledged."""

    async def close(self) -> None: ...


@final
class SourceTask:
    """`run` covers the task's whole lifecycle. The object is also the connector's `SourceContext` and a repair's `Output`."""

    def __init__(
        self,
        plan: TaskPlan,
        outlet: Outlet,
        errors: RecordErrors,
        creation: TopicCreation,
        writing: SourceWriting,
        host: Host,
        signals: Signals,
    ) -> None:
        self.connector = plan.id.connector
        self.task = plan.id.task
        self.config = plan.config
        self._plan = plan
        self._outlet = outlet
        self._errors = errors
        self._creation = creation
        self._writing = writing
        self._host = host
        # Records that a transformation removed, which are reported once per poll.
        self._filtered = 0
        self._companion: Companion | None = None
        self._stall = Stall(host)
        self._notice: str | None = None
        self._signals = signals
        # A source can have a partition for each of many thousands of objects, so the offsets are indexed.
        self._offsets: dict[frozenset[tuple[str, str]], list[tuple[Fields, Fields]]] = {}
        self.topics: set[str] = set()
        # It grows before any record is sent.
        self.send_count = 0
        # When the last successful poll returned.
        self.polled_ms: int | None = None
        # The last offset stored for each source partition since the task started.
        self.stored: dict[bytes, tuple[Fields, Fields]] = {}

    async def offset(self, partition: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Return a source partition's offset as of task startup."""
        return next((offset for known, offset in self._offsets.get(_string_fields(partition), ()) if known == partition), None)

    async def run(self, source: SourceConnector[Any], companion_of: Callable[[SourceConnector[Any], Places], Companion | None]) -> None:
        """Run until stopped. `companion_of` gets the open source and its offsets. Raises the error that fails the task."""
        self._source = source
        offsets = await self._writing.begin()
        if offsets is None:
            return
        for one in offsets:
            self._offsets.setdefault(_string_fields(one[0]), []).append(one)
        try:
            await self._run_open(lambda: companion_of(source, offsets))
        finally:
            await self._writing.end()

    async def _run_open(self, companion: Callable[[], Companion | None]) -> None:
        try:
            await self._source.open()
            if self._source.has_debezium_format:
                self._outlet.use_debezium_format()
            self._host.on_running()
            try:
                await self._move(companion())
                await self._tell(await self._writing.store())
            except BaseException:
                await self._tell(await self._writing.give_up())
                raise
        finally:
            await self._source.close()

    async def _tell(self, stored: Places) -> None:
        if stored:
            self.stored |= {compact_json(one[0]): one for one in stored}
            if positions := [one for one in stored if RETAINED not in one[0]]:
                await self._source.on_stored(positions)

    async def _move(self, companion: Companion | None) -> None:
        self._companion = companion
        stopped: asyncio.Task[bool] = asyncio.create_task(self._signals.stop.wait())
        stoppable = Stoppable(stopped)
        watch_interval_s = self._plan.worker.offset_flush_timeout_ms / 1_000
        watch = asyncio.create_task(watch_writes(self._writing.pending, watch_interval_s, self._host, self._recreate_topics))
        try:
            # Its start marks the tables as catching up, and a paused task would leave them so.
            unstarted = companion
            while not self._signals.stop.is_set():
                if self._signals.is_paused:
                    await self._tell(await self._writing.store())
                    self._signals.pause_changed.clear()
                    changed: asyncio.Task[bool] = asyncio.create_task(self._signals.pause_changed.wait())
                    await asyncio.wait([stopped, changed], return_when=asyncio.FIRST_COMPLETED)
                    changed.cancel()
                    continue
                if unstarted is not None:
                    await stoppable.run(unstarted.start())
                    unstarted = None
                    continue
                self._stall.on_turn()
                started_s = time.monotonic()
                records = await self._poll(stoppable)
                if self._source.notice != self._notice:
                    self._notice = self._source.notice
                    self._host.on_notice(self._notice)
                due = companion if companion is not None and companion.is_due() else None
                if due is not None and await stoppable.run(due.before_send(records)) is None:
                    break
                await self.send(records)
                if self._filtered:
                    self._host.on_dropped(FILTERED, self._filtered)
                    self._filtered = 0
                for partition, offset in () if records or stopped.done() else self._source.idle_offsets():
                    await self.advance(partition, offset)
                has_work = False
                if due is not None and not stopped.done():
                    turn = await stoppable.run(due.after_send(is_idle=not records))
                    if turn is None:
                        break
                    has_work = turn.result
                if not records and not has_work:
                    # A source that waits for records itself must not be delayed further.
                    await self._signals.pause_s(EMPTY_POLL_S - (time.monotonic() - started_s))
                del records  # the next poll reuses their memory
                is_requested, self._source.requests_offset_flush = self._source.requests_offset_flush, False
                await self._tell(await (self._writing.store() if is_requested else self._writing.on_polled()))
        finally:
            stopped.cancel()
            watch.cancel()
            if companion is not None:
                await companion.close()

    async def _poll(self, stoppable: Stoppable) -> Sequence[ConnectRecord]:
        """Poll the source. A pending poll is cancelled when the task is stopped."""
        try:
            # A poll that never waits must still let the producer and a stop run, so it is a separate task.
            polled = await stoppable.run(asyncio.ensure_future(self._source.poll()))
            records = [] if polled is None else polled.result
            self._stall.on_success()
            self.polled_ms = time.time_ns() // 1_000_000
            return records
        except RetriableError as error:
            self._stall.on_failure(error)
            log.info("a source is temporarily unavailable", extra={"task": str(self._plan.id), "reason": str(error)})
            await self._signals.pause_s(RETRY_BACKOFF.delay(self._stall.failures - 1) if error.retry_s is None else error.retry_s)
            return []

    async def advance(self, partition: Fields, offset: Fields) -> None:
        await self._writing.write(None, partition, offset)

    async def flush(self) -> None:
        try:
            while not self._writing.is_stored():
                storing = asyncio.ensure_future(self._writing.store())
                try:
                    await asyncio.wait([storing])
                finally:
                    # A stop must not interrupt a commit.
                    await self._tell(await storing)
                await asyncio.sleep(0 if self._writing.is_stored() else EMPTY_POLL_S)
        except ClientError as error:
            raise ConnectError(f"the task's records cannot be stored: {error}") from error

    async def deliver(self) -> None:
        is_delivered = self._writing.receipt()
        if not is_delivered():
            with suppress(TimeoutError, ClientError):
                async with asyncio.timeout(FLUSH_WAIT_S):
                    await self._writing.producer.flush()
        # This commits a transaction, and reports a record that has failed.
        if not is_delivered():
            await self.flush()

    async def use_partitions(self, topic: str, count: int) -> None:
        for attempt in range(METADATA_ATTEMPTS_MAX):
            if await self._writing.producer.partitions(topic, refresh=True) == count:
                return
            await asyncio.sleep(RETRY_BACKOFF.delay(attempt))
        raise RetriableError(f"the producer has not found the {count} partitions of {topic}")

    async def send_serialized(self, topic: str, rows: Sequence[Row], partition: Fields, offset: Fields) -> None:
        self.send_count += 1
        if topic not in self.topics:
            await self._use_topic(topic)
        if rows and self._writing.can_write_together:
            await self._writing.write_topics({topic: rows}, partition, offset)
        else:
            for row in rows:
                await self._writing.write(Outgoing(topic, *row), partition, offset)
        self._host.on_records(len(rows))

    async def send(self, records: Sequence[ConnectRecord]) -> None:
        if not records:
            return
        self.send_count += 1
        if self._outlet.batches is not None and getattr(self._source, "captures_tables", False) and self._writing.can_write_together:
            await self._send_by_topic(self._outlet.batches, records)
        else:
            await self._send_in_order(records)
        self._host.on_records(len(records))

    async def _send_by_topic(self, batches: BatchConversion, records: Sequence[ConnectRecord]) -> None:
        """A database's changes alternate between topics, but have one source partition. So only the last offset is needed."""
        partition, offset = places_of(records[-1:])[0]
        admitted = self._admitted(records)
        topics = self._serialized_by_topic(batches, admitted)
        if topics is None:
            await self._send_in_order(admitted)
            await self.advance(partition, offset)
            return
        for topic in topics:
            if topic not in self.topics:
                await self._use_topic(topic)
        await self._writing.write_topics(topics, partition, offset)

    def _admitted(self, records: Sequence[ConnectRecord]) -> Sequence[ConnectRecord]:
        companion = self._companion
        if companion is None:
            return records
        doubtful = set(filter(companion.may_withhold, {record.topic for record in records}))
        return [record for record in records if record.topic not in doubtful or companion.admits(record)] if doubtful else records

    def _serialized_by_topic(self, batches: BatchConversion, records: Sequence[ConnectRecord]) -> dict[str, list[Row]] | None:
        """None if a record needs `_send`. All get one timestamp, because views compare the timestamps of different topics."""
        groups = defaultdict(list)
        for record in records:
            groups[record.topic].append(record)
        topics, time_ms = {}, wall_clock_ms()
        for topic, group in groups.items():
            try:
                rows = batches.of_records(group, time_ms)
            except Exception:  # `_send` gets the error again, and handles it
                return None
            if rows is None or not self._are_small(topic, rows):
                return None
            topics[topic] = rows
        return topics

    def _are_small(self, topic: str, rows: Sequence[Row]) -> bool:
        """`_send` checks larger records exactly."""
        if self._companion is None:
            return True
        return not large_rows(rows, self._companion.record_bytes_max(topic))

    async def _send_in_order(self, records: Sequence[ConnectRecord]) -> None:
        for _, group in groupby(records, attrgetter("topic")):
            while run := list(islice(group, TOGETHER_MAX)):
                for record in run[self._send_plain(run) :]:
                    await self._send(record)

    def _send_plain(self, records: Sequence[ConnectRecord]) -> int:
        """Send the leading records that qualify for the fast path in one call, at a third of the cost, and return their count."""
        if len(records) < TOGETHER_MIN or not self._writing.can_write_together or records[0].topic not in self.topics:
            return 0
        if self._companion is not None and self._companion.may_withhold(records[0].topic):
            return 0
        places = places_of(records)
        rows = self._outlet.plain(records[: len(places)])
        if not rows or not self._are_small(records[0].topic, rows):
            return 0
        return self._writing.write_together(records[0].topic, rows, places)

    async def _send(self, record: ConnectRecord) -> None:
        if record.source_partition is None or record.source_offset is None:
            raise ConnectError(f"{type(self._source).__qualname__} returned a record without source_partition or source_offset")
        if self._companion is not None and self._companion.may_withhold(record.topic) and not self._companion.admits(record):
            await self.advance(record.source_partition, record.source_offset)
            return
        try:
            outgoing = self._outlet.write(record)
            self._filtered += outgoing is None
        except Exception as error:  # any converter or transformation error, including third-party ones
            outgoing = await self._write_again(record, error)
        if outgoing is not None and self._companion is not None and not await self._fits(self._companion, record, outgoing):
            outgoing = None
        if outgoing is not None and outgoing.topic not in self.topics:
            await self._use_topic(outgoing.topic)
        await self._writing.write(outgoing, record.source_partition, record.source_offset)

    async def _fits(self, companion: Companion, record: ConnectRecord, outgoing: Outgoing) -> bool:
        size = record_size(outgoing.key, outgoing.value, [Header(*header) for header in outgoing.headers])
        size_max = companion.record_bytes_max(record.topic)
        if size > size_max:
            remedy = f"raise max.message.bytes of the topic {outgoing.topic} and producer.override.max.request.size, or shrink the row"
            await companion.on_rejected(record, DataError(f"a record has {size} bytes, but the limit is {size_max}: {remedy}"))
        return size <= size_max

    async def _use_topic(self, topic: str) -> None:
        if OWNER in self.config:
            await self._host.authorize(AclOperation.WRITE, topic)
        await self._creation.ensure(topic)
        self.topics.add(topic)
        self._host.on_topic(topic)

    async def _recreate_topics(self) -> None:
        if self._companion is not None:
            await self._companion.recreate_topics()
        for topic in await self._creation.deleted(list(self.topics)):
            await self._use_topic(topic)

    async def _write_again(self, record: ConnectRecord, error: Exception) -> Outgoing | None:
        outcome = await after_lookups(lambda: self._outlet.write(record), error)
        try:
            if isinstance(outcome, Exception):
                outcome = await self._errors.again(lambda: self._outlet.write(record), outcome)
        except Exception as final_error:
            await self._give_up(record, final_error)
            return None
        self._filtered += outcome is None
        return outcome

    async def _give_up(self, record: ConnectRecord, error: Exception) -> None:
        failure = Failure(task=self._plan.id, stage=self._outlet.stage, class_name=self._outlet.class_name, error=error)
        try:
            await self._errors.give_up(failure, None)
        except ToleranceExceeded:
            if self._companion is None:
                raise
            await self._companion.on_rejected(record, error)


def _string_fields(partition: Fields) -> frozenset[tuple[str, str]]:
    return frozenset((name, value) for name, value in partition.items() if isinstance(value, str))
