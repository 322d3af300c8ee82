"""Sends HTTP requests to a registry, with failover between URLs and retries.

Every registry request is idempotent: registering a schema again returns the same id. After a connection failure or a status in `RETRIED`,
the client tries the next URL, and it backs off after each round. Redirects are not followed, because the credentials would be sent along.
An exchange is thread-safe and reuses its connections.
"""

from __future__ import annotations

import http.client
import json
import random
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, final

from odradek.base.backoff import Backoff
from odradek.base.dependency_errors import DependencyUnavailable
from odradek.base.errors import Misuse
from odradek.client.serialization import check_may_wait
from odradek.net.http_client import HttpClient
from odradek.net.registry_address import RegistryAddress
from odradek.serde.errors import RegistryUnreachable
from odradek.serde.registered_schema import Refusal

CONTENT_TYPE: Final = "application/vnd.schemaregistry.v1+json"
RETRIED: Final = frozenset({408, 429, 500, 502, 503, 504})
SUCCEEDED: Final = frozenset({200, 204, 207})
# A proxy's error page may be long, and its start is enough to identify it.
FOREIGN_TEXT_MAX: Final = 200


class _InvalidToken(Misuse, DependencyUnavailable):
    """No request can succeed with this token."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Patience:
    """Timeouts and retry settings."""

    connect_s: float = 10.0
    read_s: float = 30.0
    retries: int = 3
    pause_s: float = 1.0
    pause_s_max: float = 20.0


@final
class HttpExchange:
    """`authorization` is called for each request, and returns the Authorization header for a URL or None."""

    def __init__(
        self,
        addresses: Sequence[RegistryAddress],
        authorization: Callable[[RegistryAddress], str | None],
        *,
        headers: Mapping[str, str],
        patience: Patience,
        tls: ssl.SSLContext | None,
        rng: random.Random,
        proxy: tuple[str, int] | None = None,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._addresses = list(addresses)
        self._authorization = authorization
        self._headers = {"Accept": CONTENT_TYPE, "Content-Type": CONTENT_TYPE, **headers}
        self._patience = patience
        self._rng = rng
        self._sleep = sleep
        self._clients = {
            address: HttpClient(
                address.host,
                address.port,
                is_tls=address.is_tls,
                timeout_s=patience.read_s,
                connect_timeout_s=patience.connect_s,
                tls=tls,
                proxy=proxy,
                reuses_connections=True,
            )
            for address in addresses
        }

    def ask(self, method: str, path: str, body: object = None) -> Any | Refusal:
        """Returns the JSON response, or the registry's error.

        Raises:
            RegistryUnreachable: no URL returned a usable response.
            WouldWait: the caller is an event loop that can repeat the call in a thread.
        """
        check_may_wait()
        data = None if body is None else json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()
        reasons: dict[RegistryAddress, str] = {}
        for attempt in range(self._patience.retries + 1):
            if attempt:
                self._sleep(Backoff(self._patience.pause_s, self._patience.pause_s_max).jittered(attempt - 1, self._rng, 0.5, 1))
            for address in list(self._addresses):
                try:
                    status, content = self._exchange(address, method, path, data)
                except (OSError, http.client.HTTPException) as error:
                    reasons[address] = _told(error)
                    continue
                answer = _read(status, content)
                if not isinstance(answer, Refusal) or status not in RETRIED:
                    self._prefer(address)
                    return answer
                reasons[address] = str(answer)
        told = ", ".join(f"{address} ({reason})" for address, reason in reasons.items())
        raise RegistryUnreachable(f"cannot reach a schema registry at {told}; check schema.registry.url, and that the registry is running")

    def close(self) -> None:
        """Closes the idle connections. The exchange can still be used."""
        for client in self._clients.values():
            client.close()

    def _prefer(self, address: RegistryAddress) -> None:
        """Moves the URL that responded to the front, so that a URL that is down costs only one timeout."""
        if self._addresses[0] is not address:
            self._addresses = [address, *(other for other in self._addresses if other is not address)]

    def _exchange(self, address: RegistryAddress, method: str, path: str, data: bytes | None) -> tuple[int, bytes]:
        headers = dict(self._headers)
        if (authorization := self._authorization(address)) is not None:
            # http.client would put the whole header into its error message.
            if "\n" in authorization or "\r" in authorization:
                raise _InvalidToken("the bearer token contains a line break; strip it if the token was read from a file")
            headers["Authorization"] = authorization
        response = self._clients[address].request(method, address.prefix + path, data, headers)
        return response.status, response.body


def _read(status: int, content: bytes) -> Any | Refusal:
    """Parses a response. A body that is not JSON comes from a proxy or another kind of server."""
    if 300 <= status < 400:
        return Refusal(status, status, "this URL redirects: set schema.registry.url to its target")
    try:
        answer = json.loads(content) if content else None
    except ValueError:
        text = " ".join(content.decode(errors="replace").split())[:FOREIGN_TEXT_MAX]
        return Refusal(status, status, f"the response is not from a schema registry: {text!r}")
    if status in SUCCEEDED:
        return answer
    if isinstance(answer, dict) and "error_code" in answer:
        return Refusal(status, answer["error_code"], str(answer.get("message") or ""))
    return Refusal(status, status, f"HTTP status {status}")


def _told(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return "no response in time"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not accepted: {error.verify_message}"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror.lower()
    return str(error) or type(error).__name__
