"""Runs a source task: polls the connector and writes its records to Kafka through a `SourceWriting`."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Mapping, Sequence
from itertools import groupby, islice
from operator import attrgetter
from typing import Any, Final, Protocol, final

from odradek.base.backoff import Backoff
from odradek.base.json_value import compact_json
from odradek.connect.core.error_handling import FILTERED, Failure, Stage
from odradek.connect.core.owners import OWNER
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.record_errors import RecordErrors
from odradek.connect.tasks.source_writing import Outgoing, Places, Row, SourceWriting, places_of
from odradek.connect.tasks.stall import Stall, watch_writes
from odradek.connect.tasks.topic_creation import TopicCreation
from odradek.connect.transforms.lookups import after_lookups
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

EMPTY_POLL_S: Final = 0.1
# For a transient error that specifies no delay.
RETRY_BACKOFF: Final = Backoff(0.1, 2.0)
# Fewer consecutive records of one topic are cheaper to send individually.
TOGETHER_MIN: Final = 4
# Converted records are appended to their batches while they are still in the CPU cache.
TOGETHER_MAX: Final = 128


class Outlet(Protocol):
    """Transforms and serializes source records. If `write` raises, `stage` and `class_name` identify the failing step."""

    stage: Stage
    class_name: str

    def use_debezium_format(self) -> None: ...

    def write(self, record: ConnectRecord) -> Outgoing | None:
        """None for a record that a transformation has dropped."""
        ...

    def plain(self, records: Sequence[ConnectRecord]) -> list[Row]:
        """The fast path: convert records of one topic, up to the first that fails or needs a transformation. `write` handles the rest."""
        ...


@final
class SourceTask:
    """`run` covers the task's whole lifecycle. The object is also the connector's `SourceContext`."""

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
        self._stall = Stall(host)
        self._signals = signals
        # A source can have a partition for each of many thousands of objects, so the offsets are indexed.
        self._offsets: dict[frozenset[tuple[str, str]], list[tuple[Fields, Fields]]] = {}
        self._topics: set[str] = set()
        # The last offset stored for each source partition since the task started.
        self.stored: dict[bytes, tuple[Fields, Fields]] = {}

    async def offset(self, partition: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Return a source partition's offset as of task startup."""
        return next((offset for known, offset in self._offsets.get(_string_fields(partition), ()) if known == partition), None)

    async def run(self, source: SourceConnector[Any]) -> None:
        """Run until stopped. Raises the error that fails the task."""
        self._source = source
        offsets = await self._writing.begin()
        if offsets is None:
            return
        for one in offsets:
            self._offsets.setdefault(_string_fields(one[0]), []).append(one)
        try:
            await self._run_open()
        finally:
            await self._writing.end()

    async def _run_open(self) -> None:
        try:
            await self._source.open()
            if self._source.has_debezium_format:
                self._outlet.use_debezium_format()
            self._host.on_running()
            try:
                await self._move()
                await self._tell(await self._writing.store())
            except BaseException:
                await self._tell(await self._writing.give_up())
                raise
        finally:
            await self._source.close()

    async def _tell(self, stored: Places) -> None:
        if stored:
            self.stored |= {compact_json(one[0]): one for one in stored}
            await self._source.on_stored(stored)

    async def _move(self) -> None:
        stopped: asyncio.Task[bool] = asyncio.create_task(self._signals.stop.wait())
        watch = asyncio.create_task(watch_writes(self._writing.pending, self._plan.worker.offset_flush_timeout_ms / 1_000, self._host))
        try:
            while not self._signals.stop.is_set():
                if self._signals.is_paused:
                    await self._tell(await self._writing.store())
                    self._signals.pause_changed.clear()
                    changed: asyncio.Task[bool] = asyncio.create_task(self._signals.pause_changed.wait())
                    await asyncio.wait([stopped, changed], return_when=asyncio.FIRST_COMPLETED)
                    changed.cancel()
                    continue
                self._stall.on_turn()
                started_s = time.monotonic()
                records = await self._poll(stopped)
                await self._send_all(records)
                if self._filtered:
                    self._host.on_dropped(FILTERED, self._filtered)
                    self._filtered = 0
                if records:
                    self._host.on_records(len(records))
                else:
                    for partition, offset in () if stopped.done() else self._source.idle_offsets():
                        await self._writing.write(None, partition, offset)
                    # A source that waits for records itself must not be delayed further.
                    await self._signals.pause_s(EMPTY_POLL_S - (time.monotonic() - started_s))
                del records  # the next poll reuses their memory
                is_requested, self._source.requests_offset_flush = self._source.requests_offset_flush, False
                await self._tell(await (self._writing.store() if is_requested else self._writing.on_polled()))
        finally:
            stopped.cancel()
            watch.cancel()

    async def _poll(self, stopped: asyncio.Task[bool]) -> Sequence[ConnectRecord]:
        """Poll the source. A pending poll is cancelled when the task is stopped."""
        polling = asyncio.ensure_future(self._source.poll())
        try:
            either: list[asyncio.Future[Any]] = [polling, stopped]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            records = polling.result() if polling.done() else []
            self._stall.on_success()
            return records
        except RetriableError as error:
            self._stall.on_failure(error)
            log.info("a source is temporarily unavailable", extra={"task": str(self._plan.id), "reason": str(error)})
            await self._signals.pause_s(RETRY_BACKOFF.delay(self._stall.failures - 1) if error.retry_s is None else error.retry_s)
            return []
        finally:
            if not polling.done():
                polling.cancel()
                await asyncio.wait([polling])

    async def _send_all(self, records: Sequence[ConnectRecord]) -> None:
        for _, group in groupby(records, attrgetter("topic")):
            while run := list(islice(group, TOGETHER_MAX)):
                for record in run[self._send_plain(run) :]:
                    await self._send(record)

    def _send_plain(self, records: Sequence[ConnectRecord]) -> int:
        """Send the leading records that qualify for the fast path in one call, at a third of the cost, and return their count."""
        if len(records) < TOGETHER_MIN or not self._writing.can_write_together or records[0].topic not in self._topics:
            return 0
        places = places_of(records)
        rows = self._outlet.plain(records[: len(places)])
        return self._writing.write_together(records[0].topic, rows, places) if rows else 0

    async def _send(self, record: ConnectRecord) -> None:
        if record.source_partition is None or record.source_offset is None:
            raise ConnectError(f"{type(self._source).__qualname__} returned a record without source_partition or source_offset")
        try:
            outgoing = self._outlet.write(record)
            self._filtered += outgoing is None
        except Exception as error:  # any converter or transformation error, including third-party ones
            outgoing = await self._write_again(record, error)
        if outgoing is not None and outgoing.topic not in self._topics:
            if OWNER in self.config:
                await self._host.authorize(AclOperation.WRITE, outgoing.topic)
            await self._creation.ensure(outgoing.topic)
            self._topics.add(outgoing.topic)
            self._host.on_topic(outgoing.topic)
        await self._writing.write(outgoing, record.source_partition, record.source_offset)

    async def _write_again(self, record: ConnectRecord, error: Exception) -> Outgoing | None:
        outcome = await after_lookups(lambda: self._outlet.write(record), error)
        try:
            if isinstance(outcome, Exception):
                outcome = await self._errors.again(lambda: self._outlet.write(record), outcome)
        except Exception as final_error:
            stage, class_name = self._outlet.stage, self._outlet.class_name
            await self._errors.give_up(Failure(task=self._plan.id, stage=stage, class_name=class_name, error=final_error), None)
            return None
        self._filtered += outcome is None
        return outcome


def _string_fields(partition: Fields) -> frozenset[tuple[str, str]]:
    return frozenset((name, value) for name, value in partition.items() if isinstance(value, str))
