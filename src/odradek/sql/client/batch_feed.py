"""Receives the batches of a subscription, and reconnects at the position of the last one. It runs on one event loop."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from ssl import SSLContext
from typing import Any, Final, Generic, final
from urllib.parse import quote, urlencode

import msgspec

from odradek.base.backoff import Backoff
from odradek.sql.client.batches import Batch, BatchDecoder, Event, RowT
from odradek.sql.client.event_stream import EventStream, Rejected
from odradek.sql.client.missing_routes import lacks_route
from odradek.sql.client.server_address import ServerUnreachable, error_of
from odradek.sql.errors import SqlError

log = logging.getLogger("odradek.sql")

_RETRIES_S: Final = Backoff(0.05, 3.0)
# The statuses of a server, or of its proxy, that is not available.
_UNAVAILABLE: Final = frozenset({HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT})


@dataclass(frozen=True, slots=True, kw_only=True)
class FeedRequest:
    urls: list[str]
    tls: SSLContext | None
    headers: Mapping[str, str]
    name: str
    allow_incomplete: bool
    reconnect_timeout_s: float | None

    def target(self, after: str | None) -> str:
        parameters = {"after": after or "", "allow_incomplete": "true" if self.allow_incomplete else ""}
        query = urlencode({name: value for name, value in parameters.items() if value})
        return f"/subscribe/{quote(self.name, safe='')}?{query}".removesuffix("?")


@final
class BatchFeed(Generic[RowT]):
    def __init__(self, request: FeedRequest, model: type[RowT], after: str | None) -> None:
        # A batch stays here until the caller takes it, so that a cancelled call cannot lose it.
        self.batch: Batch[RowT] | None = None
        self._request = request
        self._model = model
        self._position = after
        self._warnings: list[str] | None = None
        self._connection: asyncio.Task[EventStream] | None = None
        self._decoder: BatchDecoder[RowT] | None = None
        self._has_connected = False
        self._url_index = 0
        # The attempts that have failed since the last batch, and the time of the first one.
        self._failure_count = 0
        self._failed_s = 0.0
        self._retry_s = 0.0

    async def fill(self) -> None:
        """Wait until there is a `batch`. Raises SqlError, and the errors of the model."""
        while self.batch is None:
            try:
                if self._connection is None:
                    self._connection = asyncio.create_task(self._connect(), name="connect a subscription")
                # A caller's short timeouts must not keep cancelling the attempt.
                stream = await asyncio.shield(self._connection)
                self._on_event(await stream.next_event())
            except OSError as error:
                self._on_failure(self._unreachable(str(error) or "the connection has timed out"))
            except Rejected as rejection:
                error_of_response = self._error_of_response(rejection)
                if not self._is_retriable(rejection.status):
                    raise error_of_response from None
                self._on_failure(error_of_response)

    def disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is None or connection.cancel() or connection.cancelled():
            return
        if connection.exception() is None:
            connection.result().close()

    @property
    def _url(self) -> str:
        return self._request.urls[self._url_index]

    async def _connect(self) -> EventStream:
        await asyncio.sleep(self._retry_s - asyncio.get_running_loop().time())
        request = self._request
        return await EventStream.open(self._url, request.target(self._position), request.headers, request.tls)

    def _on_event(self, event: Event) -> None:
        self._has_connected = True
        if event.name == "columns":
            self._decoder = BatchDecoder(event.data, self._model)
        elif event.name in ("snapshot", "changes"):
            assert self._decoder is not None
            self._failure_count = 0
            self._on_batch(self._decoder.batch(event))
        elif event.name == "failure":
            body = msgspec.json.decode(event.data)
            if not self._is_retriable(body["error_code"] // 100):
                raise error_of(body)
            self._on_failure(error_of(body))

    def _is_retriable(self, status: int) -> bool:
        """After a reconnect, a server that is full may still be counting the lost connection."""
        has_batches = self._warnings is not None
        return status in _UNAVAILABLE or (has_batches and status == HTTPStatus.TOO_MANY_REQUESTS)

    def _on_batch(self, batch: Batch[RowT]) -> None:
        if batch.warnings and not self._warnings:
            extra = {"view": self._request.name}
            log.warning("the result of a subscription has warnings (%s): %s", self._request.name, " ".join(batch.warnings), extra=extra)
        # The server confirms each reconnect with a batch, which may have nothing new.
        if batch.is_snapshot or batch.inserted or batch.updated or batch.deleted or batch.warnings != self._warnings:
            self.batch = batch
        self._position, self._warnings = batch.position, batch.warnings

    def _on_failure(self, error: SqlError) -> None:
        """Schedule the next attempt, or raise the error. Before the first connection, each server gets one attempt."""
        self.disconnect()
        request, now_s = self._request, asyncio.get_running_loop().time()
        if not self._failure_count:
            self._failed_s = now_s
        self._failure_count += 1
        if not self._has_connected and self._failure_count >= len(request.urls):
            raise error
        if request.reconnect_timeout_s is not None and self._has_connected and now_s - self._failed_s >= request.reconnect_timeout_s:
            raise error
        if self._failure_count == 1 and self._has_connected:
            log.warning("a subscription is reconnecting to its server (%s): %s", request.name, error, extra={"view": request.name})
        self._url_index = (self._url_index + 1) % len(request.urls)
        self._retry_s = now_s + _RETRIES_S.delay(self._failure_count // len(request.urls)) * random.uniform(0.5, 1)

    def _unreachable(self, reason: str) -> ServerUnreachable:
        return ServerUnreachable(f"The SQL server at {self._url} is not available: {reason}")

    def _error_of_response(self, rejection: Rejected) -> SqlError:
        try:
            body = msgspec.json.decode(rejection.body, type=dict[str, Any])
        except msgspec.DecodeError:
            return self._unreachable(f"it has responded with {rejection}, and not with events")
        error = error_of(body)
        if lacks_route(error):
            error.hint = f"The SQL server at {self._url} has no subscriptions. It must run this release of Odradek."
        return error
