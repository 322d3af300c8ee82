"""Many records in one call: no object is made for each, as long as nobody wants to see them one by one."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterable, Iterable, Iterator
from itertools import repeat
from typing import Any

from odradek.client.producer.block_delivery import BlockDelivery
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.placement import RecordPlacement
from odradek.client.producer.record_sending import BufferFull


class BulkSending(ABC):
    """What `Producer` is to those who have many records at hand."""

    _placement: RecordPlacement
    # Whether a serializer, an interceptor or a trace looks at each record.
    _sees_each_record: bool

    @abstractmethod
    def send(self, topic: str, value: Any = None, *, key: Any = None) -> Delivery:
        """Put a record on its way."""

    @abstractmethod
    async def partitions(self, topic: str) -> int:
        """Wait until the topic is known."""

    @abstractmethod
    async def room(self) -> None:
        """Wait until half of `buffer.memory` is free."""

    @abstractmethod
    async def flush(self) -> None:
        """Wait until every record that was sent before is written or given up."""

    @abstractmethod
    def _check_may_send(self) -> None:
        """Raises ClientError or Misuse where nothing can be sent now."""

    def place(self, topic: str, pairs: Iterator[tuple[Any, Any]], into: BlockDelivery) -> int:
        """Put records on their way, one for each pair of key and value, without an object for each; how many.

        What it has no room for, or cannot place before more is known of the topic, stays in `pairs`: `send` takes that.

        Raises:
            Misuse: a record is too large, or cannot be written; it was the last that was taken.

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
        return self._placement.send_all(topic, pairs, are_pairs=True, headers=None, into=into.batches, late=into.late)

    async def send_many(self, topic: str, values: Iterable[Any], *, keys: Iterable[Any] | None = None) -> int:
        """Write one record for each value, and wait until all are written; how many. No object is made for a record: the fastest way.

        Raises:
            ClientError: one could not be written. Others may have been.

        >>> await producer.send_many("drinks", ["tea", "coffee"], keys=["anna", "ben"])
        2
        """
        if self._sees_each_record:
            return await self._send_each(topic, values, keys)
        under_way: set[PendingBatch] = set()
        items = iter(values) if keys is None else zip(keys, values, strict=True)
        count = await self._place(topic, items, under_way, are_pairs=keys is not None)
        await self.flush()
        _raise_failed(under_way)
        return count

    async def send_stream(self, topic: str, blocks: AsyncIterable[Iterable[Any]], *, are_pairs: bool = False) -> int:
        """As `send_many`, for values in blocks, or with `are_pairs` keys and values: what has come leaves while the next block is awaited.

        Raises:
            ClientError: a record could not be written. Others may have been.

        >>> async def pages():
        ...     yield ["tea", "coffee"]
        ...     yield ["milk"]
        >>> await producer.send_stream("drinks", pages())
        3
        """
        under_way: set[PendingBatch] = set()
        count = 0
        async for block in blocks:
            if self._sees_each_record:
                pairs = list(block) if are_pairs else [(None, value) for value in block]
                count += await self._send_each(topic, [value for _, value in pairs], [key for key, _ in pairs])
            else:
                count += await self._place(topic, iter(block), under_way, are_pairs=are_pairs)
        await self.flush()
        _raise_failed(under_way)
        return count

    async def _place(self, topic: str, items: Iterator[Any], under_way: set[PendingBatch], *, are_pairs: bool) -> int:
        """Put all items into batches; raises what has happened to one of those in `under_way`."""
        count = 0
        while True:
            self._check_may_send()
            await self.partitions(topic)
            if not self._placement.has_room:
                await self.room()
            late: list[Delivery] = []
            placed = self._placement.send_all(topic, items, are_pairs=are_pairs, headers=None, into=under_way, late=late)
            for delivery in late:
                await delivery
            if placed == 0 and self._placement.has_room:
                return count
            count += placed
            _raise_failed(under_way)
            # Lets the client send meanwhile.
            await asyncio.sleep(0)

    async def _send_each(self, topic: str, values: Iterable[Any], keys: Iterable[Any] | None) -> int:
        deliveries: list[Delivery] = []
        for key, value in zip(repeat(None) if keys is None else keys, values, strict=keys is not None):
            try:
                deliveries.append(self.send(topic, value, key=key))
            except BufferFull:
                await self.room()
                deliveries.append(self.send(topic, value, key=key))
        await self.flush()
        for delivery in deliveries:
            delivery.result()
        return len(deliveries)


def _raise_failed(batches: set[PendingBatch]) -> None:
    """Raise what has happened to one of the batches; those that are done are taken out."""
    done = [batch for batch in batches if batch.is_done]
    batches.difference_update(done)
    for batch in done:
        if batch.error is not None:
            raise batch.error
