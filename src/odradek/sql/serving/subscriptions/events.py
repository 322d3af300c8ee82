"""Writes a subscription as server-sent events. docs/reference/subscriptions.md has the format.

A batch is one event with many `data` lines. So the server can stream it, and `EventSource` delivers either all of it or nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Final, final

from odradek.sql.json_values import encode
from odradek.sql.language.types.schema import Column
from odradek.sql.serving.subscriptions.change_log import Change, Page
from odradek.sql.serving.subscriptions.position import Position

MEDIA_TYPE: Final = "text/event-stream"
# Proxies commonly close a connection after 30 or 60 seconds of silence.
KEEP_ALIVE_S: Final = 10.0
_RETRY_MS: Final = 1_000


@final
class EventWriter:
    """`write` returns once the connection can take more. Each write has whole lines, so that a comment can follow any of them."""

    def __init__(self, write: Callable[[bytes], Awaitable[None]]) -> None:
        self._write_to_client = write
        self._has_open_event = False
        self._lock = asyncio.Lock()

    async def _write(self, data: bytes) -> None:
        async with self._lock:
            await self._write_to_client(data)

    async def _start_event(self, data: bytes) -> None:
        # The last `event` line names an event, so this makes clients ignore an unfinished batch.
        discard = b"event: discard\n\n" if self._has_open_event else b""
        self._has_open_event = not data.endswith(b"\n\n")
        await self._write(discard + data)

    async def start(self) -> None:
        await self._write(b"retry: %d\n\n" % _RETRY_MS)

    async def keep_alive(self) -> None:
        """Write comments until the task is cancelled."""
        while True:
            await asyncio.sleep(KEEP_ALIVE_S)
            await self._write(b": keep-alive\n")

    async def columns(self, columns: Sequence[Column], key: Sequence[str]) -> None:
        described = [{"name": column.name, "type": str(column.type)} for column in columns]
        await self._start_event(b"event: columns\ndata: %s\n\n" % encode({"columns": described, "key": key}))

    async def failure(self, error: object) -> None:
        await self._start_event(b"event: failure\ndata: %s\n\n" % encode(error))

    async def batch(
        self, pages: AsyncIterator[Page], position: Position, warnings: Sequence[str], *, is_snapshot: bool, skips_empty: bool
    ) -> bool:
        """Return whether the batch was written. If `pages` raises an exception, the next event discards this one."""
        head = b'event: %s\ndata: {"warnings":%s,"changes":[\n' % (b"snapshot" if is_snapshot else b"changes", encode(warnings))
        tail = b"data: ]}\nid: %s\n\n" % str(position).encode()
        has_started = False
        async for changes, is_last in pages:
            if not changes and (not is_last or (skips_empty and not has_started)):
                continue
            data = b"data: %s%s\n" % (b"," if has_started else b"", b",".join(map(_change_json, changes))) if changes else b""
            if is_last:
                data += tail
            if has_started:
                self._has_open_event = not is_last
                await self._write(data)
            else:
                await self._start_event(head + data)
            has_started = True
        return has_started


def _change_json(change: Change) -> bytes:
    key, old, new = change
    operation = b"update"
    if old is None:
        operation = b"insert"
    elif new is None:
        operation = b"delete"
    return b'{"op":"%s","id":"%s","old":%s,"new":%s}' % (operation, key.hex().encode(), old or b"null", new or b"null")
