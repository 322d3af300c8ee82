"""The consumer's methods for polling: single records, batches, bytes or tables.

Each call counts as a poll: it confirms the records of the previous call, and auto-commits and rebalances happen inside it. As long as
`core.record_window` is fresh, a call skips that work and only takes the next records.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable, Container
from typing import TYPE_CHECKING, Generic, overload

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.client.arguments import warn_of_negative_timeout
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.consumer.errors import ConsumerClosed
from odradek.client.consumer.record_delivery import RecordDelivery, Run
from odradek.client.record_types import Key, Value

if TYPE_CHECKING:
    import pyarrow as pa


class RecordStream(ABC, Generic[Key, Value]):
    """A part of `Consumer`."""

    _delivery: RecordDelivery
    _max_poll_records: int
    # The time of the event loop, and how long a window stays fresh.
    _clock: Callable[[], float]
    _fresh_s: float
    _closing: asyncio.Task[None] | None

    @abstractmethod
    def _check_open(self) -> None:
        """Raise Misuse unless the consumer is open."""

    @abstractmethod
    def _check_not_processing(self, action: str) -> None:
        """Raise Misuse while `process` runs."""

    @abstractmethod
    async def _await_records(self, deadline_s: float | None) -> bool:
        """Do the work of a poll until a partition has records or an error. Return False if the deadline passes first."""

    @overload
    async def get(self, *, timeout_s: None = None) -> ConsumerRecord[Key, Value]: ...

    @overload
    async def get(self, *, timeout_s: float) -> ConsumerRecord[Key, Value] | None: ...

    async def get(self, *, timeout_s: float | None = None) -> ConsumerRecord[Key, Value] | None:
        """The next record, or None after `timeout_s`.

        Raises:
            What `get_many` raises.

        >>> record = await consumer.get(timeout_s=10)
        >>> record.value
        b'tea'
        """
        window = self._delivery.window
        if not (window.index < window.end and self._clock() < window.fresh_until_s):
            if not await self._poll(1, timeout_s):
                return None
            window = self._delivery.window
        index = window.confirmed = window.index
        window.index = index + 1
        return window.records[index]

    async def __aiter__(self) -> AsyncGenerator[ConsumerRecord[Key, Value]]:
        """Every record, until the consumer is closed. Each step is a `get`, so the loop can be left at any record."""
        self._check_open()
        delivery, clock = self._delivery, self._clock
        while True:
            window = delivery.window
            if not (window.index < window.end and clock() < window.fresh_until_s):
                try:
                    await self._poll(1, None)
                except ConsumerClosed:
                    if self._closing is None:
                        # A callback raised it about another consumer.
                        raise
                    return
                window = delivery.window
            index = window.confirmed = window.index
            window.index = index + 1
            yield window.records[index]

    async def get_many(self, count_max: int | None = None, *, timeout_s: float | None = None) -> list[ConsumerRecord[Key, Value]]:
        """The next records, as soon as there are any: at most `count_max` or `max.poll.records`. Empty after `timeout_s`.

        The records of each partition are adjacent in the list, and in offset order.

        Raises:
            NoOffset: a partition has no valid position, and `auto.offset.reset` is none.
            RecordsLost: a new leader lacks records that were delivered, and `auto.offset.reset` is none; `seek` to continue.
            BrokerError: the cluster denies access, or the group rejects this member.
            CorruptRecords: a batch is damaged; `seek` past it to continue.
            UnreadableRecord: a deserializer failed; `seek` past the record to continue.
            ConsumerClosed: the consumer was closed, possibly during the call.
            BaseException: whatever a rebalance callback raised. The rebalance has completed.

        >>> [record.value for record in await consumer.get_many(2)]
        [b'tea', b'coffee']
        """
        count = self._batch_size(count_max)
        window = self._delivery.window
        if not (window.index + count <= window.end and self._clock() < window.fresh_until_s):
            if not await self._poll(count, timeout_s):
                return []
            window = self._delivery.window
        index = window.confirmed = window.index
        window.index = min(index + count, window.end)
        window.sync()
        return window.records[index : window.index]

    async def get_values(self, *, timeout_s: float | None = None) -> list[bytes | None]:
        """The values of all buffered records, as soon as there are any. Empty after `timeout_s`.

        This is the fastest way to get bytes, because it creates no record objects. Deserializers are not applied.

        Raises:
            What `get_many` raises.

        >>> await consumer.get_values()
        [b'tea', b'coffee', b'milk']
        """
        found: list[bytes | None] = []

        def take(part: FetchedPart) -> int:
            values = part.take_values()
            found.extend(values)
            return len(values)

        await self._take_parts(take, timeout_s)
        return found

    async def get_lines(self, *, timeout_s: float | None = None) -> tuple[int, list[bytes]]:
        """Like `get_values`, but return the count and chunks of lines for a file or a pipe. A tombstone is an empty line.

        Raises:
            What `get_many` raises.

        >>> await consumer.get_lines()
        (3, [b'tea\\ncoffee\\nmilk\\n'])
        """
        pieces: list[bytes] = []
        count = await self._take_parts(lambda part: part.take_lines(pieces), timeout_s)
        return count, pieces

    async def get_table(self, *, timeout_s: float | None = None) -> pa.Table:
        """All buffered records as an Arrow table, as soon as there are any. Empty after `timeout_s`.

        The columns are topic, partition, offset, timestamp, key, value and headers. This is the fastest way into pandas, polars and
        DuckDB, because it creates no record objects. It needs pyarrow (the extra `tables`). Deserializers are not applied.

        Raises:
            What `get_many` raises.

        >>> table = await consumer.get_table()
        >>> table.column("value").to_pylist()
        [b'tea', b'coffee', b'milk']
        """
        try:
            from odradek.client.consumer.arrow_batches import joined
        except ImportError as error:
            raise Misuse(f"get_table needs pyarrow: {install_command('tables')}") from error

        deadline_s = self._begin_poll(timeout_s)
        tables: list[pa.Table] = []
        while not any(map(len, tables)) and await self._await_records(deadline_s):
            tables += self._delivery.tables()
        return joined(tables)

    async def _get_runs(self, count_max: int, block_topics: Container[str], *, timeout_s: float) -> list[Run]:
        """For Streams: like `get_many`, with the result of `RecordDelivery.runs`."""
        deadline_s = self._begin_poll(timeout_s)
        runs: list[Run] = []
        while not runs and await self._await_records(deadline_s):
            runs = self._delivery.runs(count_max, block_topics)
        return runs

    def _batch_size(self, count_max: int | None) -> int:
        if isinstance(count_max, float):
            raise Misuse(f"count_max is a number of records, not {count_max}; pass a timeout as timeout_s=")
        if count_max is not None and count_max < 0:
            raise Misuse(f"count_max must not be negative, but is {count_max}")
        return count_max or self._max_poll_records

    async def _poll(self, count: int, timeout_s: float | None) -> bool:
        """Fill the window with up to `count` records; return False after `timeout_s`. No position moves until the caller takes them."""
        deadline_s = self._begin_poll(timeout_s)
        while await self._await_records(deadline_s):
            # The buffer may hold only markers and aborted records.
            if await self._delivery.fill(count):
                self._delivery.window.fresh_until_s = self._clock() + self._fresh_s
                return True
        return False

    async def _take_parts(self, take: Callable[[FetchedPart], int], timeout_s: float | None) -> int:
        """Pass all buffered parts to `take`, as soon as they have records, and return how many it took."""
        deadline_s = self._begin_poll(timeout_s)
        count = 0
        while not count and await self._await_records(deadline_s):
            count = self._delivery.parts(take)
        return count

    def _begin_poll(self, timeout_s: float | None) -> float | None:
        """Confirm the previous records, and return the deadline in the time of the running loop."""
        if timeout_s == -1:
            warn_of_negative_timeout()
        self._check_open()
        self._check_not_processing("polling for records")
        self._delivery.confirm()
        return None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
