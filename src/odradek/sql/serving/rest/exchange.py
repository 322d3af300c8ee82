"""One HTTP request and its response, over ASGI."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine
from typing import Any, Final, TypeVar, final

import msgspec
from starlette.types import Message, Receive, Scope, Send

from odradek.sql.json_values import encode
from odradek.sql.serving.rest.http_errors import BAD_REQUEST, refusal
from odradek.web.access.caller import Caller
from odradek.web.host import caller_of
from odradek.web.limits import BODY_BYTES_MAX
from odradek.web.refusal import HttpRefusal

T = TypeVar("T")

JSON: Final = "application/json"
KSQL_JSON: Final = "application/vnd.ksql.v1+json"
PROTOBUF: Final = "application/vnd.ksql.v1+protobuf"
DELIMITED: Final = "application/vnd.ksqlapi.delimited.v1"


class Disconnected(Exception):
    """The client has gone, or has not read for too long."""


@final
class Exchange:
    """`stall_s` limits how long a write waits for the client."""

    def __init__(self, scope: Scope, receive: Receive, send: Send, stall_s: float) -> None:
        self.scope = scope
        self.headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
        self.response_headers: list[tuple[bytes, bytes]] = [(b"x-content-type-options", b"nosniff")]
        self.has_started = False
        self.receive = receive
        self._send = send
        self._stall_s = stall_s
        self._is_disconnected = False

    @property
    def caller(self) -> Caller:
        return caller_of(self.scope)

    async def send(self, message: Message) -> None:
        # The cancellation by `while_connected` takes several iterations of the loop, and asyncio logs repeated writes to a lost socket.
        if self._is_disconnected:
            raise Disconnected
        try:
            async with asyncio.timeout(self._stall_s):
                await self._send(message)
        except TimeoutError, OSError:
            raise Disconnected from None

    async def chunks(self) -> AsyncIterator[bytes]:
        while True:
            message = await self.receive()
            if message["type"] != "http.request":
                raise Disconnected
            yield message.get("body", b"")
            if not message.get("more_body"):
                return

    async def body(self, kind: type[T]) -> T:
        data = bytearray()
        async for chunk in self.chunks():
            data += chunk
            if len(data) > BODY_BYTES_MAX:
                raise HttpRefusal(413, f"a request can have at most {BODY_BYTES_MAX} bytes")
        return decoded(bytes(data) or b"{}", kind)

    def accepted(self, *offered: str) -> str:
        """The first media type of the Accept header that is offered. Without a preference, that is the first offered one."""
        for item in (self.headers.get("accept") or "*/*").split(","):
            if (name := item.partition(";")[0].strip().lower()) in offered:
                return name
            if name in ("*/*", "application/*"):
                return offered[0]
        raise HttpRefusal(406, f"HTTP 406 Not Acceptable: responses are {' or '.join(offered)}")

    async def respond(self, data: object, status: int = 200, media_type: str = JSON) -> None:
        """Send a whole response. Anything but bytes is sent as JSON."""
        body = data if isinstance(data, bytes) else encode(data)
        self.has_started = True
        headers = [*self.response_headers, (b"content-type", media_type.encode()), (b"content-length", b"%d" % len(body))]
        await self._send({"type": "http.response.start", "status": status, "headers": headers})
        await self.send({"type": "http.response.body", "body": body})

    async def start(self, media_type: str) -> None:
        self.has_started = True
        headers = [*self.response_headers, (b"content-type", media_type.encode())]
        await self.send({"type": "http.response.start", "status": 200, "headers": headers})

    async def write(self, data: bytes, *, is_last: bool = False) -> None:
        if data or is_last:
            await self.send({"type": "http.response.body", "body": data, "more_body": not is_last})

    async def while_connected(self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work`. If the client disconnects, cancel it and raise Disconnected. This discards the rest of the request."""

        async def disconnect() -> None:
            while not (await self.receive())["type"].endswith(".disconnect"):
                pass
            self._is_disconnected = True

        working = asyncio.create_task(work)
        tasks = [working, asyncio.create_task(disconnect())]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        if working.cancelled():
            raise Disconnected
        return working.result()


def decoded(data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        raise refusal(BAD_REQUEST, f"Invalid JSON in request: {error}") from None
