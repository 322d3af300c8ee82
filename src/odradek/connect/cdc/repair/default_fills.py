"""Publishes the rows that lack a new column's constant default, for the consumers that do not read the catalog.

Readers of the catalog already apply the default, so this *default fill* runs in the background. Every column stays readable,
any other job interrupts it, and it pauses after each chunk so that views keep up with its events.
"""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import closing
from typing import Final, final

from odradek.connect.cdc.common.incremental import UnreadableTable, Window
from odradek.connect.cdc.common.signals import Progress
from odradek.connect.cdc.repair.job import Parts, TableJob
from odradek.connect.cdc.repair.keyless_job import BATCH_ROWS, KeylessJob
from odradek.connect.cdc.repair.range_filter import ScopeUnusable
from odradek.connect.cdc.repair.row_keys import RowCounts, digest_of
from odradek.connect.cdc.repair.scope import DEFAULTS, Scope
from odradek.connect.cdc.repair.state import Phase, TableState

log = logging.getLogger("odradek.connect")

# The pause after a chunk, as a multiple of the time for sending it.
PAUSE_FACTOR: Final = 3
PAUSE_S_MAX: Final = 10.0
READ_ATTEMPTS_MAX: Final = 10
_READ_RETRY_S: Final = 1.0
_REASON: Final = "the default of a new column is being published"


@final
class DefaultFills:
    """Decides which tables get a default fill."""

    def __init__(self, parts: Parts) -> None:
        self._watch = parts.watch
        self._is_enabled = parts.capture.settings.table_catalog_defaults_publish
        self._revision = -1
        # By table, the columns that the log has reported.
        self._logged: dict[str, frozenset[str]] = {}

    async def schedule(self) -> None:
        """It needs the turn."""
        if self._watch.revision == self._revision:
            return
        self._revision = self._watch.revision
        for name, state in self._watch.states.items():
            if not state.added.unpublished or name not in self._watch.shapes:
                continue
            if not self._is_enabled:
                await self._leave_unpublished(name, state)
            elif state.phase == Phase.OK:
                await self._start(name, state)

    async def _start(self, name: str, state: TableState) -> None:
        await self._watch.update(
            name,
            phase=Phase.SNAPSHOTTING.value,
            reason=_REASON,
            rows=0,
            deletes=0,
            position=state.added.fill_position,
            scope=DEFAULTS.text,
            added_columns=state.added.before_repair(is_fill=True).text,
        )

    async def _leave_unpublished(self, name: str, state: TableState) -> None:
        if state.scope == DEFAULTS.text:
            # An earlier configuration has started this fill.
            added = state.added.interrupted_at(state.position)
            await self._watch.update(name, phase=Phase.OK.value, problem="", position="", scope="", added_columns=added.text)
        columns = state.added.unpublished
        if columns != self._logged.get(name):
            self._logged[name] = columns
            fields = {"table": name, "columns": ", ".join(sorted(columns))}
            log.warning("a new column's default is only in the catalog, so the topic's consumers do not get it", extra=fields)


@final
class DefaultFillJob(TableJob):
    _pause_s = 0.0

    async def _read(self, progress: Progress, *, is_held: bool) -> tuple[Window, Progress]:
        await asyncio.sleep(self._pause_s)
        return await super()._read(progress, is_held=is_held)

    async def _send_chunk(self, window: Window, progress: Progress) -> None:
        started_s = time.monotonic()
        await super()._send_chunk(window, progress)
        self._pause_s = _pause_s(time.monotonic() - started_s)


@final
class KeylessDefaultFillJob(KeylessJob):
    """A row key determines its row, so a snapshot's row is current while the stream's counts have its key. No change is withheld.

    Its position is a digest. After a migration it returns early, and the next job continues with the new definition.
    """

    async def repair(self) -> None:
        await self._check_access()
        async with self._turns.caught_up():
            await self._set_marks()
            definition = self._definition()
        self._check_topic()
        with closing(RowCounts()) as self._counts:
            await self._read_snapshot()
            for keys in self._counts.keys(BATCH_ROWS, first_digest=self._watch.states[self._name].position):
                async with self._turns.caught_up():
                    started_s = time.monotonic()
                    if not await self._may_send() or self._definition() != definition:
                        return
                    await self._send_current_rows(keys)
                await asyncio.sleep(_pause_s(time.monotonic() - started_s))
        async with self._turns.caught_up(has_queried=False):
            await self._watch.finish_repair(self._name)

    def _definition(self) -> tuple[str, str]:
        state = self._watch.states[self._name]
        return state.definition, state.added_columns

    async def _read_snapshot(self) -> None:
        """The read yields to the application's DDL, and a migration often has several statements."""
        for _ in range(READ_ATTEMPTS_MAX):
            try:
                table = await self._open_ranges(Scope())
                if not table.builder.has_row_keys:
                    raise ScopeUnusable("it has gained a primary key")
                self._builder = table.builder
                await self._read_table(table, self._counts, self._source)
                return
            except UnreadableTable:
                self._counts.drop_snapshot()
            finally:
                await asyncio.to_thread(self._close_table)
            await asyncio.sleep(_READ_RETRY_S)
        # A full repair reports the cause.
        raise ScopeUnusable(_REASON)

    async def _send_current_rows(self, keys: list[str]) -> None:
        current = self._row_keys.settled(self._topic)
        # A substituted value has the digest of its substitute, so its key does not determine its row.
        if current is None or self._odd_values.columns(self._name):
            raise ScopeUnusable(_REASON)
        await self._send_rows([key for key in keys if current.has(key)])
        if keys:
            await self._watch.update(self._name, position=digest_of(keys[-1]))
        if self._is_progress_due():
            await self._store()


def _pause_s(sending_s: float) -> float:
    return min(sending_s * PAUSE_FACTOR, PAUSE_S_MAX)
