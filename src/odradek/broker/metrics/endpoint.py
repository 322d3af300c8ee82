"""A minimal HTTP/1.1 server on a dedicated port. It serves `GET /metrics` for Prometheus, health probes, or both.

Each connection serves one request, which is limited in size and time. Scrapes share the event loop with Kafka clients, so at most
`SCRAPES_MAX` run concurrently and the others get 503.

A partition has 13 series, so a large node's text has tens of megabytes. It is compressed if the scraper accepts gzip, as Prometheus does,
and `/metrics?partitions=false` omits those series.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import zlib
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Final, NamedTuple, final
from urllib.parse import parse_qs

from odradek.base.errors import StartRefused
from odradek.base.prometheus import CONTENT_TYPE, Family, exposition
from odradek.broker.background import Tasks
from odradek.broker.metrics.address import MetricsAddress
from odradek.net.loopback import EVERY_ADDRESS
from odradek.net.origins import is_allowed_host, is_cross_origin, is_from_browser
from odradek.net.port_overlap import reject_overlap

log = logging.getLogger(__name__)

PATH: Final = "/metrics"
SCRAPES_MAX: Final = 4
# Scrapes beyond `SCRAPES_MAX` get 503; connections beyond this are closed unread.
CONNECTIONS_MAX: Final = 16
# The timeout for a peer that sends nothing or does not read the response.
EXCHANGE_S_MAX: Final = 30.0
HEAD_BYTES_MAX: Final = 8 << 10
_GZIP_WINDOW_BITS: Final = 16 + zlib.MAX_WBITS

Sources = Sequence[Callable[[], AsyncIterator[Family]]]


class _Request(NamedTuple):
    """`path` is empty unless the status is OK."""

    status: HTTPStatus
    path: str = ""
    has_body: bool = True
    has_partitions: bool = True
    is_compressed: bool = False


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
                raise StartRefused(
                    f"cannot listen on {address.host}:{address.port} for health probes: {reason}; choose another port with --health-port"
                ) from error
            raise StartRefused(
                f"cannot listen on {address.host}:{address.port} for metrics: {reason}; choose another port with --metrics-port"
            ) from error
        self._socket.setblocking(False)
        self._server: asyncio.Server | None = None
        self._is_closed = False
        self._exchanges: dict[asyncio.Task[None], asyncio.StreamWriter] = {}

    @property
    def url(self) -> str:
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"http://{host}:{self._socket.getsockname()[1]}{PATH}"

    async def open(
        self, tasks: Tasks, sources: Sources | None = None, probes: Mapping[str, Callable[[], str | None]] | None = None
    ) -> None:
        """Start serving, in tasks owned by `tasks`. `sources` yield the metrics, and `probes` are served next to them."""
        self._probes = probes or self._probes

        def begin(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if self._probes and len(self._exchanges) >= CONNECTIONS_MAX:
                # Idle connections must not make the liveness probe fail, so the oldest one is dropped.
                self._exchanges.pop(next(iter(self._exchanges))).transport.abort()
            if self._is_closed or len(self._exchanges) >= CONNECTIONS_MAX:
                writer.transport.abort()
                return
            exchange = tasks.create_task(self._exchange(reader, writer, sources), name="metrics")
            self._exchanges[exchange] = writer
            exchange.add_done_callback(lambda ended: self._exchanges.pop(ended, None))

        # Without a free file descriptor, asyncio schedules `backlog + 1` retries for each failure, so the retries would multiply.
        self._server = await asyncio.start_server(begin, sock=self._socket, limit=HEAD_BYTES_MAX, backlog=0)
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

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, sources: Sources | None) -> None:
        try:
            async with asyncio.timeout(EXCHANGE_S_MAX):
                status, path, has_body, has_partitions, is_compressed = await self._read_request(reader, has_metrics=sources is not None)
                failure = self._probes[path]() if path in self._probes else None
                writer.write(_head(status if failure is None else HTTPStatus.SERVICE_UNAVAILABLE, is_compressed=is_compressed))
                if status is HTTPStatus.FORBIDDEN:
                    writer.write(b"Forbidden; a browser must open this page directly, by IP address or by this machine's name\n")
                elif status is not HTTPStatus.OK:
                    hint = f"the probes are {' and '.join(self._probes)}" if sources is None else f"metrics are at {PATH}"
                    if status is HTTPStatus.BAD_REQUEST and sources is not None:
                        hint += ", with an optional partitions=true or partitions=false"
                    writer.write(f"{status.phrase}; {hint}\n".encode())
                elif has_body and path in self._probes:
                    writer.write(f"{failure or 'ok'}\n".encode())
                elif has_body and sources is not None:
                    text = exposition(sources, has_partitions=has_partitions)
                    async for piece in _compressed(text) if is_compressed else text:
                        writer.write(piece)
                        await writer.drain()
            # The transport flushes its buffer before it closes.
            writer.close()
        except (OSError, TimeoutError) as error:
            log.debug("client did not read the metrics response", extra={"reason": str(error) or type(error).__name__})
            writer.transport.abort()

    async def _read_request(self, reader: asyncio.StreamReader, *, has_metrics: bool) -> _Request:
        try:
            head = await reader.readuntil(b"\r\n\r\n")
        except asyncio.LimitOverrunError:
            return _Request(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
        except asyncio.IncompleteReadError:
            return _Request(HTTPStatus.BAD_REQUEST)
        method, _, rest = head.split(b"\r\n", 1)[0].decode("latin-1").partition(" ")
        target, _, version = rest.partition(" ")
        if not version.startswith("HTTP/1."):
            return _Request(HTTPStatus.BAD_REQUEST)
        if method not in ("GET", "HEAD"):
            return _Request(HTTPStatus.METHOD_NOT_ALLOWED)
        lines = (line.partition(":") for line in head.decode("latin-1").split("\r\n")[1:])
        headers = {name.lower(): text.strip() for name, _, text in lines}
        if self._is_from_another_site(headers):
            return _Request(HTTPStatus.FORBIDDEN)
        path, _, query = target.partition("?")
        if path not in self._probes and not (has_metrics and path == PATH):
            return _Request(HTTPStatus.NOT_FOUND)
        if path == PATH and len(self._exchanges) > SCRAPES_MAX:
            return _Request(HTTPStatus.SERVICE_UNAVAILABLE)
        if path in self._probes:
            return _Request(HTTPStatus.OK, path, method == "GET")
        partitions = parse_qs(query).get("partitions", ["true"])
        if partitions not in (["true"], ["false"]):
            return _Request(HTTPStatus.BAD_REQUEST)
        return _Request(HTTPStatus.OK, path, method == "GET", partitions == ["true"], _accepts_gzip(headers.get("accept-encoding", "")))

    def _is_from_another_site(self, headers: Mapping[str, str]) -> bool:
        """Scrapers may use any host name. A browser that uses an unknown one may be a victim of DNS rebinding."""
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


def _accepts_gzip(accept_encoding: str) -> bool:
    """A quality of 0 rejects an encoding (RFC 9110, 12.5.3)."""
    choices = (choice.partition(";q=") for choice in accept_encoding.lower().replace(" ", "").split(","))
    return any(name == "gzip" and (not quality or quality.strip("0.")) for name, _, quality in choices)


async def _compressed(pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    compressor = zlib.compressobj(zlib.Z_BEST_SPEED, wbits=_GZIP_WINDOW_BITS)
    async for piece in pieces:
        if output := compressor.compress(piece):
            yield output
    yield compressor.flush()


def _head(status: HTTPStatus, *, is_compressed: bool) -> bytes:
    lines = [
        f"HTTP/1.1 {status.value} {status.phrase}",
        f"Content-Type: {CONTENT_TYPE}",
        "Connection: close",
        *(["Content-Encoding: gzip"] if is_compressed else []),
        *(["Allow: GET, HEAD"] if status is HTTPStatus.METHOD_NOT_ALLOWED else []),
    ]
    return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")
