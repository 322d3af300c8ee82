"""Lets a job alternate with the polls of its task, with which it shares the database connections and the producer."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Protocol, TypeVar, final

from odradek.connect.cdc.common.capture import Capture, LogPosition
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.tasks.source_writing import Row

T = TypeVar("T")


class Output(Protocol):
    """The task's producer. A ConnectError from it must fail the task."""

    async def send(self, records: Sequence[ConnectRecord]) -> None: ...

    async def send_serialized(self, topic: str, rows: Sequence[Row], partition: Fields, offset: Fields) -> None: ...

    async def advance(self, partition: Fields, offset: Fields) -> None:
        """Set an offset, which is stored after the earlier records of its source partition."""

    async def flush(self) -> None:
        """Return when all records and offsets are stored."""

    async def deliver(self) -> None:
        """Return when `read_committed` consumers can read all records. Their offsets may not be stored yet."""

    async def use_partitions(self, topic: str, count: int) -> None:
        """Return when keys are spread over this many partitions. Raises RetriableError."""


@final
class Turns:
    """The task has the turn, except while it is in `offer`."""

    def __init__(self, capture: Capture) -> None:
        self._capture = capture
        self._wanted, self._offered, self._returned = asyncio.Event(), asyncio.Event(), asyncio.Event()
        # The connection and the position that `caught_up` has last waited for.
        self._goal: tuple[int, LogPosition] | None = None

    async def offer(self, wait_s: float) -> None:
        """Let the job take one turn, if it wants one within that time."""
        if wait_s and not self._wanted.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await self._wanted.wait()
        if self._wanted.is_set():
            self._returned.clear()
            self._offered.set()
            await self._returned.wait()

    @asynccontextmanager
    async def take(self) -> AsyncIterator[None]:
        self._wanted.set()
        try:
            await self._offered.wait()
            yield
        finally:
            self._wanted.clear()
            self._offered.clear()
            self._returned.set()

    async def query(self, call: Callable[[], T]) -> T:
        """Use the database in a turn, and wait for it if it is unavailable. Raises UnreadableTable."""
        while True:
            async with self.take():
                # The polls back off and report the outage.
                with suppress(RetriableError):
                    return await self._capture.query(call)

    @asynccontextmanager
    async def caught_up(self, *, has_queried: bool = True) -> AsyncIterator[None]:
        """A turn between two transactions, after every change that an earlier query has seen was sent.

        A caller that has read no rows since its last such turn does not have to wait for the stream's lag again.
        """
        capture = self._capture
        try:
            while True:
                if has_queried or self._goal is None or self._goal[0] != capture.connection_count:
                    self._goal = await self.query(lambda: (capture.connection_count, capture.log_end()))
                connection, position = self._goal
                capture.control.awaited = position
                # Another connection may have reached another server, with other positions.
                while connection == capture.connection_count:
                    async with self.take():
                        if connection == capture.connection_count and capture.has_passed(position):
                            yield
                            return
        finally:
            capture.control.awaited = None
