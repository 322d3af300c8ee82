"""One HTTP request and its response. It wraps ASGI directly, because Starlette's objects would cost more than producing a record."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Coroutine
from typing import Any, Final, TypeVar, final
from urllib.parse import parse_qsl

import msgspec
from starlette.requests import ClientDisconnect
from starlette.types import Receive, Scope, Send

from odradek.base.utf8 import NotUtf8, decoded_text
from odradek.rest.access import ProxyUser
from odradek.rest.callers import Caller, Callers
from odradek.rest.errors import NOT_AUTHENTICATED, RestError
from odradek.rest.settings import BODY_BYTES, STALL_MS

T = TypeVar("T")

_HEADERS: Final = ((b"cache-control", b"no-store"), (b"x-content-type-options", b"nosniff"))
_RECORD_PATH: Final = re.compile(r"`\$\.records\[(\d+)\]\.?(.*)`$")


class Body(msgspec.Struct, forbid_unknown_fields=True):
    """A JSON object in a request."""


@final
class Call:
    """`path` has the route's parameters. `status` is 0 until the response has started."""

    caller: Caller
    path: dict[str, str]
    # Both are set once the request has reached its route.
    user: ProxyUser | None = None
    is_change = False

    def __init__(self, callers: Callers, scope: Scope, receive: Receive, send: Send) -> None:
        self.callers, self.settings, self.scope, self._receive, self._send = callers, callers.settings, scope, receive, send
        self.headers: dict[str, str] = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
        self.response_headers = list(_HEADERS)
        self.media_type = "application/json"
        self.status = 0
        self.has_more = "transfer-encoding" in self.headers or self.headers.get("content-length", "0") != "0"

    def query(self, *known: str) -> dict[str, str]:
        if not self.scope["query_string"]:
            return {}
        try:
            pairs = parse_qsl(self.scope["query_string"].decode(), keep_blank_values=True, errors="strict")
        except ValueError:
            raise RestError(400, "the query is not valid UTF-8") from None
        found = dict(pairs)
        if len(found) < len(pairs) or found.keys() - known:
            raise RestError(400, f"a query parameter is unknown or repeated; this route takes {', '.join(known) or 'none'}")
        return found

    async def chunk(self) -> bytes:
        if "upgrade" in self.headers or self.headers.get("content-encoding", "identity") != "identity":
            raise RestError(415, "a request with a body cannot have a Content-Encoding or Upgrade header")
        try:
            async with asyncio.timeout(self.settings[STALL_MS] / 1_000):
                message = await self._receive()
        except TimeoutError:
            raise RestError(408, f"no data arrived for {self.settings[STALL_MS]} ms ({STALL_MS.name})") from None
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        self.has_more = message["more_body"]
        return bytes(message["body"])

    def check_size(self, size: int) -> None:
        if size > self.settings[BODY_BYTES]:
            raise RestError(413, f"the request is larger than {self.settings[BODY_BYTES]} bytes ({BODY_BYTES.name}); split it")

    async def body(self) -> bytes:
        """The whole body as valid UTF-8."""
        self.check_size(int(self.headers.get("content-length", 0)))
        parts = bytearray()
        while self.has_more:
            parts += await self.chunk()
            self.check_size(len(parts))
        return as_utf8(bytes(parts))

    async def json(self, kind: type[T]) -> T:
        return parse((await self.body()).strip() or b"{}", kind)

    def audit(self, status: int, *, has_written: bool = False) -> None:
        """Record a denial, once per request, or a change that may have taken effect."""
        if (user := self.user) is None or not self.path:
            return
        kind, method = "topic" if "topic" in self.path else "group", self.scope["method"]
        operation = "DELETE" if method == "DELETE" else "WRITE" if self.is_change else "READ"
        if user.audited is None:
            # Otherwise the host would add its own entry.
            user.audited = True
        if status in (401, 403) and user.audited:
            user.audit(operation, kind.upper(), self.path[kind], allowed=False)
        elif has_written or (self.is_change and kind == "group" and status < 400):
            user.audit_change(operation, kind.upper(), self.path[kind])

    async def start(self, status: int, length: int | None = None) -> None:
        self.audit(status)
        self.status, headers = status, self.response_headers
        if status != 204:
            headers.append((b"content-type", self.media_type.encode()))
            if length is not None:
                headers.append((b"content-length", b"%d" % length))
        await self._send({"type": "http.response.start", "status": status, "headers": headers})

    async def write(self, data: bytes, *, is_last: bool = False) -> None:
        """Waits first until the caller has accepted most of the previous data."""
        await self._send({"type": "http.response.body", "body": data, "more_body": not is_last})

    async def respond(self, status: int, data: object) -> None:
        body = b"" if status == 204 else msgspec.json.encode(data)
        await self.start(status, len(body))
        await self.write(body, is_last=True)

    async def while_connected(self, work: Coroutine[Any, Any, T], *, reads_body: bool = False) -> T:
        """Cancel `work` if the caller disconnects, its credentials are revoked, or the proxy stops."""
        task = asyncio.create_task(work)
        ends = [self.caller.closed, *([] if self.caller.login is None else [self.caller.login.lapsed])]
        waits: list[Coroutine[Any, Any, object]] = [*(one.wait() for one in ends), *([] if reads_body else [self._disconnect()])]
        tasks = [task, *map(asyncio.create_task, waits)]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for one in tasks:
                one.cancel()
            await asyncio.wait(tasks)
        is_ended = any(one.is_set() for one in ends)
        # The next chunk of a fast upload is always ready, so it must not take precedence.
        if not task.cancelled() and not (is_ended and reads_body):
            return task.result()
        if is_ended and self.caller.login is not None and self.caller.login.is_revoked:
            raise RestError(NOT_AUTHENTICATED, "the password or token is no longer valid")
        if is_ended:
            raise RestError(503, "the proxy is stopping, or the credentials are no longer confirmed")
        raise ClientDisconnect

    async def _disconnect(self) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            continue


def as_utf8(data: bytes) -> bytes:
    try:
        return decoded_text(data).encode()
    except NotUtf8 as error:
        raise RestError(400, f"line {error.line} of the body is not valid UTF-8; send it as UTF-8") from None


def parse(data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind, strict=False)
    except msgspec.ValidationError as error:
        code = 400 if ", got `" in str(error) else 422
        if found := _RECORD_PATH.search(str(error)):
            raise RestError(code, str(error), field=found[2] or str(error).split("`")[1]).at(int(found[1])) from None
        raise RestError(code, str(error)) from None
    except (msgspec.DecodeError, RecursionError) as error:
        raise RestError(400, f"the body is not valid JSON: {error}") from None


def integer(text: str, name: str) -> int:
    if not re.fullmatch(r"-?[0-9]{1,19}", text):
        raise RestError(400, f"{name} must be an integer, not {text!r}")
    return int(text)
