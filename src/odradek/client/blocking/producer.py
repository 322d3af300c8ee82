"""The producer for programs without an event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from types import TracebackType
from typing import Any, Self, final

from odradek.base.identifiers import TopicPartition
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.metrics.core.statistics import Statistics
from odradek.client.producer import producer as asynchronous_producer
from odradek.client.producer.delivery import RecordMetadata


@final
class Producer:
    """As `odradek.client.producer.producer.Producer`, with the same arguments. Threads may share it.

    >>> with Producer("127.0.0.1:9092") as producer:
    ...     written = producer.send("drinks", "tea", key="anna").result()
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._producer = asynchronous_producer.Producer(*arguments, **options)
        self._thread = LoopThread()

    def __enter__(self) -> Self:
        try:
            self._thread.run(self._producer.start())
        except BaseException:
            self._thread.close()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            self._thread.run(self._producer.__aexit__(kind, error, trace))
        finally:
            self._thread.close()

    def send(self, topic: str, value: Any = None, **options: Any) -> Future[RecordMetadata]:
        """Put a record on its way; `result()` says where it lies. Waits while too much is under way.

        >>> producer.send("drinks", "tea", key="anna").result().partition
        0
        """

        async def sent() -> RecordMetadata:
            while True:
                try:
                    delivery = self._producer.send(topic, value, **options)
                    break
                except asynchronous_producer.BufferFull:
                    await self._producer.room()
            return await delivery

        return asyncio.run_coroutine_threadsafe(sent(), self._thread.loop)

    def send_many(self, topic: str, values: Iterable[Any], *, keys: Iterable[Any] | None = None) -> int:
        """Write one record for each value, and wait until all are written: the fastest way.

        >>> producer.send_many("drinks", ["tea", "coffee"])
        2
        """
        return self._thread.run(self._producer.send_many(topic, values, keys=keys))

    def flush(self) -> None:
        """Wait until everything is written or given up.

        >>> delivery = producer.send("drinks", "tea")
        >>> producer.flush()
        """
        self._thread.run(self._producer.flush())

    def statistics(self) -> Statistics:
        """What was written so far, and what waits.

        >>> written = producer.send("drinks", "tea").result()
        >>> producer.statistics().records
        1
        """
        return self._thread.call(self._producer.statistics)

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Everything that is sent inside counts together, or not at all if the block fails.

        >>> with Producer("127.0.0.1:9092", {"transactional.id": "till"}) as producer, producer.transaction():
        ...     delivery = producer.send("drinks", "tea")
        """
        self._thread.run(self._producer._begin_next())
        try:
            yield
            self._thread.run(self._producer.commit_transaction())
        except BaseException:
            self._thread.run(self._producer._take_back())
            raise

    def send_offsets_to_transaction(self, offsets: Mapping[TopicPartition, int], group: GroupMembership | str) -> None:
        """Commit the offsets of a group with the transaction.

        >>> with producer.transaction():
        ...     producer.send_offsets_to_transaction({TopicPartition("orders", 0): 3}, "stock")
        """
        self._thread.run(self._producer.send_offsets_to_transaction(offsets, group))
