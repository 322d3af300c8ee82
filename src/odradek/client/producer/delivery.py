"""What `Producer.send` gives back: await it to know where the record lies, or that it could not be written."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator
from dataclasses import dataclass
from functools import partial
from typing import Any, final

from odradek.base.identifiers import NO_TIMESTAMP
from odradek.client.errors import ClientError
from odradek.client.producer.core.pending_batch import UNKNOWN_OFFSET, PendingBatch


@final
@dataclass(frozen=True, slots=True)
class RecordMetadata:
    """Where a record lies. `offset` is None where the broker was not asked (`acks=0`) or cannot say it any more."""

    topic: str
    partition: int
    offset: int | None
    timestamp_ms: int


def settle(future: asyncio.Future[None]) -> None:
    """Wake whoever waits for `future`, if somebody still does."""
    if not future.done():
        future.set_result(None)


@final
class Delivery:
    """One record on its way. It need not be awaited; `Producer.flush` waits for all."""

    __slots__ = ("_batch", "_error", "_hurry", "_index", "_listener", "_placed", "_timestamp_ms")

    def __init__(self, timestamp_ms: int, hurry: Any) -> None:
        self._batch: PendingBatch | None = None
        self._index = 0
        self._timestamp_ms = timestamp_ms
        self._error: ClientError | None = None
        # Whoever waits does not want to wait longer than needed.
        self._hurry = hurry
        # Of each that waits: the user, and an interceptor.
        self._placed: list[asyncio.Future[None]] | None = None
        self._listener: Callable[[], object] | None = None

    @property
    def is_done(self) -> bool:
        """Whether awaiting it returns at once."""
        self._follow()
        return self._error is not None or (self._batch is not None and self._batch.is_done)

    @property
    def error(self) -> ClientError | None:
        """Why the record could not be written; None while it is on its way, and when it is written."""
        self._follow()
        return self._error or (self._batch.error if self._batch is not None else None)

    def result(self) -> RecordMetadata:
        """Where the record lies; it has to be done.

        Raises:
            ClientError: it could not be written.
        """
        error = self.error
        if error is not None:
            raise error
        batch = self._batch
        assert batch is not None, "the record has no partition yet: await it"
        assert batch.is_done, "the record is on its way: await it"
        offset = None if batch.base_offset == UNKNOWN_OFFSET else batch.base_offset + self._index
        timestamp_ms = self._timestamp_ms if batch.log_append_time_ms == NO_TIMESTAMP else batch.log_append_time_ms
        return RecordMetadata(batch.partition.topic, batch.partition.partition, offset, timestamp_ms)

    def when_done(self, listener: Callable[[], object]) -> None:
        """Call `listener`, the only one, once the record is written or given up."""
        if self.is_done:
            listener()
        elif self._batch is not None:
            self._batch.listeners.append(listener)
        else:
            self._listener = listener

    def __await__(self) -> Generator[Any, None, RecordMetadata]:
        self._hurry()
        if self._batch is None and self._error is None:
            placed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._placed = [*(self._placed or ()), placed]
            yield from placed
        batch = self._batch
        if batch is not None and not batch.is_done:
            done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            batch.listeners.append(partial(settle, done))
            yield from done
        return self.result()

    def tell_when_done(self, listener: Callable[[], object]) -> None:
        """Have `listener` called when the record is written or given up. Unlike `await`, this hurries nothing."""
        if self.is_done or self._batch is None:
            # Without a batch the record waits for its topic to be known, which is not measured.
            listener()
        else:
            self._batch.listeners.append(listener)

    def _follow(self) -> None:
        """Find the record where its batch was split."""
        while self._batch is not None and self._batch.parts:
            first, second = self._batch.parts
            if self._index < first.record_count:
                self._batch = first
            else:
                self._batch = second
                self._index -= first.record_count

    def place(self, batch: PendingBatch, index: int) -> None:
        """The record is number `index` of `batch`."""
        self._batch = batch
        self._index = index
        if self._listener is not None:
            batch.listeners.append(self._listener)
        if self._placed is not None:
            self._wake()

    def fail(self, error: ClientError) -> None:
        """The record never got into a batch."""
        self._error = error
        if self._listener is not None:
            self._listener()
        self._wake()

    def _wake(self) -> None:
        for placed in self._placed or ():
            settle(placed)
