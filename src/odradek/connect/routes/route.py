"""Helpers shared by the routes: forwarding requests to another worker, and parsing configurations as Kafka does."""

from __future__ import annotations

import ssl
from http.client import HTTPException
from typing import Final, NamedTuple
from urllib.parse import urlencode

from starlette.requests import Request

from odradek.base.json_value import JsonObject, JsonValue
from odradek.web.access.caller import OWNER_HEADER, Need
from odradek.web.application import REQUEST_ID, Handler, Reply
from odradek.web.exchange import TIMEOUT_S, exchanged
from odradek.web.json_body import object_in
from odradek.web.refusal import HttpRefusal

HANDED_ON: Final = ("content-type", "accept", "authorization", OWNER_HEADER)
# Kafka's parameter: `true` for the first hop, `false` for the second, which is the last.
FORWARD: Final = "forward"


class Endpoint(NamedTuple):
    """A route, whose handler may raise `LedElsewhere`. `routes.guard` authorizes the connector in its path."""

    method: str
    path: str
    handler: Handler
    need: Need
    # Whether it counts towards `user.requests.max`.
    is_costly: bool = False
    # Whether the connector may be missing. The handler then authorizes it.
    creates: bool = False


async def forwarded(request: Request, url: str, tls: ssl.SSLContext | None, *, timeout_s: float = TIMEOUT_S) -> Reply:
    """Forward a request and return the response. Raises HttpRefusal if the worker is unreachable or the request has made two hops."""
    hop = request.query_params.get(FORWARD)
    if hop == "false":
        raise HttpRefusal(409, "Cannot complete request because of a conflicting operation (e.g. worker rebalance)")
    query = [(name, text) for name, text in request.query_params.multi_items() if name != FORWARD]
    query.append((FORWARD, "true" if hop is None else "false"))
    target = f"{request.scope['path']}?{urlencode(query)}"
    headers = {name: text for name in HANDED_ON if (text := request.headers.get(name)) is not None}
    headers[REQUEST_ID] = request.state.request_id
    try:
        return await exchanged(
            url, request.method, target, getattr(request.state, "body", b""), headers, timeout_s=timeout_s, handed_on=("Location",), tls=tls
        )
    except (OSError, HTTPException) as error:
        raise HttpRefusal(
            500, f"IO Error trying to forward REST request: cannot reach the leader at its advertised URL {url}: {error}"
        ) from error


def body_of(request: Request) -> JsonObject:
    return object_in(request.state.body)


def config_in(value: JsonValue, *, may_remove: bool = False) -> dict[str, str | None]:
    """Parse a flat map of strings. Numbers and booleans are converted to strings.

    Raises:
        HttpRefusal: the value is not such a map.
    """
    if not isinstance(value, dict):
        raise HttpRefusal(400, "the configuration must be a JSON object with string values")
    config: dict[str, str | None] = {}
    for name, given in value.items():
        if isinstance(given, dict | list):
            raise HttpRefusal(400, f"the value of {name} is {'an object' if isinstance(given, dict) else 'a list'}, but must be a string")
        if given is None and not may_remove:
            continue
        config[name] = str(given).lower() if isinstance(given, bool) else None if given is None else str(given)
    return config


def texts_in(value: JsonValue) -> dict[str, str]:
    """Parse a configuration, dropping null values."""
    return {name: text for name, text in config_in(value).items() if text is not None}
