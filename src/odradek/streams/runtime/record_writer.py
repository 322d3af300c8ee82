"""Writes a worker's output and changelog records, in a transaction with exactly_once_v2.

A record that fails is never overlooked: `flush` raises, and the worker then commits nothing. Only the production exception handler can
skip a record, and never one of a changelog or of the dead letter topic.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.client import BrokerError, BufferFull, ClientError, Delivery, GroupMembership, OffsetAndMetadata, Producer, TopicPartition
from odradek.client.producer.block_delivery import BlockDelivery
from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX
from odradek.client.producer.core.record_parts import headers_size_max
from odradek.config.client.producer_settings import MAX_REQUEST_SIZE
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.error_handling import ErrorHandlers, FailedRecord, Row
from odradek.streams.runtime.status import WorkerCounters

# How long a producer that is replaced or closed may take to abort its transaction.
_CLOSE_S: Final = 5.0
# The broker's errors that concern a record itself. After any other error, the same record can succeed later.
_RECORD_ERRORS: Final = frozenset(
    {ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE, ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP}
)


@final
class RecordWriter:
    """After any method has raised ClientError, call `reset` before the next record."""

    def __init__(self, clients: Clients, handlers: ErrorHandlers, counters: WorkerCounters) -> None:
        self._clients = clients
        self._handlers = handlers
        self._counters = counters
        self._is_transactional = clients.settings.is_exactly_once
        self._is_lenient = handlers.may_continue("production")
        self._record_size_max = int(str(clients.producer_settings.get(MAX_REQUEST_SIZE.name, MAX_REQUEST_SIZE.default)))
        self._producer: Producer | None = None
        self._is_in_transaction = False
        self._block = BlockDelivery()
        self._last_changes: dict[TopicPartition, Delivery] = {}
        self._watched: deque[tuple[str, Row, Delivery]] = deque()
        # Whether anything was sent since the last commit.
        self.has_written = False

    @property
    def producer(self) -> Producer:
        assert self._producer is not None, "the writer was started"
        return self._producer

    async def start(self) -> None:
        """With exactly_once_v2, this aborts the transaction that a killed predecessor has left open."""
        if self._producer is None:
            self._producer = await self._clients.producer().start()

    async def send(self, topic: str, rows: Iterable[Row]) -> None:
        """Send records to a sink or repartition topic."""
        self._begin()
        if self._is_lenient:
            rows = [row for row in rows if not self._is_skipped_for_size(topic, row)]
            # A transaction cannot commit after the broker has rejected a record, so there is no decision to make.
            if not self._is_transactional:
                await self._send_watched(topic, rows)
                return
        self._counters.records_produced += await self._send_rows(topic, rows)

    async def send_changes(self, changelog: TopicPartition, rows: Sequence[Row]) -> None:
        """Send changelog records. The offset of the last one becomes the store's checkpoint."""
        self._begin()
        self._counters.changelog_records += len(rows)
        if len(rows) > 1:
            await self._send_rows(changelog.topic, rows[:-1])
        previous = self._last_changes.get(changelog)
        self._last_changes[changelog] = await self._send_one(changelog.topic, rows[-1])
        if previous is not None:
            self._block.late[:] = [one for one in (*self._block.late, previous) if not one.is_done or one.error is not None]

    async def send_dead_letters(self) -> None:
        """Send the records that the handlers have skipped."""
        if (rows := self._handlers.dead_letters) and (topic := self._handlers.dead_letter_topic) is not None:
            self._handlers.dead_letters = []
            self._begin()
            # A record that was rejected for its size would be rejected again.
            await self._send_rows(topic, [row if _size(row) <= self._record_size_max else (row[0], None, *row[2:]) for row in rows])

    def _begin(self) -> None:
        self.has_written = True
        if self._is_transactional and not self._is_in_transaction:
            self.producer.begin_transaction()
            self._is_in_transaction = True

    async def _send_rows(self, topic: str, rows: Iterable[Row]) -> int:
        try:
            return await self.producer.send_rows(topic, rows, self._block)
        except Misuse as error:
            raise Misuse(f"a record cannot be written to {topic}: {error}") from error

    async def _send_one(self, topic: str, row: Row) -> Delivery:
        key, value, partition, timestamp_ms, headers = row
        # A record that waited for metadata could be overtaken by a later bulk send.
        await self.producer.partitions(topic)
        while True:
            try:
                return self.producer.send(topic, value, key=key, partition=partition, timestamp_ms=timestamp_ms, headers=headers)
            except BufferFull:
                await self.producer.wait_for_buffer_space()
            except Misuse as error:
                raise Misuse(f"a record cannot be written to {topic}: {error}") from error

    def _is_skipped_for_size(self, topic: str, row: Row) -> bool:
        if (size := _size(row)) <= self._record_size_max:
            return False
        error = Misuse(f"a record for {topic} takes {size} bytes, and max.request.size is {self._record_size_max}")
        if not self._handlers.is_skipped(_failed(topic, row, error)):
            raise error
        return True

    async def _send_watched(self, topic: str, rows: Iterable[Row]) -> None:
        self._check_watched()
        for row in rows:
            self._watched.append((topic, row, await self._send_one(topic, row)))
            self._counters.records_produced += 1

    def _check_watched(self) -> None:
        while self._watched and self._watched[0][2].is_done:
            topic, row, delivery = self._watched.popleft()
            if (error := delivery.error) is not None:
                is_about_record = isinstance(error, BrokerError) and error.code in _RECORD_ERRORS
                if not (is_about_record and self._handlers.is_skipped(_failed(topic, row, error))):
                    raise error

    async def flush(self) -> dict[TopicPartition, int]:
        """Wait until all records are written. Return the offset after the last record of each changelog that was written."""
        await self.producer.flush()
        self._check_watched()
        if self._handlers.dead_letters:
            await self.send_dead_letters()
            await self.producer.flush()
        if (error := self._block.error) is not None:
            raise error
        # Without an offset, the store keeps its older checkpoint, from which restoration gives the same state.
        offsets = {changelog: delivery.result().offset for changelog, delivery in self._last_changes.items()}
        self._block, self._last_changes = BlockDelivery(), {}
        return {changelog: offset + 1 for changelog, offset in offsets.items() if offset is not None}

    async def commit_transaction(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], identity: GroupMembership) -> None:
        """Call this after `flush`: once the coordinator has accepted the offsets, the next owner relies on the changelogs' end offsets."""
        self._begin()
        await self.producer.send_offsets_to_transaction(offsets, identity)
        await self.producer.commit_transaction()
        self._is_in_transaction = False

    async def reset(self) -> None:
        """Discard everything that is not committed. A producer that cannot abort is replaced."""
        self._block, self._last_changes, self._handlers.dead_letters = BlockDelivery(), {}, []
        self._watched.clear()
        if self.has_written and not await self._abort():
            await self.close()
        self.has_written = False
        await self.start()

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
            producer, self._producer = self._producer, None
            if producer is not None:
                await producer.close(timeout_s=0 if self._is_transactional else _CLOSE_S)


def _size(row: Row) -> int:
    key, value, _, _, headers = row
    return RECORD_OVERHEAD_MAX + len(key or b"") + len(value or b"") + (headers_size_max(headers) if headers else 0)


def _failed(topic: str, row: Row, error: Exception) -> FailedRecord:
    key, value, partition, timestamp_ms, headers = row
    return FailedRecord(
        stage="production", error=error, topic=topic, partition=partition, timestamp_ms=timestamp_ms, key=key, value=value, headers=headers or ()
    )
