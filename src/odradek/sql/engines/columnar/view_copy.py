"""The copy of a materialized view whose partitions are all on this server. Its columns are the keys, the values and ROWTIME."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, final

import pyarrow as pa

from odradek.sql.engines.columnar.column_copy import ColumnCopy, UnstorableValue
from odradek.sql.engines.columnar.space import CopySpace, NoSpace
from odradek.sql.language.types.schema import Schema
from odradek.sql.language.types.sql_types import BIGINT, Row
from odradek.streams.errors import StoreError
from odradek.streams.query.scans import StoreCodec
from odradek.streams.query.store_follower import Changes, StoreFollower, StorePartition

IDLE_S_MAX: Final = 3_600.0
# A view that could not be copied is read from its stores for this long.
_RETRY_S: Final = 300.0
_TIMESTAMP_BYTES: Final = 8


def stored_row(codec: StoreCodec, key: bytes, stored: bytes) -> Row:
    timestamp = int.from_bytes(stored[:_TIMESTAMP_BYTES], signed=True)
    return (*codec.decode_key(key), *codec.decode_value(stored[_TIMESTAMP_BYTES:]), timestamp)


@final
class ViewCopy:
    """`find_partitions` returns the view's current partitions, or none unless all of them are running here.

    They may be read only after `until_readable`.
    """

    def __init__(
        self,
        schema: Schema,
        codec: StoreCodec,
        find_partitions: Callable[[], Sequence[StorePartition]],
        until_readable: Callable[[], Awaitable[None]],
        space: CopySpace,
    ) -> None:
        self.codec = codec
        self._find_partitions = find_partitions
        self._until_readable = until_readable
        self._partitions = find_partitions()
        self._follower = StoreFollower(self._partitions)
        types = [*(column.type for column in (*schema.keys, *schema.values)), BIGINT]
        self._columns: ColumnCopy | None = ColumnCopy(types, space, is_verbatim=True)
        self._now_s = asyncio.get_running_loop().time
        self._retry_s = 0.0
        self._lock = asyncio.Lock()
        self._tasks: set[asyncio.Task[object]] = set()

    def is_valid(self) -> bool:
        if self._find_partitions() != self._partitions:
            return False
        if self._columns is None:
            return self._now_s() < self._retry_s
        return not self._follower.has_overflowed

    async def read(self) -> list[pa.RecordBatch] | None:
        """Return the rows at one time during this call, or None if the caller has to read the stores."""
        # A query that times out must leave its progress to the next one.
        task = asyncio.create_task(self._read(), name="sql copy of a view")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return await asyncio.shield(task)

    async def _read(self) -> list[pa.RecordBatch] | None:
        async with self._lock:
            if self._columns is None:
                return None
            batches = None
            try:
                batches = await self._catch_up(self._columns)
            except NoSpace, UnstorableValue, StoreError:
                self._retry_s = self._now_s() + _RETRY_S
            finally:
                # The copy may lack changes that the follower has handed over.
                if batches is None:
                    self._columns = None
            return batches

    async def _catch_up(self, columns: ColumnCopy) -> list[pa.RecordBatch] | None:
        steps, has_changed = self._follower.steps(), False
        while True:
            await self._until_readable()
            if not self.is_valid():
                return None
            changes = next(steps, None)
            if changes is None:
                return await asyncio.to_thread(columns.batches) if has_changed else columns.batches()
            if changes:
                has_changed = True
                await asyncio.to_thread(self._apply, changes, columns)

    def _apply(self, changes: Changes, columns: ColumnCopy) -> None:
        columns.write({key: None if stored is None else stored_row(self.codec, key, stored) for key, stored in changes.items()})
