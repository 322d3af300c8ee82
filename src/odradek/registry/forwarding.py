"""Sends a request that would change something to the registry that writes, and hands its response on as it is."""

from __future__ import annotations

import ssl
from http.client import HTTPException
from typing import Final

from starlette.requests import Request

from odradek.registry.core.refusal import Code, Refusal
from odradek.web.application import REQUEST_ID, Reply
from odradek.web.exchange import exchanged

# Says that a request was forwarded: two registries that take one another for the leader must not play ping-pong.
FORWARDED: Final = "X-Forward"
HANDED_ON: Final = ("content-type", "accept", "authorization", "confluent-accept-unknown-properties")


async def forwarded(request: Request, url: str, tls: ssl.SSLContext | None = None) -> Reply:
    """The leader's response.

    Raises:
        Refusal: it cannot be reached, or the request comes from another registry already.
    """
    if request.headers.get(FORWARDED) is not None:
        raise Refusal(Code.LEADER_UNKNOWN, f"Leader not known: this registry was taken for it, and takes {url} for it")
    headers = {name: text for name in HANDED_ON if (text := request.headers.get(name)) is not None}
    headers |= {FORWARDED: "true", REQUEST_ID: request.state.request_id}
    query = request.scope["query_string"].decode("latin-1")
    target = request.scope["path"] + (f"?{query}" if query else "")
    body: bytes = getattr(request.state, "body", b"")
    try:
        return await exchanged(url, request.method, target, body, headers, tls=tls)
    except (OSError, HTTPException) as error:
        raise Refusal(Code.FORWARDING_FAILED, f"Error while forwarding the request to the leader at {url}: {error}") from error
