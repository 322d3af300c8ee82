"""Sends many records in one call, without an object for each record unless a hook needs to see it."""

from __future__ import annotations

import asyncio
import logging
from abc import abstractmethod
from collections.abc import AsyncIterable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import repeat
from operator import add, itemgetter, length_hint
from typing import Any, Final

from odradek.base.errors import Misuse
from odradek.client.errors import ClientError
from odradek.client.frames.serializers import BatchSerializer
from odradek.client.producer.block_delivery import BlockDelivery
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.placement import WaitingRecord, as_client_error
from odradek.client.producer.record_sending import RecordSending
from odradek.client.record_types import SentKey, SentValue
from odradek.client.serialization import RecordSerializer, Serializer

log = logging.getLogger("odradek.client")

# A producer logs each warning about its frames once, and remembers this many.
_FRAME_NOTES_MAX: Final = 1_000


class BulkSending(RecordSending[SentKey, SentValue]):
    """The bulk methods of `Producer`."""

    # Whether a serializer with headers, an interceptor or tracing needs to see each record.
    _sees_each_record: bool
    # Whether the producer has a serializer for keys, and one for values.
    _has_serializers: tuple[bool, bool]
    _frame_notes: set[tuple[str, str]]

    @abstractmethod
    async def partitions(self, topic: str) -> int:
        """Wait until the topic is known."""

    @abstractmethod
    async def retention_warning(self, topic: str, *, size_bytes: int = 0) -> str | None:
        """Why retention is about to delete a load."""

    @abstractmethod
    async def wait_for_buffer_space(self) -> None:
        """Wait until half of `buffer.memory` is free."""

    @abstractmethod
    async def _wait_for_deliveries(self) -> None:
        """Wait until every record that was sent before is delivered or has failed."""

    @abstractmethod
    def _check_may_send(self) -> None:
        """Raises ClientError or Misuse if the producer cannot send now."""

    def place(self, topic: str, pairs: Iterator[tuple[Any, ...]], into: BlockDelivery, *, are_rows: bool = False) -> int:
        """Accept one record for each pair of key and value without waiting, and return how many were accepted.

        Pairs stay in the iterator if the buffer is full or the topic is not known yet. Pass the next one to `send` then.
        With `are_rows`, the items are rows as in `send_rows`.

        Raises:
            Misuse: the last pair that was taken is too large, or cannot be encoded.

        >>> block = BlockDelivery()
        >>> await producer.partitions("drinks")
        1
        >>> producer.place("drinks", iter([("anna", "tea"), ("ben", "coffee")]), block)
        2
        >>> await producer.flush()
        >>> block.is_done, block.error
        (True, None)
        """
        if self._sees_each_record:
            return 0
        self._check_may_send()
        return self._placement.send_all(topic, pairs, are_pairs=not are_rows, are_rows=are_rows, into=into.batches, late=into.late)

    async def send_many(
        self,
        topic: str,
        values: Iterable[SentValue | None],
        *,
        keys: Iterable[SentKey | None] | None = None,
        partitions: Iterable[int | None] | None = None,
        timestamps_ms: Iterable[int | None] | None = None,
        headers: Iterable[Headers | None] | None = None,
        flush: bool = True,
    ) -> int:
        """Send one record for each value, wait until all are delivered, and return their number. This is the fastest way to produce.

        `keys`, `partitions`, `timestamps_ms` and `headers` have one item for each value. With `flush=False` the call waits only for
        metadata and buffer space; `flush` or `close` raises a later failure, or it fails the transaction.

        Raises:
            ClientError: a record failed. Others may have been delivered.

        >>> await producer.send_many("drinks", ["tea", "coffee"], keys=["anna", "ben"], headers=[{"cups": "2"}, None])
        2
        """
        self._check_may_send()
        pending: set[PendingBatch] = set()
        with self._as_a_whole():
            if self._sees_each_record:
                return await self._send_each(topic, _rows(values, keys, partitions, timestamps_ms, headers), flush=flush)
            if partitions is None and timestamps_ms is None and headers is None:
                items = iter(values) if keys is None else zip(keys, values, strict=True)
                count = await self._place(topic, items, pending, are_pairs=keys is not None)
            else:
                count = await self._place(topic, _rows(values, keys, partitions, timestamps_ms, headers), pending, are_rows=True)
        if flush:
            await self._wait_for_deliveries()
        _raise_failed(pending)
        return count

    async def send_frame(
        self,
        topic: str,
        frame: object,
        *,
        key: str | None = None,
        timestamp: str | None = None,
        serializer: BatchSerializer | RecordSerializer | Serializer | None = None,
    ) -> int:
        """Send each row of an Arrow table, or of a pandas or Polars frame, wait until all are delivered, and return their number.

        A row becomes a JSON object, unless `serializer` or the producer's `value_serializer` writes it. `key` and `timestamp` name
        columns, which also stay in the value. A key is written as text unless the producer has a `key_serializer`.
        A warning is logged if retention is about to delete the rows.

        Raises:
            Misuse: a column is missing, or has a type that cannot be written. Or a row is too large; earlier rows may be delivered.
            ClientError: a record failed. Others may have been delivered.

        >>> import pyarrow as pa
        >>> await producer.send_frame("drinks", pa.table({"guest": ["anna", "ben"], "cups": [2, 1]}), key="guest")
        2
        """
        from odradek.client.frames.frame_records import frame_blocks

        self._check_may_send()
        blocks = frame_blocks(topic, frame, key, timestamp, serializer, self._has_serializers, partial(self._warn_of_frame, topic))
        sent, count, size_bytes = BlockDelivery(), 0, 0
        with self._as_a_whole():
            # A serializer may block on its registry, and a stream on its source.
            while block := await asyncio.to_thread(next, blocks, None):
                none, values = repeat(None), iter(block.values)
                rows = zip(block.keys or none, values, none, block.timestamps_ms or none, block.headers or none, strict=False)
                try:
                    count += await self.send_rows(topic, rows, sent)
                except Misuse as error:
                    # The last row that was taken has failed, unless the producer cannot send at all.
                    if not (taken := len(block.values) - length_hint(values)):
                        raise
                    raise Misuse(f"row {count + taken - 1} of the frame (counted from 0): {error}") from error
                size_bytes += block.size_bytes
        await self._wait_for_deliveries()
        _raise_failed(sent.batches)
        _raise_first([delivery.error for delivery in sent.late])
        if count and (warning := await self.retention_warning(topic, size_bytes=size_bytes)):
            self._warn_of_frame(topic, warning)
        return count

    def _warn_of_frame(self, topic: str, reason: str) -> None:
        if (topic, reason) not in self._frame_notes:
            if len(self._frame_notes) < _FRAME_NOTES_MAX:
                self._frame_notes.add((topic, reason))
            # Python's default handler does not show a record's fields.
            log.warning("a frame's topic may differ from the frame: %s", reason, extra={"topic": topic})

    async def send_rows(self, topic: str, rows: Iterable[tuple[Any, ...]], into: BlockDelivery) -> int:
        """Accept one record for each row of key, value, partition, timestamp and headers, and return their number.

        The call waits only for metadata and buffer space. `into.error` reports a failure once `into.is_done`. Records that were
        delivered are removed from `into`, so one can serve any number of calls.

        Raises:
            ClientError: a record of `into` has failed.

        >>> block = BlockDelivery()
        >>> await producer.send_rows("drinks", [("anna", "tea", None, 1_767_225_600_000, None)], block)
        1
        >>> await producer.flush()
        >>> block.is_done, block.error
        (True, None)
        """
        self._check_may_send()
        with self._as_a_whole():
            if not self._sees_each_record:
                return await self._place(topic, iter(rows), into.batches, are_rows=True)
            _raise_first([delivery.error for delivery in into.late])
            into.late[:] = [delivery for delivery in into.late if not delivery.is_done]
            return await self._send_each(topic, rows, flush=False, into=into.late)

    async def send_stream(self, topic: str, blocks: AsyncIterable[Iterable[Any]], *, are_pairs: bool = False) -> int:
        """Like `send_many`, for blocks of values, or of keys and values with `are_pairs`. Sending continues while a block is awaited.

        Raises:
            ClientError: a record failed. Others may have been delivered.

        >>> async def pages():
        ...     yield ["tea", "coffee"]
        ...     yield ["milk"]
        >>> await producer.send_stream("drinks", pages())
        3
        """
        self._check_may_send()
        pending: set[PendingBatch] = set()
        count = 0
        with self._as_a_whole():
            async for block in blocks:
                if self._sees_each_record:
                    pairs = block if are_pairs else zip(repeat(None), block)
                    count += await self._send_each(topic, ((key, value, None, None, None) for key, value in pairs), flush=True)
                else:
                    count += await self._place(topic, iter(block), pending, are_pairs=are_pairs)
        await self._wait_for_deliveries()
        _raise_failed(pending)
        return count

    @contextmanager
    def _as_a_whole(self) -> Iterator[None]:
        """A bulk call that ends early has sent an unknown part of its records, so its transaction must not commit."""
        try:
            yield
        except BaseException as error:
            unfinished = ClientError(f"the transaction has a bulk send that did not finish: {error!r}")
            self._fail_transaction(error if isinstance(error, ClientError) else unfinished)
            raise

    @abstractmethod
    def _fail_transaction(self, error: ClientError) -> None:
        """Prevent the open transaction, if there is one, from committing."""

    async def _place(
        self, topic: str, items: Iterator[Any], pending: set[PendingBatch], *, are_pairs: bool = False, are_rows: bool = False
    ) -> int:
        """Append all items to batches, and raise the error of a batch in `pending` as soon as one fails."""
        count = 0
        while True:
            if not self._placement.has_room:
                await self.wait_for_buffer_space()
            await self.partitions(topic)
            # Nothing is awaited between these checks and `send_all`.
            self._check_may_send()
            late: list[Delivery] = []
            placed = self._placement.send_all(topic, items, are_pairs=are_pairs, are_rows=are_rows, into=pending, late=late)
            for delivery in late:
                await delivery
            if placed == 0 and self._placement.has_room:
                return count
            count += placed
            _raise_failed(pending)
            # Let the sender run.
            await asyncio.sleep(0)

    async def _send_each(self, topic: str, rows: Iterable[tuple[Any, ...]], *, flush: bool, into: list[Delivery] | None = None) -> int:
        deliveries: list[Delivery] = []
        for key, value, partition, timestamp_ms, headers in rows:
            sent = self._send_watched(topic, key, value, partition, headers, timestamp_ms)
            deliveries.append(sent if isinstance(sent, Delivery) else await self._send_when_it_fits(topic, sent))
        if into is not None:
            into += deliveries
        if flush:
            await self._wait_for_deliveries()
        _raise_first([delivery.error for delivery in deliveries])
        return len(deliveries)

    async def _send_when_it_fits(self, topic: str, record: WaitingRecord) -> Delivery:
        try:
            while not self._send_serialized(topic, record):
                await self.wait_for_buffer_space()
        except BaseException as error:
            record.delivery.fail(as_client_error(error))
            raise
        return record.delivery

    def _send_serialized(self, topic: str, record: WaitingRecord) -> bool:
        """Retry a record that did not fit into the buffer, without running its interceptors and serializers again."""
        self._check_may_send()
        return self._placement.send_serialized(topic, record)


def _rows(values: Iterable[Any], keys: Iterable[Any] | None, *others: Iterable[Any] | None) -> Iterator[tuple[Any, ...]]:
    """Combine the columns into rows, with None for a missing column. Raises ValueError if their lengths differ."""
    columns = (keys, values, *others)
    given = [column for column in columns if column is not None]
    # A missing column reads the None that is appended to each row.
    indexes = iter(range(len(given)))
    arrange = itemgetter(*(-1 if column is None else next(indexes) for column in columns))
    return map(arrange, map(add, zip(*given, strict=True), repeat((None,))))


def _raise_failed(batches: set[PendingBatch]) -> None:
    """Remove the delivered batches, and raise the error of one that failed. It stays, so that `BlockDelivery.error` reports it too."""
    batches.difference_update([batch for batch in batches if batch.is_done and batch.error is None])
    _raise_first([batch.retrieve_error() for batch in batches])


def _raise_first(errors: list[ClientError | None]) -> None:
    for error in errors:
        if error is not None:
            raise error
