"""The routes, and the steps that every request passes: origin checks, routing, content negotiation and authentication."""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable, Collection
from functools import lru_cache, partial
from typing import Final, final
from urllib.parse import unquote

from starlette.requests import ClientDisconnect
from starlette.routing import compile_path
from starlette.types import Receive, Scope, Send

from odradek.base.errors import OdradekError
from odradek.net.origins import is_allowed_host, is_cross_origin
from odradek.rest import metadata
from odradek.rest.call import Call
from odradek.rest.callers import Caller, Callers
from odradek.rest.consume import events
from odradek.rest.consume import routes as consumers
from odradek.rest.errors import RestError, rest_error
from odradek.rest.health import Health
from odradek.rest.produce import plain, v2, v3
from odradek.rest.schemas import FORMATS
from odradek.rest.settings import ORIGINS
from odradek.web import metrics
from odradek.web.negotiation import JSON_TYPE, MediaTypes
from odradek.web.probes import PROBE_PATHS, probe_response

log = logging.getLogger("odradek.rest")

# Returns JSON data, or None for status 204, unless it has sent the response itself.
Handler = Callable[[Call], Awaitable[object]]

PATH_BYTES_MAX: Final = 2_048
_INSTANCE: Final = "/consumers/{group}/instances/{name}"
ROUTES: Final[dict[str, dict[str, Handler]]] = {
    "/": {"GET": metadata.root, "POST": metadata.root},
    "/brokers": {"GET": metadata.brokers},
    "/topics": {"GET": metadata.topics},
    "/topics/{topic}": {"GET": metadata.topic, "POST": v2.produce},
    "/topics/{topic}/records": {"POST": plain.produce},
    "/topics/{topic}/events": {"GET": events.follow},
    "/topics/{topic}/partitions": {"GET": metadata.partitions},
    "/topics/{topic}/partitions/{partition}": {"GET": metadata.partition, "POST": v2.produce},
    "/topics/{topic}/partitions/{partition}/offsets": {"GET": metadata.offsets},
    "/consumers/{group}": {"POST": consumers.create},
    _INSTANCE: {"DELETE": consumers.delete},
    _INSTANCE + "/subscription": {"GET": consumers.subscription, "POST": consumers.subscribe, "DELETE": consumers.unsubscribe},
    _INSTANCE + "/assignments": {"GET": consumers.assignment, "POST": consumers.assign},
    _INSTANCE + "/records": {"GET": consumers.read},
    _INSTANCE + "/offsets": {"GET": consumers.committed, "POST": consumers.commit},
    _INSTANCE + "/positions": {"POST": consumers.seek},
    _INSTANCE + "/positions/beginning": {"POST": partial(consumers.seek_to_edge, is_end=False)},
    _INSTANCE + "/positions/end": {"POST": partial(consumers.seek_to_edge, is_end=True)},
    "/v3/clusters": {"GET": metadata.clusters},
    "/v3/clusters/{cluster}/topics/{topic}/records": {"POST": v3.produce},
}
_PATTERNS: Final = [(compile_path(path)[0], handlers) for path, handlers in ROUTES.items()]
_VENDOR_TYPES: Final = [f"application/vnd.kafka{one}+json" for one in (".v2", *(f".{name}.v2" for name in FORMATS), ".v1", "")]
_negotiated: Final = lru_cache(100)(MediaTypes((_VENDOR_TYPES[0], JSON_TYPE, *_VENDOR_TYPES[1:])).for_response)
_PREFLIGHT: Final = (
    (b"access-control-allow-methods", b"GET, POST, DELETE"),
    (b"access-control-allow-headers", b"authorization, content-type, last-event-id"),
)


@final
class RestApplication:
    def __init__(self, callers: Callers, health: Health, allowed_hosts: Collection[str]) -> None:
        self._callers, self._health = callers, health
        self._metrics = metrics.HttpMetrics("odradek_rest", health.families)
        self._is_allowed_host = lru_cache(100)(partial(is_allowed_host, allowed_hosts={one.lower() for one in allowed_hosts}))

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        call, started_s = Call(self._callers, scope, receive, send), self._callers.now_s()
        if scope["path"] in PROBE_PATHS:
            await probe_response(scope["path"], self._health.problems(), may_read=await self._may_read(call))(scope, receive, send)
            return
        try:
            await self._respond(call)
        except ClientDisconnect:
            pass
        except Exception as error:
            if not isinstance(error, OdradekError):
                log.error("a request failed", extra={"path": scope["path"]}, exc_info=error)
            failure = rest_error(error) if isinstance(error, OdradekError) else RestError(500, "Internal Server Error: see the proxy's log")
            if failure.status == 401:
                call.response_headers.append((b"www-authenticate", b'Basic realm="Kafka", charset="UTF-8"'))
            if call.has_more:
                call.response_headers.append((b"connection", b"close"))
            if not call.status:
                await call.respond(failure.status, failure.as_json())
        if call.status:
            self._metrics.record(scope["method"], call.status, self._callers.now_s() - started_s)

    async def _respond(self, call: Call) -> None:
        self._check_origin(call)
        if call.scope["method"] == "OPTIONS":
            call.response_headers += _PREFLIGHT
            await call.respond(204, None)
            return
        caller = call.caller = await self._authenticate(call)
        caller.requests += 1
        try:
            result = await self._handler(call)(call)
        finally:
            caller.requests -= 1
        if not call.status:
            await call.respond(204 if result is None else 200, result)

    def _handler(self, call: Call) -> Handler:
        if call.scope["path"] == metrics.PATH:
            return self._scrape
        handlers, call.path = _route(call.scope["raw_path"])
        if (handler := handlers.get(call.scope["method"])) is None:
            call.response_headers.append((b"allow", ", ".join(handlers).encode()))
            raise RestError(405, "HTTP 405 Method Not Allowed")
        accept = call.headers.get("accept", "")
        if handler is events.follow or (handler is metadata.topic and events.MEDIA_TYPE in accept):
            return events.follow
        if (media_type := _negotiated(accept)) is None:
            raise RestError(406, f"HTTP 406 Not Acceptable: responses are {_VENDOR_TYPES[0]} or {JSON_TYPE}")
        call.media_type = JSON_TYPE if call.scope["path"].startswith("/v3/") else media_type
        return handler

    def _check_origin(self, call: Call) -> None:
        if not self._is_allowed_host(call.headers.get("host", "")):
            raise RestError(403, "this host name is not allowed; start the proxy with --allowed-host NAME to use it")
        if is_cross_origin(call.headers):
            if (origin := call.headers.get("origin", "")) not in call.settings[ORIGINS]:
                raise RestError(403, f"web pages of another origin are not allowed, unless {ORIGINS.name} lists it")
            call.response_headers += [(b"access-control-allow-origin", origin.encode()), (b"access-control-allow-credentials", b"true")]

    def _authenticate(self, call: Call) -> Awaitable[Caller]:
        return self._callers.authenticate(call.headers.get("authorization", ""), (call.scope["client"] or [""])[0])

    async def _may_read(self, call: Call) -> bool:
        try:
            self._check_origin(call)
            await self._authenticate(call)
        except OdradekError:
            return False
        return True

    async def _scrape(self, call: Call) -> None:
        call.media_type, text = metrics.CONTENT_TYPE, await self._metrics.text()
        await call.start(200, len(text))
        await call.write(text, is_last=True)


@lru_cache(1_000)
def _route(raw_path: bytes) -> tuple[dict[str, Handler], dict[str, str]]:
    if len(raw_path) > PATH_BYTES_MAX:
        raise RestError(414, f"the path is longer than {PATH_BYTES_MAX} bytes")
    path = re.sub("/+", "/", raw_path.decode()).rstrip("/") or "/"
    for pattern, handlers in _PATTERNS:
        if found := pattern.match(path):
            return handlers, {name: unquote(text) for name, text in found.groupdict().items()}
    raise RestError(404, "HTTP 404 Not Found")
