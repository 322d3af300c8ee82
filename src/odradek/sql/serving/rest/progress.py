"""Sends the progress of an ad hoc query to Odradek's own clients while there are no rows to send."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import final

from odradek.sql.json_values import encode
from odradek.sql.serving.rest.exchange import KSQL_JSON, Disconnected, Exchange


@final
class Progress:
    """Lines are written only within `waiting`, and one at a time, so they never interleave with the rest of the response."""

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange
        self._is_waiting = False
        self._writing: asyncio.Task[None] | None = None

    def report(self, text: str) -> None:
        if self._is_waiting and (self._writing is None or self._writing.done()):
            self._writing = asyncio.create_task(self._write(text))

    @asynccontextmanager
    async def waiting(self, *, is_enabled: bool) -> AsyncIterator[None]:
        self._is_waiting = is_enabled
        try:
            yield
        finally:
            self._is_waiting = False
            if self._writing is not None:
                await self._writing

    async def _write(self, text: str) -> None:
        with suppress(Disconnected):
            if is_first := not self._exchange.has_started:
                await self._exchange.start(KSQL_JSON)
            await self._exchange.write(b"[" * is_first + encode({"progress": text}) + b",\n")
