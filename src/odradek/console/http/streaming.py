"""Streamed responses: server-sent events and downloads.

A stream produces its next chunk only after the browser has accepted the last, so a slow tab uses no memory. It ends when the browser
disconnects, the user signs out or the console stops.

A browser opens only six HTTP/1.1 connections to a host, for all its tabs. So the console's script does not keep one for its events: the
response ends early, and the script collects the later events from a mailbox with short requests.
"""

from __future__ import annotations

import asyncio
import json
import logging
import secrets
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping
from contextlib import aclosing
from typing import Final, final

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from odradek.base.errors import OdradekError

# The name of an event, and its data as JSON types.
Event = tuple[str, object]

log = logging.getLogger("odradek.console")

# A request has this header if its sender polls. The response then names its mailbox in the second one.
POLLS_HEADER: Final = "x-polls"
MAILBOX_HEADER: Final = "x-mailbox"
# Most searches and queries end within this time, and need no poll.
FIRST_RESPONSE_S: Final = 0.3
FIRST_POLL_S_MAX: Final = 30
# A browser runs the timers of a background tab once a minute.
POLL_GAP_S_MAX: Final = 150
# The stream pauses while its mailbox has this much.
MAILBOX_BYTES_MAX: Final = 1 << 20


class Stream(Response):
    """With `reject`, the response starts with its first bytes, so that an earlier error still gets its own response."""

    def __init__(
        self,
        chunks: AsyncGenerator[bytes],
        closed: asyncio.Event,
        media_type: str,
        headers: Mapping[str, str],
        reject: Callable[[OdradekError], Response] | None = None,
    ) -> None:
        self.status_code = 200
        self.media_type = media_type
        self.init_headers(headers)
        self._chunks = chunks
        self._closed = closed
        self._reject = reject
        self._has_started = False

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self._reject is None:
            await self._start(send)
        sending = asyncio.create_task(self._send_all(send))
        try:
            await _until_first(asyncio.wait([sending]), _disconnected(receive), self._closed.wait())
        finally:
            sending.cancel()
            await asyncio.wait([sending])
        error = None if sending.cancelled() else sending.result()
        if error is not None and self._reject is not None and not self._has_started:
            await self._reject(error)(scope, receive, send)
            return
        await self._start(send)
        if error is not None:
            # The message can quote a record.
            log.warning("a download failed", extra={"error": type(error).__name__})
        # An interrupted download is left incomplete, so that the browser reports it as failed.
        elif not sending.cancelled() or "content-disposition" not in self.headers:
            await send({"type": "http.response.body", "body": b""})

    async def _start(self, send: Send) -> None:
        if not self._has_started:
            self._has_started = True
            await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})

    async def _send_all(self, send: Send) -> OdradekError | None:
        """Return the error that has ended the stream, if any."""
        try:
            async with aclosing(self._chunks) as chunks:
                async for chunk in chunks:
                    if chunk:
                        await self._start(send)
                        await send({"type": "http.response.body", "body": chunk, "more_body": True})
        except OdradekError as error:
            return error
        return None


@final
class Mailbox:
    """The events that a browser has not collected yet."""

    def __init__(self) -> None:
        self._data = bytearray()
        self._is_complete = False
        self._is_closed = False
        self._polled = asyncio.Event()
        self._emptied = asyncio.Event()

    async def fill(self, chunks: AsyncGenerator[bytes]) -> None:
        try:
            async with aclosing(chunks):
                async for chunk in chunks:
                    self._data += chunk
                    if len(self._data) >= MAILBOX_BYTES_MAX:
                        self._emptied.clear()
                        await self._emptied.wait()
                    await asyncio.sleep(0)
        finally:
            self._is_complete = True

    def take(self) -> bytes:
        """Remove and return the waiting events."""
        data, self._data = bytes(self._data), bytearray()
        self._is_closed |= self._is_complete
        self._emptied.set()
        self._polled.set()
        return data

    def close(self) -> None:
        self._is_closed = True
        self._polled.set()

    async def wait_until_unused(self) -> None:
        """Return once the browser has taken the last event, has closed the mailbox, or no longer polls."""
        timeout_s = FIRST_POLL_S_MAX
        while not self._is_closed:
            self._polled.clear()
            try:
                await asyncio.wait_for(self._polled.wait(), timeout_s)
            except TimeoutError:
                return
            timeout_s = POLL_GAP_S_MAX


@final
class EventStream(Stream):
    """With a mailbox, the call outlasts its response, so the stream still counts against the user's limit."""

    def __init__(self, chunks: AsyncGenerator[bytes], closed: asyncio.Event, mailboxes: dict[str, Mailbox]) -> None:
        super().__init__(chunks, closed, "text/event-stream", {"x-accel-buffering": "no"})
        self._mailboxes = mailboxes

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if POLLS_HEADER not in Headers(scope=scope):
            await super().__call__(scope, receive, send)
            return
        mailbox_id = self.headers[MAILBOX_HEADER] = secrets.token_urlsafe(16)
        mailbox = self._mailboxes[mailbox_id] = Mailbox()
        filling = asyncio.create_task(mailbox.fill(self._chunks))
        try:
            await self._start(send)
            await asyncio.wait([filling], timeout=FIRST_RESPONSE_S)
            await send({"type": "http.response.body", "body": mailbox.take()})
            await _until_first(mailbox.wait_until_unused(), self._closed.wait())
        finally:
            del self._mailboxes[mailbox_id]
            filling.cancel()
            await asyncio.wait([filling])
        if not filling.cancelled():
            filling.result()


@final
class Download:
    """A file that the browser fetches while the page that offered it reports the outcome."""

    def __init__(self, chunks: AsyncGenerator[bytes], file_name: str) -> None:
        self.file_name = file_name
        self.size = 0
        self.is_complete = False
        self.error: OdradekError | None = None
        self.started = asyncio.Event()
        self.ended = asyncio.Event()
        self._chunks = chunks

    async def chunks(self) -> AsyncGenerator[bytes]:
        self.started.set()
        try:
            async with aclosing(self._chunks) as chunks:
                async for chunk in chunks:
                    self.size += len(chunk)
                    yield chunk
            self.is_complete = True
        except OdradekError as error:
            self.error = error
            raise
        finally:
            self.ended.set()


async def _until_first(*waits: Coroutine[object, object, object]) -> None:
    tasks = [asyncio.create_task(wait) for wait in waits]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def _disconnected(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        continue


async def encoded_events(events: AsyncGenerator[Event], describe: Callable[[OdradekError], str]) -> AsyncGenerator[bytes]:
    """Encode events. The last one is `end`, or `failure` with what `describe` returns."""
    try:
        async with aclosing(events):
            async for name, data in events:
                yield _encoded(name, data)
    except OdradekError as error:
        yield _encoded("failure", describe(error))
    else:
        yield _encoded("end", None)


def _encoded(name: str, data: object) -> bytes:
    return f"event: {name}\ndata: {json.dumps(data)}\n\n".encode()
