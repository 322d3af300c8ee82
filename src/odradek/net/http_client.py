"""The blocking HTTP client for Odradek's own services: the registry client, the command line and forwarding to a leader.

It uses only the standard library, because these callers must work without extras and start quickly. It never follows redirects, which
would send the credentials along. Connectors, which talk to arbitrary servers, use httpx.
"""

from __future__ import annotations

import os
import ssl
import threading
from collections.abc import Mapping
from http.client import BadStatusLine, HTTPConnection, HTTPException, HTTPMessage, HTTPSConnection
from typing import Final, NamedTuple, final

from odradek.net.default_tls import default_context

# Even a large schema is about a megabyte.
RESPONSE_BYTES_MAX: Final = 64 << 20
# Additional connections are closed after one request.
IDLE_CONNECTIONS_MAX: Final = 8


class HttpResponse(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes


@final
class HttpClient:
    """A thread-safe client for one server.

    With `reuses_connections`, a request that finds its connection closed is sent again, so every request must be idempotent.
    """

    def __init__(
        self,
        host: str,
        port: int | None,
        *,
        is_tls: bool,
        timeout_s: float,
        connect_timeout_s: float | None = None,
        tls: ssl.SSLContext | None = None,
        proxy: tuple[str, int] | None = None,
        reuses_connections: bool = False,
    ) -> None:
        self._host, self._port = host, port
        self._is_tls, self._tls = is_tls, tls
        self._proxy = proxy
        # A proxy gets plain requests with the whole URL as their target, and tunnels TLS.
        authority = (f"[{host}]" if ":" in host else host) + ("" if port is None else f":{port}")
        self._target_prefix = f"http://{authority}" if proxy is not None and not is_tls else ""
        self._timeout_s = timeout_s
        self._connect_timeout_s = timeout_s if connect_timeout_s is None else connect_timeout_s
        self._idle_max = IDLE_CONNECTIONS_MAX if reuses_connections else 0
        self._idle: list[HTTPConnection] = []
        self._lock = threading.Lock()
        self._pid = os.getpid()

    def request(self, method: str, target: str, body: bytes | None, headers: Mapping[str, str]) -> HttpResponse:
        """Send a request and read the whole response.

        Raises:
            OSError, HTTPException: the server is unreachable, does not speak HTTP, or sent more than `RESPONSE_BYTES_MAX`.
        """
        if self._pid != os.getpid():
            # A forked child that used its parent's connection could read the response to another process's request.
            self._lock = threading.Lock()
            self.close()
            self._pid = os.getpid()
        while True:
            with self._lock:
                reused = self._idle.pop() if self._idle else None
            connection = reused or self._connect()
            try:
                connection.request(method, self._target_prefix + target, body, dict(headers))
                response = connection.getresponse()
                content = response.read(RESPONSE_BYTES_MAX + 1)
                if len(content) > RESPONSE_BYTES_MAX:
                    raise HTTPException(f"the response is larger than {RESPONSE_BYTES_MAX} bytes")
                # A bounded read returns what it got instead of raising IncompleteRead.
                if response.length:
                    raise HTTPException(f"the connection was closed {response.length} bytes before the end of the response")
            except BaseException as error:
                connection.close()
                # Servers close idle connections, and the client notices only when it reuses one.
                if reused is not None and isinstance(error, ConnectionError | BadStatusLine):
                    continue
                raise
            self._release(connection, is_reusable=not response.will_close)
            return HttpResponse(response.status, response.headers, content)

    def close(self) -> None:
        """Close the idle connections. The client can still be used."""
        with self._lock:
            idle, self._idle = self._idle, []
        for connection in idle:
            connection.close()

    def _connect(self) -> HTTPConnection:
        host, port = self._proxy or (self._host, self._port)
        connection: HTTPConnection
        if self._is_tls:
            connection = HTTPSConnection(host, port, timeout=self._connect_timeout_s, context=self._tls or default_context())
            if self._proxy is not None:
                connection.set_tunnel(self._host, self._port)
        else:
            connection = HTTPConnection(host, port, timeout=self._connect_timeout_s)
        connection.connect()
        connection.sock.settimeout(self._timeout_s)
        return connection

    def _release(self, connection: HTTPConnection, *, is_reusable: bool) -> None:
        with self._lock:
            if is_reusable and len(self._idle) < self._idle_max:
                self._idle.append(connection)
                return
        connection.close()
