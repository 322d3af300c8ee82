"""Requests to the HTTP services of a platform, any of which may be frozen.

    connect = Service(CONNECT, [Server("http://127.0.0.1:8083")])
    response = await connect.servers[0].request("/readyz", timeout_s=1.5)

The command line has no asynchronous HTTP client, so each request runs in a daemon thread. Cancelling it returns immediately, and a
thread that hangs in a DNS lookup does not delay the exit.
"""

from __future__ import annotations

import asyncio
import json
import ssl
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeVar, final
from urllib.parse import unquote, urlsplit

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.net.http_client import HttpClient, HttpResponse
from odradek.net.loopback import is_private
from odradek.web.access.access import basic_authorization

T = TypeVar("T")


class ServiceKind(NamedTuple):
    """`start` is the command that runs it, and `inspect` one that shows what it is doing. That one takes its URL with `url_option`."""

    name: str
    title: str
    start: Sequence[str]
    inspect: Sequence[str]
    url_option: str | None = None
    # The route that reports the service's Kafka cluster, and the path of its id in the response.
    identity: tuple[str, Sequence[str | int]] | None = None


REGISTRY: Final = ServiceKind(
    "registry",
    "The schema registry",
    ("registry",),
    ("cluster", "status"),
    identity=("/v1/metadata/id", ("scope", "clusters", "kafka-cluster")),
)
CONNECT: Final = ServiceKind("connect", "Connect", ("connect", "run"), ("connect", "list"), "--url", ("/", ("kafka_cluster_id",)))
SQL: Final = ServiceKind(
    "sql", "The SQL server", ("sql", "serve"), ("sql", "-e", "SHOW QUERIES"), "--server", ("/info", ("KsqlServerInfo", "kafkaClusterId"))
)
CONSOLE: Final = ServiceKind("console", "The console", ("console",), ("cluster", "status"))
REST: Final = ServiceKind("rest", "The REST proxy", ("rest",), ("cluster", "status"), identity=("/v3/clusters", ("data", 0, "cluster_id")))
STREAMS: Final = ServiceKind("streams", "The Streams instance", ("group", "list", "--lag"), ("group", "list", "--lag"))
MIRROR: Final = ServiceKind("mirror", "The mirror", ("cluster", "status"), ("cluster", "status"))


@final
@dataclass(frozen=True, slots=True)
class Server:
    """Credentials in `address` take precedence over `authorization`, which is sent only over HTTPS or loopback."""

    address: str = field(repr=False)
    tls: ssl.SSLContext | None = None
    authorization: str | None = field(default=None, repr=False)

    @property
    def url(self) -> str:
        """The address without credentials."""
        parts = urlsplit(self.address)
        return parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl().rstrip("/")

    async def request(self, target: str, body: object = None, *, timeout_s: float) -> HttpResponse:
        """Send a GET, or a POST if there is a `body`. Raises OSError, HTTPException, and ValueError for an invalid address."""
        parts = urlsplit(self.address)
        headers = {"Accept": "application/json, */*;q=0.5"}
        if parts.username is not None:
            headers["Authorization"] = basic_authorization(unquote(parts.username), unquote(parts.password or ""))
        elif self.authorization is not None and is_private(self.address):
            headers["Authorization"] = self.authorization
        method, content = "GET", None
        if body is not None:
            method, content = "POST", json.dumps(body).encode()
            headers["Content-Type"] = "application/json"
            headers |= OWN_CLIENT_HEADERS
        client = HttpClient(parts.hostname or "", parts.port, is_tls=parts.scheme == "https", timeout_s=timeout_s, tls=self.tls)
        return await in_daemon_thread(lambda: client.request(method, parts.path.rstrip("/") + target, content, headers))


@final
@dataclass(frozen=True, slots=True)
class Service:
    """`is_guessed` if nothing configures the service, so that `servers` has only its default address, if any."""

    kind: ServiceKind
    servers: Sequence[Server]
    is_guessed: bool = False


async def in_daemon_thread(work: Callable[[], T]) -> T:
    result: Future[T] = Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=run, name="health request", daemon=True).start()
    return await asyncio.wrap_future(result)
