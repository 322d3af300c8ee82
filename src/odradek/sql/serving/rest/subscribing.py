"""GET /subscribe/NAME, which serves a subscription as server-sent events.

`EventSource` stops for good at any status but 200, and reconnects after a stream has ended. So only a request that cannot succeed gets
an error status. Any other error is an event.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import parse_qsl

from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.serving.rest.exchange import Disconnected, Exchange
from odradek.sql.serving.rest.http_errors import BAD_REQUEST, error_json, refusal
from odradek.sql.serving.rest.request_sessions import RequestSession
from odradek.sql.serving.sessions.engine import Engine
from odradek.sql.serving.subscriptions.events import MEDIA_TYPE, EventWriter
from odradek.sql.serving.subscriptions.readers import Readers
from odradek.sql.serving.subscriptions.subscriber import Subscriber, parse_subscription

SUBSCRIBE_PATH: Final = "/subscribe"
# The second header turns off the buffering of nginx.
_HEADERS: Final = ((b"cache-control", b"no-store"), (b"x-accel-buffering", b"no"))


class _Request(NamedTuple):
    name: str
    after: str | None
    allow_incomplete: bool


async def subscribe(engine: Engine, readers: Readers, exchange: Exchange) -> None:
    await exchange.while_connected(_serve(engine, readers, exchange, _parse_request(exchange)))


def _parse_request(exchange: Exchange) -> _Request:
    parameters = dict(parse_qsl(exchange.scope["query_string"].decode("latin-1"), keep_blank_values=True))
    after = parameters.pop("after", None)
    allow_incomplete = parameters.pop("allow_incomplete", "false")
    if parameters:
        raise refusal(BAD_REQUEST, f"Unknown parameter {min(parameters)[:100]!r}. A subscription has `after` and `allow_incomplete`.")
    if allow_incomplete not in ("true", "false"):
        raise refusal(BAD_REQUEST, "allow_incomplete must be true or false.")
    name = exchange.scope["path"].removeprefix(SUBSCRIBE_PATH).removeprefix("/")
    # A browser repeats its first URL when it reconnects, so the header is newer.
    return _Request(name, exchange.headers.get("last-event-id") or after, allow_incomplete == "true")


async def _serve(engine: Engine, readers: Readers, exchange: Exchange, request: _Request) -> None:
    session, events = engine.session(exchange.caller), EventWriter(exchange.write)
    statement = parse_subscription(session, request.name, allow_incomplete=request.allow_incomplete)
    subscriber = Subscriber(engine, readers, session, statement, request.after)
    listed = RequestSession(exchange, session)
    try:
        with (
            listed.running(statement.text),
            readers.counting(session.permissions),
            session.activity.new_query(statement, exchange.caller, session.registered) as query,
        ):
            query.is_subscription = True
            query.authorize = subscriber.reads.check
            if session.registered is not None:
                session.registered.is_timed = False
            async with session.showing_names(statement):
                await subscriber.authorize()
                await _start_response(exchange, events)
                await _run_with_keep_alive(subscriber, events)
    except Disconnected:
        raise
    except Exception as error:
        if not exchange.has_started:
            if not isinstance(error, Unavailable):
                raise
            await _start_response(exchange, events)
        await events.failure(error_json(error))
        await exchange.write(b"", is_last=True)


async def _start_response(exchange: Exchange, events: EventWriter) -> None:
    exchange.response_headers += _HEADERS
    await exchange.start(MEDIA_TYPE)
    await events.start()


async def _run_with_keep_alive(subscriber: Subscriber, events: EventWriter) -> None:
    async def keep_alive() -> None:
        # The subscriber's next write fails in the same way.
        with suppress(Disconnected):
            await events.keep_alive()

    keeping_alive = asyncio.create_task(keep_alive(), name="sql keep-alive")
    try:
        await subscriber.run(events)
    finally:
        keeping_alive.cancel()
