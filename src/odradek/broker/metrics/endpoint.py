"""A minimal HTTP/1.1 server on a dedicated port. It serves `GET /metrics` for Prometheus, health probes, or both.

Each connection serves one request, which is limited in size and time. Scrapes share the event loop with Kafka clients, so at most
`SCRAPES_MAX` run concurrently and the others get 503.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Callable, Mapping
from http import HTTPStatus
from typing import Final, final

from odradek.base.errors import StartRefused
from odradek.base.prometheus import CONTENT_TYPE
from odradek.broker.background import Tasks
from odradek.broker.metrics.address import MetricsAddress
from odradek.net.loopback import EVERY_ADDRESS
from odradek.net.origins import is_allowed_host, is_cross_origin, is_from_browser
from odradek.net.port_overlap import reject_overlap

log = logging.getLogger("odradek.broker.metrics_endpoint")

PATH: Final = "/metrics"
SCRAPES_MAX: Final = 4
# Scrapes beyond `SCRAPES_MAX` get 503; connections beyond this are closed unread.
CONNECTIONS_MAX: Final = 16
# The timeout for a peer that sends nothing or does not read the response.
EXCHANGE_S_MAX: Final = 30.0
HEAD_BYTES_MAX: Final = 8 << 10

Text = Callable[[], AsyncIterator[bytes]]


@final
class MetricsEndpoint:
    """Binds its port on construction, and serves between `open` and `close`."""

    def __init__(self, address: MetricsAddress, probes: Mapping[str, Callable[[], str | None]] | None = None) -> None:
        """`probes` maps paths to probes. A probe returns the reason for its failure, or None.

        Raises:
            StartRefused: the address cannot be bound.
        """
        self._probes = probes or {}
        self._host = address.host
        try:
            self._socket = _listen(address)
        except OSError as error:
            reason = (error.strerror or str(error)).lower()
            if probes:
                raise StartRefused(f"cannot listen on {address.host}:{address.port} for health probes: {reason}") from error
            raise StartRefused(f"cannot listen on {address.host}:{address.port} for metrics: {reason}") from error
        self._socket.setblocking(False)
        self._server: asyncio.Server | None = None
        self._is_closed = False
        self._exchanges: dict[asyncio.Task[None], asyncio.StreamWriter] = {}

    @property
    def url(self) -> str:
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"http://{host}:{self._socket.getsockname()[1]}{PATH}"

    async def open(self, tasks: Tasks, text: Text | None = None, probes: Mapping[str, Callable[[], str | None]] | None = None) -> None:
        """Start serving, in tasks owned by `tasks`. `text` yields the metrics, and `probes` are served next to them."""
        self._probes = probes or self._probes

        def begin(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if self._probes and len(self._exchanges) >= CONNECTIONS_MAX:
                # Idle connections must not make the liveness probe fail, so the oldest one is dropped.
                self._exchanges.pop(next(iter(self._exchanges))).transport.abort()
            if self._is_closed or len(self._exchanges) >= CONNECTIONS_MAX:
                writer.transport.abort()
                return
            exchange = tasks.create_task(self._exchange(reader, writer, text), name="metrics")
            self._exchanges[exchange] = writer
            exchange.add_done_callback(lambda ended: self._exchanges.pop(ended, None))

        # Without a free file descriptor, asyncio schedules `backlog` retries for each failure, so the retries would multiply.
        self._server = await asyncio.start_server(begin, sock=self._socket, limit=HEAD_BYTES_MAX, backlog=1)
        self._socket.listen()

    def close(self) -> None:
        """Stop serving."""
        if self._server is not None:
            self._server.close()
        self._socket.close()
        self._is_closed = True
        for exchange, writer in list(self._exchanges.items()):
            exchange.cancel()
            # A task cancelled before its first step would not close its connection.
            writer.transport.abort()

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, text: Text | None) -> None:
        try:
            async with asyncio.timeout(EXCHANGE_S_MAX):
                status, path, has_body = await self._read_request(reader, has_metrics=text is not None)
                failure = self._probes[path]() if path in self._probes else None
                writer.write(_head(status if failure is None else HTTPStatus.SERVICE_UNAVAILABLE))
                if status is HTTPStatus.FORBIDDEN:
                    writer.write(b"Forbidden; a browser must open this page directly, by IP address or by this machine's name\n")
                elif status is not HTTPStatus.OK:
                    hint = f"the probes are {' and '.join(self._probes)}" if text is None else f"metrics are at {PATH}"
                    writer.write(f"{status.phrase}; {hint}\n".encode())
                elif has_body and path in self._probes:
                    writer.write(f"{failure or 'ok'}\n".encode())
                elif has_body and text is not None:
                    async for piece in text():
                        writer.write(piece)
                        await writer.drain()
            # The transport flushes its buffer before it closes.
            writer.close()
        except (OSError, TimeoutError) as error:
            log.debug("client did not read the metrics response", extra={"reason": str(error) or type(error).__name__})
            writer.transport.abort()

    async def _read_request(self, reader: asyncio.StreamReader, *, has_metrics: bool) -> tuple[HTTPStatus, str, bool]:
        """Read the request, and return the response status, the path of a valid request, and whether to send a body."""
        try:
            head = await reader.readuntil(b"\r\n\r\n")
        except asyncio.LimitOverrunError:
            return HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE, "", True
        except asyncio.IncompleteReadError:
            return HTTPStatus.BAD_REQUEST, "", True
        method, _, rest = head.split(b"\r\n", 1)[0].decode("latin-1").partition(" ")
        target, _, version = rest.partition(" ")
        if not version.startswith("HTTP/1."):
            return HTTPStatus.BAD_REQUEST, "", True
        if method not in ("GET", "HEAD"):
            return HTTPStatus.METHOD_NOT_ALLOWED, "", True
        if self._is_from_another_site(head):
            return HTTPStatus.FORBIDDEN, "", True
        path = target.partition("?")[0]
        if path not in self._probes and not (has_metrics and path == PATH):
            return HTTPStatus.NOT_FOUND, "", True
        if path == PATH and len(self._exchanges) > SCRAPES_MAX:
            return HTTPStatus.SERVICE_UNAVAILABLE, "", True
        return HTTPStatus.OK, path, method == "GET"

    def _is_from_another_site(self, head: bytes) -> bool:
        """Scrapers may use any host name. A browser that uses an unknown one may be a victim of DNS rebinding."""
        lines = (line.partition(":") for line in head.decode("latin-1").split("\r\n")[1:])
        headers = {name.lower(): text.strip() for name, _, text in lines}
        if is_from_browser(headers) and not is_allowed_host(headers.get("host", ""), (self._host.lower(), socket.gethostname().lower())):
            return True
        return is_cross_origin(headers, is_link=headers.get("sec-fetch-dest") == "document")


def _listen(address: MetricsAddress) -> socket.socket:
    host = address.host
    if host == EVERY_ADDRESS:
        if socket.has_dualstack_ipv6():
            return socket.create_server(("::", address.port), family=socket.AF_INET6, dualstack_ipv6=True)
        host = "0.0.0.0"
    family, _, _, _, where = socket.getaddrinfo(host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)[0]
    reject_overlap(str(where[0]), address.port)
    return socket.create_server(where[:2], family=family)


def _head(status: HTTPStatus) -> bytes:
    lines = [
        f"HTTP/1.1 {status.value} {status.phrase}",
        f"Content-Type: {CONTENT_TYPE}",
        "Connection: close",
        *(["Allow: GET, HEAD"] if status is HTTPStatus.METHOD_NOT_ALLOWED else []),
    ]
    return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")
