"""The result of `Producer.send`: await it to get the record's offset, or the error that prevented its delivery."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator
from dataclasses import dataclass
from functools import partial
from typing import Any, final

from odradek.base.errors import Misuse
from odradek.base.identifiers import NO_TIMESTAMP
from odradek.client.errors import ClientError
from odradek.client.producer.core.failure_tally import FailureTally
from odradek.client.producer.core.pending_batch import UNKNOWN_OFFSET, PendingBatch


@final
@dataclass(frozen=True, slots=True)
class RecordMetadata:
    """Where a record is stored. `offset` is None with `acks=0`, and if the broker no longer knows the offset of a retried batch."""

    topic: str
    partition: int
    offset: int | None
    timestamp_ms: int


def settle(future: asyncio.Future[None]) -> None:
    """Complete `future`, unless it was cancelled."""
    if not future.done():
        future.set_result(None)


@final
class Delivery:
    """One accepted record. Awaiting it is optional: `Producer.flush` waits for all records, and raises unretrieved failures.

    Cancelling the `await` does not cancel the record.
    """

    __slots__ = ("_batch", "_error", "_index", "_listeners", "_timestamp_ms", "hurry", "is_error_retrieved", "tally")

    def __init__(self, timestamp_ms: int, hurry: Any) -> None:
        self._batch: PendingBatch | None = None
        self._index = 0
        self._timestamp_ms = timestamp_ms
        self._error: ClientError | None = None
        self.is_error_retrieved = False
        # Counts this record if it has failed without a batch.
        self.tally: FailureTally | None = None
        # Tells the producer that a caller is waiting, so that the batch need not linger.
        self.hurry = hurry
        # Used only until the record has a batch.
        self._listeners: list[Callable[[], object]] | None = None

    @property
    def is_done(self) -> bool:
        """Whether the record was delivered or has failed."""
        batch, _ = self._locate()
        return self._error is not None or (batch is not None and batch.is_done)

    @property
    def error(self) -> ClientError | None:
        """Why the record failed; None while it is pending and after it was delivered. Reading it retrieves the error."""
        return self.retrieve_error()

    def retrieve_error(self) -> ClientError | None:
        """Return `error`. `flush` and `close` will not raise it for this record."""
        error = self.peek_error()
        if error is not None and not self.is_error_retrieved:
            self.is_error_retrieved = True
            batch, _ = self._locate()
            if batch is not None:
                batch.count_retrieved(1)
            elif self.tally is not None:
                self.tally.count -= 1
        return error

    def peek_error(self) -> ClientError | None:
        """Return `error` without counting it as retrieved by the application."""
        batch, _ = self._locate()
        return self._error if batch is None else batch.error

    def result(self) -> RecordMetadata:
        """Return where the record is stored.

        Raises:
            ClientError: the record failed.
            Misuse: the record is still pending.
        """
        error = self.error
        if error is not None:
            raise error
        batch, index = self._locate()
        if batch is None or not batch.is_done:
            raise Misuse("the record is still pending: await its delivery, or flush the producer")
        offset = None if batch.base_offset == UNKNOWN_OFFSET else batch.base_offset + index
        timestamp_ms = self._timestamp_ms if batch.log_append_time_ms == NO_TIMESTAMP else batch.log_append_time_ms
        return RecordMetadata(batch.partition.topic, batch.partition.partition, offset, timestamp_ms)

    def when_done(self, listener: Callable[[], object]) -> None:
        """Call `listener` once the record is delivered or has failed. It runs inside the producer, and must not raise or send."""
        if self.is_done:
            listener()
        elif self._batch is not None:
            self._batch.listeners.append(listener)
        elif self._listeners is None:
            self._listeners = [listener]
        else:
            self._listeners.append(listener)

    def tell_when_done(self, listener: Callable[[], object]) -> None:
        """Like `when_done`, for measuring latency: a record that still waits for metadata is not measured, and reports immediately."""
        if self._batch is None:
            listener()
        else:
            self.when_done(listener)

    def __await__(self) -> Generator[Any, None, RecordMetadata]:
        if not self.is_done:
            self.hurry()
            done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self.when_done(partial(settle, done))
            # A compiled `yield from` passes a cancellation on with a deprecated call, whose warning can be an error.
            for awaited in done.__await__():  # noqa: UP028
                yield awaited
        return self.result()

    def _locate(self) -> tuple[PendingBatch | None, int]:
        """Return the record's batch and index, following splits. It changes nothing, so that any thread can call it."""
        batch, index = self._batch, self._index
        while batch is not None and batch.parts:
            first, second = batch.parts
            if index < first.record_count:
                batch = first
            else:
                batch = second
                index -= first.record_count
        return batch, index

    def place(self, batch: PendingBatch, index: int) -> None:
        """The record is now number `index` of `batch`."""
        self._index = index
        self._batch = batch
        if self._listeners is not None:
            batch.listeners.extend(self._listeners)
            self._listeners = None

    def fail(self, error: ClientError) -> None:
        """The record failed before it was put into a batch."""
        self._error = error
        listeners, self._listeners = self._listeners, None
        for listener in listeners or ():
            listener()
