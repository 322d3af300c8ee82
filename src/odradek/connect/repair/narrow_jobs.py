"""The repairs that have a `Scope`."""

from __future__ import annotations

from typing import Final, final

from odradek.changes.channels import FILL_MARK
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.connectors.cdc.incremental import Window
from odradek.connect.connectors.cdc.signals import Progress
from odradek.connect.data.errors import DataError
from odradek.connect.repair.job import Parts, TableJob
from odradek.connect.repair.range_filter import UNCOMPARABLE, RangeFilter, ScopeUnusable
from odradek.connect.repair.scope import Scope
from odradek.connect.repair.state import Phase
from odradek.connect.repair.topics import TIMEOUT_S, Offsets

# With LogAppendTime, the records have the time of the brokers' clocks.
_CLOCK_SKEW_MS: Final = 60_000


class FillJob(TableJob):
    """Publishes each row again. It arrives between two transactions with its current values, so the other columns stay exact."""

    _row_mark = FILL_MARK

    async def repair(self) -> None:
        await self._prepare()
        self._check_topic()
        if self._watch.states[self._name].phase != Phase.SNAPSHOTTING:
            await self._start_snapshot()
        await self._snapshot()

    async def _send_chunk(self, window: Window, progress: Progress) -> None:
        # The chunk is read again otherwise.
        if await self._may_send():
            await super()._send_chunk(window, progress)


@final
class RangeJob(TableJob):
    """An ordinary repair that ignores the other rows, both in the table and in the topic. It raises ScopeUnusable before any delete."""

    def __init__(self, parts: Parts, name: str, scope: Scope) -> None:
        super().__init__(parts, name)
        self._scope = scope
        request = self._start.current
        assert request is not None, "a job has one table"
        self._whole_table = self._start
        self._start = Progress([request._replace(condition=scope.condition)])

    async def _prepare(self) -> None:
        await super()._prepare()
        self._filter = RangeFilter(self._scope.ranges, await self._turns.query(self._current_builder))
        self._is_by_key = {rows.column for rows in self._scope.ranges} <= set(self._shape.key)

    def _scan_start(self) -> Progress:
        return self._whole_table if self._scope.has_deletes else self._start

    async def _snapshot(self) -> None:
        if self._scope.ranges:
            await super()._snapshot()
            return
        async with self._turns.caught_up(has_queried=False):
            await self._watch.finish_repair(self._name)

    async def _scan_starts(self) -> Offsets:
        if not self._scope.since_ms:
            return await super()._scan_starts()
        admin = await self._topics.admin()
        found = (await admin.offsets_at(self._info.partitions, self._scope.since_ms - _CLOCK_SKEW_MS, timeout_s=TIMEOUT_S)).all()
        return {partition: mark if found[partition] < 0 else min(mark, found[partition]) for partition, mark in self._marks.items()}

    def _covers(self, record: ConsumerRecord) -> bool:
        if self._scope.has_deletes:
            return True
        try:
            values = self._events.key_values(record.key, record.headers) if self._is_by_key else self._events.row(record)
        except DataError as error:
            raise ScopeUnusable(UNCOMPARABLE) from error
        if self._is_by_key and not self._filter.fields <= values.keys():
            raise ScopeUnusable(UNCOMPARABLE)
        return bool(values) and self._filter.includes(values)
