"""A service whose responses, including errors, are JSON. It runs behind `web.host`.

    application = JsonApplication([json_route("GET", "/things/{name:segment}", thing, Need.READ)])

A handler takes the request and returns JSON data or a `Reply`, or raises `HttpRefusal`. The application adds the request ID, content
negotiation and routing. An unexpected exception becomes a 500 response with the request ID under which it is logged.
"""

from __future__ import annotations

import logging
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from time import monotonic
from typing import Final, final

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Match, Route
from starlette.types import Message, Receive, Scope, Send

from odradek.base.json_value import compact_json
from odradek.web.access.caller import Caller, Need
from odradek.web.json_body import read_body
from odradek.web.limits import BODY_BYTES_MAX
from odradek.web.metrics import CONTENT_TYPE as METRICS_TYPE
from odradek.web.metrics import PATH as METRICS_PATH
from odradek.web.metrics import HttpMetrics
from odradek.web.negotiation import MediaTypes
from odradek.web.paths import path_as_sent
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.web")

REQUEST_ID: Final = "X-Request-ID"
REQUEST_ID_LENGTH_MAX: Final = 128
_ROUTED: Final = "odradek.routed"
_REQUEST_ID: Final = REQUEST_ID.lower().encode()
# The number of distinct Accept headers that are cached. Further ones are negotiated on every request.
ACCEPTS_MAX: Final = 100
HEADERS: Final[Mapping[str, str]] = {"Cache-Control": "no-cache, no-store, must-revalidate"}

Handler = Callable[[Request], Awaitable[object]]
# Maps the request's raw path and query to those used for routing.
Rewrite = Callable[[str, str], tuple[str, str]]


@final
@dataclass(frozen=True, slots=True)
class Reply:
    """A response other than plain JSON data with status 200. `body` is sent unchanged, by default with the negotiated media type."""

    body: bytes = b""
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)
    media_type: str | None = None


@final
class _DeclaredRoute(Route):
    need: Need


def json_route(method: str, path: str, handler: Handler, need: Need) -> Route:
    """A route for one method."""

    async def endpoint(request: Request) -> Response:
        result = await handler(request)
        reply = result if isinstance(result, Reply) else Reply(compact_json(result))
        return Response(reply.body, reply.status, reply.headers, reply.media_type or request.state.media_type)

    route = _DeclaredRoute(path, endpoint, methods=[method], name=handler.__name__)
    route.need = need
    return route


@final
class JsonApplication:
    """`known` returns the bodies of some GET requests without routing them. `guard` may reject an authenticated request before routing.

    `metrics` are served at `GET /metrics`. `problems` returns the reasons why the service is not ready. `new_id` and `now_s` are for tests.
    """

    def __init__(
        self,
        routes: Sequence[Route],
        *,
        media_types: MediaTypes | None = None,
        body_bytes_max: int = BODY_BYTES_MAX,
        rewrite: Rewrite | None = None,
        known: Callable[[str, Caller], bytes | None] | None = None,
        metrics: HttpMetrics | None = None,
        problems: Callable[[], Sequence[str]] = list,
        guard: Callable[[Request], None] | None = None,
        new_id: Callable[[], str] = lambda: str(uuid.uuid4()),
        now_s: Callable[[], float] = monotonic,
    ) -> None:
        self.routes = [*routes, *([] if metrics is None else [json_route("GET", METRICS_PATH, self._scrape, Need.MONITOR)])]
        self._media_types = media_types or MediaTypes()
        self._body_bytes_max = body_bytes_max
        self._metrics = metrics
        self._problems = problems
        self._guard = guard
        self._rewrite = rewrite
        self._known = known
        self._fixed_heads: dict[bytes | None, bytes] = {}
        self._new_id = new_id
        self._now_s = now_s

    def need(self, scope: Scope) -> Need | None:
        """Select the route once, so that the one that is authorized is the one that runs."""
        path, query = path_as_sent(scope), scope["query_string"].decode("latin-1")
        if self._rewrite is not None:
            path, query = self._rewrite(path, query)
        # With `app` in the scope, a route raises an exception for another method instead of sending plain text.
        rewritten = {"app": self, "path": path, "root_path": "", "query_string": query.encode("latin-1")}
        candidate = {**scope, **rewritten}
        for route in self.routes:
            match, parameters = route.matches(candidate)
            if match is Match.FULL:
                scope[_ROUTED] = route, {**rewritten, **parameters}
                return route.need if isinstance(route, _DeclaredRoute) else None
            if match is Match.PARTIAL:
                scope.setdefault(_ROUTED, (route, rewritten))
        return Need.READ

    def problems(self) -> Sequence[str]:
        return self._problems()

    async def reject(self, scope: Scope, receive: Receive, send: Send, refusal: HttpRefusal) -> None:
        await self(scope, receive, send, refusal)

    async def __call__(self, scope: Scope, receive: Receive, send: Send, refusal: HttpRefusal | None = None) -> None:
        assert scope["type"] == "http", "the server is to be started without lifespan and websockets"
        request = Request(scope, receive)
        request_id = request.headers.get(REQUEST_ID, "")[:REQUEST_ID_LENGTH_MAX] or self._new_id()
        headers = [(name.lower().encode(), text.encode("latin-1")) for name, text in (*HEADERS.items(), (REQUEST_ID, request_id))]
        is_begun = False
        started_s = 0.0 if self._metrics is None else self._now_s()

        async def send_marked(message: Message) -> None:
            nonlocal is_begun
            if message["type"] == "http.response.start":
                is_begun = True
                if self._metrics is not None:
                    self._metrics.record(request.method, message["status"], self._now_s() - started_s)
                message = {**message, "headers": [*message["headers"], *headers]}
            await send(message)

        scope["state"] = {**scope.get("state", {}), "request_id": request_id, "media_type": self._media_types.written[0]}
        try:
            await self._respond(request, send_marked, refusal)
        except ClientDisconnect:
            log.debug("the client disconnected before its request was read", extra={"request_id": request_id})
        except Exception as error:
            if is_begun:
                raise
            refusal = _refusal_for(error, request_id)
            resource = {} if refusal.resource is None else {"resource": refusal.resource}
            body = compact_json({"error_code": refusal.error_code, "message": refusal.message, **resource})
            response = Response(body, refusal.status, refusal.headers, request.state.media_type)
            await response(scope, receive, send_marked)

    def at_once(self, target: str, headers: Mapping[bytes, bytes], caller: Caller) -> bytes | None:
        """The fast path: the response to a GET that `known` can answer, without status line and date. None selects normal routing."""
        body = None if self._known is None else self._known(target, caller)
        if body is None:
            return None
        accept, request_id = headers.get(b"accept"), headers.get(_REQUEST_ID, b"")[:REQUEST_ID_LENGTH_MAX]
        fixed = self._fixed_heads.get(accept) or self._fixed_head(accept)
        if not fixed:
            return None
        if self._metrics is not None:
            self._metrics.record("GET", 200, 0.0)
        return b"%s%s: %s\r\ncontent-length: %d\r\n\r\n%s" % (fixed, _REQUEST_ID, request_id or self._new_id().encode(), len(body), body)

    def _fixed_head(self, accept: bytes | None) -> bytes:
        """The response headers that depend only on the Accept header; empty if no media type is acceptable."""
        media_type = self._media_types.for_response(None if accept is None else accept.decode("latin-1"))
        if media_type is None:
            return b""
        fixed = "".join(f"{name.lower()}: {text}\r\n" for name, text in (*HEADERS.items(), ("content-type", media_type))).encode()
        if len(self._fixed_heads) < ACCEPTS_MAX:
            self._fixed_heads[accept] = fixed
        return fixed

    async def _respond(self, request: Request, send: Send, refusal: HttpRefusal | None) -> None:
        media_type = self._media_types.for_response(request.headers.get("accept"))
        request.state.media_type = media_type or request.state.media_type
        if refusal is not None:
            raise refusal
        if media_type is None and request.scope["path"] != METRICS_PATH:
            raise HttpRefusal(406, f"HTTP 406 Not Acceptable: responses are {' or '.join(self._media_types.written)}")
        if self._guard is not None:
            self._guard(request)
        if request.method in ("POST", "PUT", "PATCH"):
            request.state.body = await self._body(request)
        if _ROUTED not in request.scope:
            raise HTTPException(404)
        route, routed = request.scope[_ROUTED]
        await route.handle({**request.scope, **routed}, request.receive, send)

    async def _scrape(self, _: Request) -> Reply:
        assert self._metrics is not None
        return Reply(await self._metrics.text(), media_type=METRICS_TYPE)

    async def _body(self, request: Request) -> bytes:
        body = await read_body(request, self._body_bytes_max)
        if body and not self._media_types.can_read(request.headers.get("content-type")):
            raise HttpRefusal(415, f"HTTP 415 Unsupported Media Type: bodies are {' or '.join(self._media_types.read)}")
        return body


def _refusal_for(error: Exception, request_id: str) -> HttpRefusal:
    if isinstance(error, HttpRefusal):
        return error
    if isinstance(error, HTTPException):
        phrase = HTTPStatus(error.status_code).phrase
        return HttpRefusal(error.status_code, f"HTTP {error.status_code} {phrase}", headers=error.headers)
    log.error("a request failed", extra={"request_id": request_id}, exc_info=error)
    return HttpRefusal(500, f"Internal Server Error: see request {request_id} in the server's log")
