"""Requests to a server that connectors write to or read from: several addresses, TLS, and patience while it is busy.

A request that may be sent twice goes on after a pause while the server says 429, 502, 503 or 504, or cannot be reached; each address has
its turn. A server's `Retry-After` counts, up to a minute.
"""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.errors import Misuse, OdradekError
from odradek.client.connection.secure_connector import tls_context
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS

try:
    import httpx
except ImportError:
    # Whoever lists connectors need not be able to run them all.
    httpx = None  # type: ignore[assignment]

BUSY: Final = frozenset({429, 502, 503, 504})
RETRY_AFTER_S_MAX: Final = 60.0
PAUSE_S_MAX: Final = 60.0
# A page of a proxy may be long; its beginning says which one it was.
SHOWN_MAX: Final = 300
_TLS_SETTINGS: Final = {row.name: row for row in SECURITY_SETTINGS if row.name.startswith("ssl.")}


@final
class ServerUnreachable(OdradekError):
    """No address has given a response that counts, however often it was tried."""


@dataclass(frozen=True, slots=True)
class Response:
    """What a server has said."""

    status: int
    content: bytes
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def shown(self) -> str:
        """Its beginning, for messages."""
        return " ".join(self.content.decode(errors="replace").split())[:SHOWN_MAX]


@dataclass(frozen=True, slots=True, kw_only=True)
class Patience:
    """How long one request may take, and how often it is sent again."""

    connect_s: float = 10.0
    read_s: float = 30.0
    retries: int = 5
    pause_s: float = 0.1


def tls_of(config: Mapping[str, str], prefix: str) -> ssl.SSLContext:
    """The settings of Kafka's clients for TLS, with a prefix.

    Raises:
        SettingError, Misuse: one is wrong.
    """
    given = {name.removeprefix(prefix): text for name, text in config.items() if name.startswith(f"{prefix}ssl.")}
    return tls_context(load_client_settings(_TLS_SETTINGS, given))


@final
class HttpServer:
    """`headers` go with each request; `user` and `password` too, if there are some."""

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        patience: Patience,
        headers: Mapping[str, str] | None = None,
        login: tuple[str, str] | None = None,
        tls: ssl.SSLContext | None = None,
        proxy: str | None = None,
        busy: frozenset[int] = BUSY,
        rng: random.Random | None = None,
    ) -> None:
        """Raises Misuse when there is no address, or something else in its place, or no library for HTTP."""
        if httpx is None:
            raise Misuse("connectors that speak HTTP need httpx: pip install 'odradek[connect]'")
        if not addresses:
            raise Misuse("there is no address")
        for address in addresses:
            if not address.startswith(("http://", "https://")):
                raise Misuse(f"{address!r} is no address: write it as http://127.0.0.1:9200")
        self._addresses = [address.rstrip("/") for address in addresses]
        self._patience = patience
        self._busy = busy
        self._rng = rng or random.Random()
        self._client = httpx.AsyncClient(
            headers=dict(headers or {}),
            auth=login,
            timeout=httpx.Timeout(patience.read_s, connect=patience.connect_s),
            # Loading the certificates of the world takes longer than starting a task.
            verify=(tls or True) if any(one.startswith("https") for one in addresses) else False,
            proxy=proxy,
            # What the environment says of proxies and .netrc is not part of a connector's configuration.
            trust_env=False,
            follow_redirects=False,
        )

    async def __aenter__(self) -> HttpServer:
        return self

    async def __aexit__(self, *reason: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connections."""
        await self._client.aclose()

    async def ask(
        self, method: str, path: str, body: bytes | None = None, *, headers: Mapping[str, str] | None = None, retries: int | None = None
    ) -> Response:
        """The server's response, whatever its status, but for those of `busy` while there is patience left.

        Raises:
            ServerUnreachable: there was none, or it was busy to the end.
        """
        told = ""
        retries = self._patience.retries if retries is None else retries
        for attempt in range(retries + 1):
            wanted_s = 0.0
            for address in list(self._addresses):
                try:
                    found = await self._client.request(method, address + path, content=body, headers=dict(headers or {}))
                except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
                    told = f"{address}: {str(error) or type(error).__name__}"
                    self._addresses.append(self._addresses.pop(0))
                    continue
                response = Response(found.status_code, found.content, found.headers)
                if response.status not in self._busy:
                    return response
                told = f"{address}: HTTP status {response.status} {response.shown}"
                wanted_s = max(wanted_s, _retry_after_s(response))
            if attempt < retries:
                await asyncio.sleep(max(wanted_s, self.pause_s(attempt)))
        raise ServerUnreachable(f"{told}; tried {retries + 1} times")

    def pause_s(self, attempt: int) -> float:
        """Before the next attempt: random, and twice as long at most each time."""
        return self._rng.uniform(0.5, 1) * min(self._patience.pause_s * 2.0 ** min(attempt, 30), PAUSE_S_MAX)


def _retry_after_s(response: Response) -> float:
    text = response.headers.get("retry-after", "").strip()
    return min(float(text), RETRY_AFTER_S_MAX) if text.isascii() and text.isdigit() else 0.0
