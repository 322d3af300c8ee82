"""The ways in which a consumer gives out records: one by one, many, as bytes, or as a table."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable
from typing import TYPE_CHECKING

from odradek.base.errors import Misuse
from odradek.client.consumer.core.fetched_part import ConsumerRecord, FetchedPart
from odradek.client.consumer.record_delivery import HandingOut
from odradek.config.client import consumer_settings as setting
from odradek.config.settings import Settings

if TYPE_CHECKING:
    import pyarrow as pa


class RecordStream(ABC):
    """What `Consumer` is to those who want records."""

    _settings: Settings
    _out: HandingOut

    @abstractmethod
    async def _await_records(self, deadline: float | None) -> bool:
        """Whether there are records, or an error, before `deadline`."""

    async def get_many(self, count_max: int | None = None, *, timeout_s: float | None = None) -> list[ConsumerRecord]:
        """The next records, as soon as there are some: at most `max.poll.records`, and none when `timeout_s` is over.

        Raises:
            NoOffset: nobody has said where to begin.
            RecordsLost: a new leader lacks records that were handed out, and `auto.offset.reset` is none; `seek` goes on.
            Refused: the cluster does not let this consumer read, or the group does not want it.
            CorruptRecords: a batch is damaged; `seek` behind it goes on.
            UnreadableRecord: a deserializer has failed; likewise.

        >>> [record.value for record in await consumer.get_many(2)]
        [b'tea', b'coffee']
        """
        deadline = _deadline(timeout_s)
        while await self._await_records(deadline):
            records = await self._out.records(count_max or self._settings[setting.MAX_POLL_RECORDS])
            # What came may have been markers, or records of aborted transactions.
            if records:
                return records
        return []

    async def get_values(self, *, timeout_s: float | None = None) -> list[bytes | None]:
        """The values of all records that have come, as soon as there are some; none when `timeout_s` is over.

        No object is made for a record, so this is the fastest way to bytes. Deserializers are not asked.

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
        """The same values, each with a line end behind it, in pieces for a file or a pipe; and how many. A tombstone is an empty line.

        Raises:
            What `get_many` raises.

        >>> await consumer.get_lines()
        (3, [b'tea\\ncoffee\\nmilk\\n'])
        """
        pieces: list[bytes] = []
        count = await self._take_parts(lambda part: part.take_lines(pieces), timeout_s)
        return count, pieces

    async def _take_parts(self, take: Callable[[FetchedPart], int], timeout_s: float | None) -> int:
        """Give `take` all that has come, as soon as there are records; how many it has taken."""
        deadline = _deadline(timeout_s)
        count = 0
        while not count and await self._await_records(deadline):
            count = self._out.parts(take)
        return count

    async def get_table(self, *, timeout_s: float | None = None) -> pa.Table:
        """All records that have come, as an Arrow table, as soon as there are some.

        The columns are topic, partition, offset, timestamp, key, value and headers. No object is made for a record, so this is the fastest
        way to pandas, polars and DuckDB. It needs pyarrow (`odradek[tables]`). Deserializers are not asked.

        Raises:
            What `get_many` raises.

        >>> table = await consumer.get_table()
        >>> table.column("value").to_pylist()
        [b'tea', b'coffee', b'milk']
        """
        try:
            from odradek.client.consumer.arrow_batches import joined
        except ImportError as error:
            raise Misuse("get_table needs pyarrow: pip install 'odradek[tables]'") from error

        deadline = _deadline(timeout_s)
        tables: list[pa.Table] = []
        while not any(map(len, tables)) and await self._await_records(deadline):
            tables += self._out.tables()
        return joined(tables)

    async def get(self, *, timeout_s: float | None = None) -> ConsumerRecord | None:
        """The next record; None when `timeout_s` is over.

        >>> record = await consumer.get(timeout_s=10)
        >>> record.value
        b'tea'
        """
        records = await self.get_many(1, timeout_s=timeout_s)
        return records[0] if records else None

    async def __aiter__(self) -> AsyncGenerator[ConsumerRecord, None]:
        """Every record, for ever. What was not taken of a batch of records comes again in the next loop."""
        while True:
            records = await self.get_many()
            for index, record in enumerate(records):
                try:
                    yield record
                except GeneratorExit:
                    self._out.put_back(records[index + 1 :])
                    raise


def _deadline(timeout_s: float | None) -> float | None:
    """In the time of the running loop."""
    return None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
