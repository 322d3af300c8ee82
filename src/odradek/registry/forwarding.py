"""Forwards a write to the leader and returns the leader's response unchanged."""

from __future__ import annotations

import asyncio
from http.client import HTTPException
from typing import Final

from starlette.requests import Request

from odradek.registry.core.refusal import Code, Refusal
from odradek.registry.leadership import LedElsewhere
from odradek.web.access.caller import OWNER_HEADER
from odradek.web.application import REQUEST_ID, Reply
from odradek.web.exchange import exchanged
from odradek.web.refusal import HttpRefusal

# Marks a forwarded request, so that two registries that each consider the other the leader do not forward it in a loop.
FORWARDED: Final = "X-Forward"
# The sender's topic. A registry of another topic may have taken over the address of a leader that has stopped.
FORWARDED_TOPIC: Final = "X-Forward-Topic"
HANDED_ON: Final = ("content-type", "accept", "authorization", OWNER_HEADER, "confluent-accept-unknown-properties")


def check_topic(request: Request, topic: str) -> None:
    """Raises HttpRefusal if a registry of another topic has forwarded the request."""
    if (wanted := request.headers.get(FORWARDED_TOPIC, topic)) != topic:
        raise HttpRefusal(500, f"Leader not known: this registry does not serve the topic {wanted}", error_code=Code.LEADER_UNKNOWN)


async def forwarded(request: Request, leader: LedElsewhere) -> Reply:
    """Forward a request and return the leader's response.

    Raises:
        Refusal: the leader is unreachable or was replaced before it responded, or the request has already been forwarded once.
    """
    url = leader.url
    if request.headers.get(FORWARDED) is not None:
        raise Refusal(Code.LEADER_UNKNOWN, f"Leader not known: the request was forwarded to this registry, but its leader is {url}")
    headers = {name: text for name in HANDED_ON if (text := request.headers.get(name)) is not None}
    headers |= {FORWARDED: "true", FORWARDED_TOPIC: leader.topic, REQUEST_ID: request.state.request_id}
    query = request.scope["query_string"].decode("latin-1")
    target = request.scope["path"] + (f"?{query}" if query else "")
    body: bytes = getattr(request.state, "body", b"")
    exchange = asyncio.create_task(exchanged(url, request.method, target, body, headers, tls=leader.tls))
    # A machine that vanishes closes no connection, so the election is the first sign of its loss.
    election = asyncio.create_task(leader.replaced.wait())
    try:
        await asyncio.wait((exchange, election), return_when=asyncio.FIRST_COMPLETED)
        if not exchange.done():
            # The old leader may have stored the change, and deleting the latest version twice would delete two.
            raise ConnectionError("it was replaced before it responded; check whether the change was stored, and retry")
        return exchange.result()
    except (OSError, HTTPException) as error:
        raise Refusal(Code.FORWARDING_FAILED, f"Error while forwarding the request to the leader at {url}: {error}") from error
    finally:
        exchange.cancel()
        election.cancel()
