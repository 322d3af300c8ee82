"""The proxy's routes, content negotiation and error responses. It runs behind `web.host`."""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable
from functools import lru_cache, partial
from typing import Final, NamedTuple, final
from urllib.parse import unquote

from starlette.requests import ClientDisconnect
from starlette.routing import compile_path
from starlette.types import Receive, Scope, Send

from odradek.base.errors import OdradekError
from odradek.rest import metadata
from odradek.rest.access import ProxyUser
from odradek.rest.call import Call
from odradek.rest.callers import Callers
from odradek.rest.consume import events
from odradek.rest.consume import routes as consumers
from odradek.rest.errors import NOT_AUTHENTICATED, RestError, rest_error
from odradek.rest.health import Health
from odradek.rest.produce import plain, v2, v3
from odradek.rest.schemas import FORMATS
from odradek.web import metrics
from odradek.web.access.caller import Need
from odradek.web.host import caller_of
from odradek.web.negotiation import JSON_TYPE, MediaTypes
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.rest")

# Returns JSON data, or None for status 204, unless it has sent the response itself.
Handler = Callable[[Call], Awaitable[object]]


class Route(NamedTuple):
    handler: Handler
    need: Need


PATH_BYTES_MAX: Final = 2_048
_INSTANCE: Final = "/consumers/{group}/instances/{name}"
ROUTES: Final[dict[str, dict[str, Route]]] = {
    "/": {"GET": Route(metadata.root, Need.READ), "POST": Route(metadata.root, Need.READ)},
    "/brokers": {"GET": Route(metadata.brokers, Need.READ)},
    "/topics": {"GET": Route(metadata.topics, Need.READ)},
    "/topics/{topic}": {"GET": Route(metadata.topic, Need.READ), "POST": Route(v2.produce, Need.WRITE)},
    "/topics/{topic}/records": {"POST": Route(plain.produce, Need.WRITE)},
    "/topics/{topic}/events": {"GET": Route(events.follow, Need.READ)},
    "/topics/{topic}/partitions": {"GET": Route(metadata.partitions, Need.READ)},
    "/topics/{topic}/partitions/{partition}": {"GET": Route(metadata.partition, Need.READ), "POST": Route(v2.produce, Need.WRITE)},
    "/topics/{topic}/partitions/{partition}/offsets": {"GET": Route(metadata.offsets, Need.READ)},
    "/consumers/{group}": {"POST": Route(consumers.create, Need.WRITE)},
    _INSTANCE: {"DELETE": Route(consumers.delete, Need.WRITE)},
    _INSTANCE + "/subscription": {
        "GET": Route(consumers.subscription, Need.READ),
        "POST": Route(consumers.subscribe, Need.WRITE),
        "DELETE": Route(consumers.unsubscribe, Need.WRITE),
    },
    _INSTANCE + "/assignments": {"GET": Route(consumers.assignment, Need.READ), "POST": Route(consumers.assign, Need.WRITE)},
    _INSTANCE + "/records": {"GET": Route(consumers.read, Need.READ)},
    _INSTANCE + "/offsets": {"GET": Route(consumers.committed, Need.READ), "POST": Route(consumers.commit, Need.WRITE)},
    _INSTANCE + "/positions": {"POST": Route(consumers.seek, Need.WRITE)},
    _INSTANCE + "/positions/beginning": {"POST": Route(partial(consumers.seek_to_edge, is_end=False), Need.WRITE)},
    _INSTANCE + "/positions/end": {"POST": Route(partial(consumers.seek_to_edge, is_end=True), Need.WRITE)},
    "/v3/clusters": {"GET": Route(metadata.clusters, Need.READ)},
    "/v3/clusters/{cluster}/topics/{topic}/records": {"POST": Route(v3.produce, Need.WRITE)},
}
_PATTERNS: Final = [(compile_path(path)[0], handlers) for path, handlers in ROUTES.items()]
_VENDOR_TYPES: Final = [f"application/vnd.kafka{one}+json" for one in (".v2", *(f".{name}.v2" for name in FORMATS), ".v1", "")]
_negotiated: Final = lru_cache(100)(MediaTypes((_VENDOR_TYPES[0], JSON_TYPE, *_VENDOR_TYPES[1:])).for_response)


@final
class RestApplication:
    def __init__(self, callers: Callers, health: Health) -> None:
        self._callers, self._health = callers, health
        self._metrics = metrics.HttpMetrics("odradek_rest", health.families)

    def need(self, scope: Scope) -> Need:
        if scope["method"] == "OPTIONS":
            return Need.NOTHING
        try:
            return _route(scope["raw_path"])[0][scope["method"]].need
        except RestError, KeyError:
            # This includes the metrics, which name no topic or user.
            return Need.READ

    def problems(self) -> list[str]:
        return self._health.problems()

    async def reject(self, scope: Scope, receive: Receive, send: Send, refusal: HttpRefusal) -> None:
        call = Call(self._callers, scope, receive, send)
        await _fail(call, RestError(NOT_AUTHENTICATED if refusal.status == 401 else refusal.status, refusal.message))
        self._metrics.record(scope["method"], call.status, 0)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        call, started_s = Call(self._callers, scope, receive, send), self._callers.now_s()
        try:
            await (call.respond(204, None) if scope["method"] == "OPTIONS" else self._respond(call))
        except ClientDisconnect:
            pass
        except OdradekError as error:
            await _fail(call, rest_error(error))
        except Exception as error:
            log.error("a request failed", extra={"path": scope["path"]}, exc_info=error)
            await _fail(call, RestError(500, "Internal Server Error: see the proxy's log"))
        if call.status:
            self._metrics.record(scope["method"], call.status, self._callers.now_s() - started_s)

    async def _respond(self, call: Call) -> None:
        user = caller_of(call.scope)
        assert isinstance(user, ProxyUser)
        caller = call.caller = user.clients
        caller.requests += 1
        try:
            result = await self._handler(call, user)(call)
        finally:
            caller.requests -= 1
        if not call.status:
            await call.respond(204 if result is None else 200, result)

    def _handler(self, call: Call, user: ProxyUser) -> Handler:
        if call.scope["path"] == metrics.PATH:
            return self._scrape
        handlers, call.path = _route(call.scope["raw_path"])
        if (route := handlers.get(call.scope["method"])) is None:
            call.response_headers.append((b"allow", ", ".join(handlers).encode()))
            raise RestError(405, "HTTP 405 Method Not Allowed")
        call.user, call.is_change, handler = user, route.need is Need.WRITE, route.handler
        accept = call.headers.get("accept", "")
        if handler is events.follow or (handler is metadata.topic and events.MEDIA_TYPE in accept):
            return events.follow
        if (media_type := _negotiated(accept)) is None:
            raise RestError(406, f"HTTP 406 Not Acceptable: responses are {_VENDOR_TYPES[0]} or {JSON_TYPE}")
        call.media_type = JSON_TYPE if call.scope["path"].startswith("/v3/") else media_type
        return handler

    async def _scrape(self, call: Call) -> None:
        call.media_type, text = metrics.CONTENT_TYPE, await self._metrics.text()
        await call.start(200, len(text))
        await call.write(text, is_last=True)


async def _fail(call: Call, failure: RestError) -> None:
    if call.status:
        return
    if failure.status == 401:
        call.response_headers.append((b"www-authenticate", b'Basic realm="Kafka", charset="UTF-8"'))
    if call.has_more:
        call.response_headers.append((b"connection", b"close"))
    if events.should_reconnect(call, failure):
        await events.request_reconnect(call, failure)
    else:
        await call.respond(failure.status, failure.as_json())


@lru_cache(1_000)
def _route(raw_path: bytes) -> tuple[dict[str, Route], dict[str, str]]:
    if len(raw_path) > PATH_BYTES_MAX:
        raise RestError(414, f"the path is longer than {PATH_BYTES_MAX} bytes")
    path = re.sub("/+", "/", raw_path.decode()).rstrip("/") or "/"
    for pattern, handlers in _PATTERNS:
        if found := pattern.match(path):
            return handlers, {name: unquote(text) for name, text in found.groupdict().items()}
    raise RestError(404, "HTTP 404 Not Found")
