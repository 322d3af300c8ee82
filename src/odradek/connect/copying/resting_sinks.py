"""Watches Kafka for the idle sinks of one worker, so that they need not poll.

A sink that polls costs about 0.3% of a core, even if nothing ever changes. So a sink whose copies are complete *rests*: it passes its end
offsets to the worker, and sleeps until the next inspection of its target. One loop lists the offsets of all resting sinks, and stores their
statuses with each later complete time. It makes no other decision: after any change or error, a sink wakes and runs its own rounds.

    rested = await resting_sinks.rest("reports", rest, is_wanted)
    rested.must_wake  # True if the view got a record, and False if `rest.duration_s` has passed
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, TypeAlias, final

from msgspec.structs import replace

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.client import Admin
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.connect.copying.input_watch import InputWatch
from odradek.connect.copying.stored_entries import summary_entry
from odradek.connect.core.source_offsets import Fields
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.rest import Rest, Rested

log = logging.getLogger("odradek.connect")

CHECK_INTERVAL_S: Final = 0.3
# A check that takes longer wakes its sinks, so that a topic without a leader does not delay the sinks of other topics.
CHECK_S_MAX: Final = 3.0
# The connections stay open for this long without a resting sink.
_UNUSED_S_MAX: Final = 30.0

# Stores one entry for each connector. Raises StoreFailed.
StoreEntries: TypeAlias = Callable[[Mapping[str, tuple[Fields, Fields]]], Awaitable[None]]
_ClientKey: TypeAlias = frozenset[tuple[str, str]]


@final
@dataclass(slots=True, eq=False)
class _Sink:
    connector: str
    rest: Rest
    is_wanted: Callable[[], bool]
    until_s: float
    ended: asyncio.Future[bool]
    listed_ms: int | None = None
    complete_ms: int | None = None

    def end(self, *, must_wake: bool) -> None:
        if not self.ended.done():
            self.ended.set_result(must_wake)


@final
class RestingSinks:
    """Sinks with the same client settings share a loop. All methods belong to the worker's event loop."""

    def __init__(self, store: StoreEntries) -> None:
        self._store = store
        self._sinks: dict[_ClientKey, set[_Sink]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        # By connector, the write of its status that is in progress.
        self._writes: dict[str, asyncio.Task[None]] = {}

    async def rest(self, connector: str, rest: Rest, is_wanted: Callable[[], bool]) -> Rested:
        """Return once the input has changed, `is_wanted` returns False, or the rest's duration has passed."""
        loop = asyncio.get_running_loop()
        key = frozenset(rest.client_settings.items())
        if key not in self._sinks:
            self._sinks[key] = set()
            self._start(self._watch(key), "resting sinks")
        sinks, sink = self._sinks[key], _Sink(connector, rest, is_wanted, loop.time() + rest.duration_s, loop.create_future())
        sinks.add(sink)
        try:
            must_wake = await sink.ended
        finally:
            sinks.discard(sink)
        return Rested(must_wake, sink.listed_ms, sink.complete_ms)

    async def wait_for_status(self, connector: str) -> None:
        """A sink's own status must be written after the one that was stored for it while it rested."""
        if (write := self._writes.get(connector)) is not None:
            await asyncio.wait([write])

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _start(self, work: Coroutine[object, None, None], name: str) -> asyncio.Task[None]:
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _watch(self, key: _ClientKey) -> None:
        try:
            async with Admin(settings=dict(key)) as admin:
                await self._check_until_unused(InputWatch(admin), self._sinks[key])
        except Exception as error:  # each sink meets the error in its own round, and reports it
            log.debug("cannot watch the topics of resting sinks", extra={"reason": str(error) or type(error).__name__})
            # A sink whose own round succeeds rests again immediately.
            await asyncio.sleep(CHECK_INTERVAL_S)
        finally:
            for sink in self._sinks.pop(key):
                sink.end(must_wake=True)

    async def _check_until_unused(self, watch: InputWatch, sinks: set[_Sink]) -> None:
        """Sinks join and leave the set meanwhile."""
        now_s = asyncio.get_running_loop().time
        used_s = now_s()
        while sinks or now_s() - used_s < _UNUSED_S_MAX:
            if sinks:
                used_s = now_s()
                async with asyncio.timeout(CHECK_S_MAX):
                    await self._check(watch, list(sinks), used_s)
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _check(self, watch: InputWatch, sinks: Sequence[_Sink], now_s: float) -> None:
        now_ms = wall_clock_ms()
        times = await watch.check([sink.rest.input for sink in sinks], now_s, now_ms)
        advanced = []
        for sink, complete_ms in zip(sinks, times, strict=True):
            if complete_ms is None or sink.ended.done() or not sink.is_wanted():
                sink.end(must_wake=True)
                continue
            sink.listed_ms = now_ms
            stored_ms = CLOCK_STEPS.translate_back(sink.complete_ms or sink.rest.status.complete_ms or 0)
            if complete_ms > stored_ms and sink.connector not in self._writes:
                sink.complete_ms = complete_ms
                advanced.append(sink)
            # The last check before the time is up ends the rest, so that the inspections keep their interval.
            if now_s + CHECK_INTERVAL_S > sink.until_s:
                sink.end(must_wake=False)
        if advanced:
            write = self._start(self._store_statuses(advanced), "statuses of resting sinks")
            self._writes |= {sink.connector: write for sink in advanced}

    async def _store_statuses(self, sinks: Sequence[_Sink]) -> None:
        entries = {
            sink.connector: summary_entry(sink.rest.copy_id, replace(sink.rest.status, complete_ms=sink.complete_ms)) for sink in sinks
        }
        try:
            # The stored staleness then grows until the next write succeeds.
            with suppress(StoreFailed):
                await self._store(entries)
        finally:
            for connector in entries:
                del self._writes[connector]
