"""The consumer for programs without an event loop."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Self, final

from odradek.base.identifiers import TopicPartition
from odradek.client.blocking.loop_thread import LoopThread
from odradek.client.consumer import consumer as asynchronous_consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.metrics.core.statistics import Statistics

if TYPE_CHECKING:
    import pyarrow as pa

# How long `for record in consumer` waits before it looks whether somebody has pressed Ctrl-C.
LOOK_S: Final = 0.5


@final
class Consumer:
    """As `odradek.client.consumer.consumer.Consumer`, with the same arguments. One thread at a time may use it.

    >>> with Consumer("127.0.0.1:9092", {"group.id": "shipping", "auto.offset.reset": "earliest"}) as consumer:
    ...     consumer.subscribe("orders")
    ...     record = consumer.get(timeout_s=10)
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._consumer = asynchronous_consumer.Consumer(*arguments, **options)
        self._thread = LoopThread()

    def __enter__(self) -> Self:
        self._thread.run(self._consumer.start())
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            self._thread.run(self._consumer.close())
        finally:
            self._thread.close()

    def __iter__(self) -> Iterator[ConsumerRecord]:
        """Every record, for ever."""
        while True:
            # One at a time, so that leaving the loop leaves nothing behind; the records are at hand already.
            record = self.get(timeout_s=LOOK_S)
            if record is not None:
                yield record

    def subscribe(self, topics: str | Iterable[str] | re.Pattern[str], **callbacks: Any) -> None:
        """Share the partitions of these topics with the others of the group. Callbacks run in the client's thread.

        >>> consumer.subscribe(["orders", "returns"])
        """
        self._thread.run(self._consumer.subscribe(topics, **callbacks))

    def assign(self, partitions: Iterable[TopicPartition]) -> None:
        """Read exactly these partitions, without sharing them.

        >>> consumer.assign([TopicPartition("orders", 0)])
        """
        self._thread.run(self._consumer.assign(partitions))

    @property
    def assignment(self) -> Collection[TopicPartition]:
        """The partitions that are read now.

        >>> consumer.assignment
        frozenset({TopicPartition(topic='orders', partition=0)})
        """
        return self._consumer.assignment

    @property
    def membership(self) -> GroupMembership:
        """Who this consumer is in its group.

        >>> consumer.membership.group_id
        'readers'
        """
        return self._consumer.membership

    def get(self, *, timeout_s: float | None = None) -> ConsumerRecord | None:
        """The next record; None when `timeout_s` is over.

        >>> consumer.get(timeout_s=10).value
        b'tea'
        """
        return self._thread.run(self._consumer.get(timeout_s=timeout_s))

    def get_many(self, count_max: int | None = None, *, timeout_s: float | None = None) -> list[ConsumerRecord]:
        """The next records, as soon as there are some; none when `timeout_s` is over.

        >>> [record.value for record in consumer.get_many(2)]
        [b'tea', b'coffee']
        """
        return self._thread.run(self._consumer.get_many(count_max, timeout_s=timeout_s))

    def get_table(self, *, timeout_s: float | None = None) -> pa.Table:
        """All records that have come, as an Arrow table.

        >>> consumer.get_table().column("value").to_pylist()
        [b'tea', b'coffee', b'milk']
        """
        return self._thread.run(self._consumer.get_table(timeout_s=timeout_s))

    def statistics(self) -> Statistics:
        """What was read so far, what waits to be handed out, and how far behind this consumer is.

        >>> record = consumer.get()
        >>> consumer.statistics().records
        1
        """
        return self._thread.call(self._consumer.statistics)

    def processing(self, record: ConsumerRecord) -> AbstractContextManager[None]:
        """A span of OpenTelemetry around the work on a record, if that is set up.

        >>> record = consumer.get()
        >>> with consumer.processing(record):
        ...     length = len(record.value)
        """
        return self._consumer.processing(record)

    def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Have the group remember where it goes on.

        >>> record = consumer.get()
        >>> consumer.commit()
        """
        self._thread.run(self._consumer.commit(offsets))

    def committed(self, partitions: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """What the group remembers.

        >>> consumer.commit({TopicPartition("orders", 0): 2})
        >>> consumer.committed()
        {TopicPartition(topic='orders', partition=0): 2}
        """
        return self._thread.run(self._consumer.committed(partitions))

    def positions(self) -> dict[TopicPartition, int]:
        """Where each partition goes on.

        >>> record = consumer.get()
        >>> consumer.positions()
        {TopicPartition(topic='orders', partition=0): 1}
        """
        return self._thread.call(self._consumer.positions)

    def seek(self, partition: TopicPartition, offset: int) -> None:
        """The next record of the partition is the one at `offset`.

        >>> consumer.seek(TopicPartition("orders", 0), 2)
        >>> consumer.get().value
        b'milk'
        """
        self._thread.call(lambda: self._consumer.seek(partition, offset))

    def seek_to_beginning(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Read from the first record that there is.

        >>> consumer.seek_to_beginning()
        """
        self._thread.run(self._consumer.seek_to_beginning(partitions))

    def seek_to_end(self, partitions: Iterable[TopicPartition] | None = None) -> None:
        """Read only what comes from now on.

        >>> consumer.seek_to_end()
        """
        self._thread.run(self._consumer.seek_to_end(partitions))

    def pause(self, partitions: Iterable[TopicPartition]) -> None:
        """Hand out nothing of these until `resume`.

        >>> consumer.pause([TopicPartition("orders", 0)])
        """
        self._thread.call(lambda: self._consumer.pause(partitions))

    def resume(self, partitions: Iterable[TopicPartition]) -> None:
        """Go on with partitions that were paused.

        >>> consumer.resume([TopicPartition("orders", 0)])
        """
        self._thread.call(lambda: self._consumer.resume(partitions))
