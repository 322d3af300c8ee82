"""One HTTP response with server-sent events, on asyncio. Cancelling a read loses nothing, and closing never waits."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from ssl import SSLContext
from typing import Final, final
from urllib.parse import urlsplit

import h11

from odradek.sql.client.batches import Event, EventParser
from odradek.sql.client.server_address import port_of

CONNECT_TIMEOUT_S: Final = 10.0
# The server writes a comment every 10 seconds.
SILENCE_S_MAX: Final = 35.0
_READ_BYTES: Final = 1 << 16
_ERROR_BYTES_MAX: Final = 1 << 20


class Rejected(Exception):
    """The response is not a stream of events."""

    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(f"HTTP {status}")
        self.status = status
        self.body = body


@final
class EventStream:
    """The methods raise OSError if the connection fails, ends or stays silent."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._http = h11.Connection(h11.CLIENT)
        self._parser = EventParser()
        self._events: deque[Event] = deque()
        # How long reads have waited since the last data. A caller's short timeouts must not hide a dead connection.
        self._silence_s = 0.0

    @staticmethod
    async def open(url: str, target: str, headers: Mapping[str, str], tls: SSLContext | None) -> EventStream:
        """Send the request. `next_event` reads the response."""
        address = urlsplit(url)
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            context = tls if address.scheme == "https" else None
            stream = EventStream(*await asyncio.open_connection(address.hostname, port_of(address), ssl=context))
        request = h11.Request(method="GET", target=address.path.rstrip("/") + target, headers=[("Host", address.netloc), *headers.items()])
        stream._writer.write((stream._http.send(request) or b"") + (stream._http.send(h11.EndOfMessage()) or b""))
        return stream

    async def next_event(self) -> Event:
        """Also raises Rejected."""
        while not self._events:
            part = await self._next_part()
            if isinstance(part, h11.Data):
                self._events.extend(self._parser.feed(bytes(part.data)))
            elif isinstance(part, h11.Response):
                if part.status_code != 200 or not dict(part.headers).get(b"content-type", b"").startswith(b"text/event-stream"):
                    await self._reject(part.status_code)
            elif not isinstance(part, h11.InformationalResponse):
                raise ConnectionError("the server has ended the response")
        return self._events.popleft()

    async def _reject(self, status: int) -> None:
        body = b""
        try:
            while len(body) < _ERROR_BYTES_MAX and isinstance(part := await self._next_part(), h11.Data):
                body += part.data
        finally:
            # After a cancellation, the next read must not take the rest of the body for events.
            self.close()
        raise Rejected(status, body)

    async def _next_part(self) -> object:
        try:
            while (part := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(await self._read())
        except h11.RemoteProtocolError as error:
            raise ConnectionError(str(error)) from error
        return part

    async def _read(self) -> bytes:
        now_s = asyncio.get_running_loop().time
        started_s = now_s()
        try:
            async with asyncio.timeout(SILENCE_S_MAX - self._silence_s):
                data = await self._reader.read(_READ_BYTES)
        except TimeoutError:
            raise ConnectionError(f"it has sent nothing for {SILENCE_S_MAX:g} s") from None
        finally:
            self._silence_s += now_s() - started_s
        self._silence_s = 0.0
        return data

    def close(self) -> None:
        self._writer.transport.abort()
