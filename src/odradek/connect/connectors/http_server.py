"""The HTTP client for connectors, with failover between addresses, TLS and retries.

A request is retried with backoff, on each address in turn, while the server is unreachable or returns 429, 502, 503 or 504. It must
therefore be safe to repeat. `Retry-After` is honored up to one minute.
"""

from __future__ import annotations

import asyncio
import random
import re
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, final
from urllib.parse import unquote, urlsplit

from odradek.base.backoff import Backoff
from odradek.base.errors import Misuse, OdradekError, SettingError
from odradek.base.install_hint import install_command
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.connect.plugin.settings import setting_family
from odradek.connect.plugin.tls import Tls, TlsSettings
from odradek.net.client_tls import tls_context
from odradek.net.renewing_tls import RenewingContext

try:
    import httpx
except ImportError:
    # Listing the connectors must work without their optional dependencies.
    httpx = None  # type: ignore[assignment]

BUSY: Final = frozenset({429, 502, 503, 504})
RETRY_AFTER_S_MAX: Final = 60.0
PAUSE_S_MAX: Final = 60.0
# A proxy's error page may be long, and its start is enough to identify it.
SHOWN_MAX: Final = 300
READ_TIMEOUTS_PER_REQUEST: Final = 20
REDIRECTS_MAX: Final = 5
_TLS_SETTINGS: Final = {row.name: row for row in SECURITY_SETTINGS if row.name.startswith("ssl.")}


@final
class ServerUnreachable(OdradekError):
    """No address returned a usable response, even after all retries. `status` is that of the last attempt, if it got a response."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response."""

    status: int
    content: bytes
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def shown(self) -> str:
        """The start of the body, for error messages."""
        return " ".join(self.content.decode(errors="replace").split())[:SHOWN_MAX]


@dataclass(frozen=True, slots=True, kw_only=True)
class Patience:
    """The timeouts and the retry policy of a request."""

    connect_s: float = 10.0
    read_s: float = 30.0
    retries: int = 5
    pause_s: float = 0.1

    @property
    def total_s(self) -> float:
        """`read_s` limits each silence, so it alone would never end a response that trickles."""
        return self.connect_s + self.read_s * READ_TIMEOUTS_PER_REQUEST


def shown_url(url: str) -> str:
    """A URL without its credentials and its query, for messages."""
    return without_credentials(url).partition("?")[0]


def without_credentials(url: str) -> str:
    """A URL without `user:password@`."""
    return re.sub(r"(?<=//)[^/?#]*@|^[^/?#]*@", "", url, count=1)


def tls_stores(prefix: str) -> Any:
    """The settings field for a Java connector's trust store and key store."""
    return setting_family("The `ssl.*` settings of Kafka's clients, with PEM stores; an alternative to `tls.*`.", name=f"{prefix}ssl.*")


def tls_of(settings: TlsSettings, stores: Mapping[str, str], addresses: Sequence[str]) -> ssl.SSLContext | None:
    """The context for `https` addresses, from `tls.*` or from the settings of `tls_stores`; None if there is no such address.

    Raises:
        SettingError, Misuse: a setting is invalid, or it contradicts the scheme of an address.
    """
    is_encrypted = [address.startswith("https") for address in addresses]
    if not settings.has_tls_settings:
        given = {name[name.index("ssl.") :]: text for name, text in stores.items()}
        return tls_context(load_client_settings(_TLS_SETTINGS, given)) if any(is_encrypted) else None
    if stores:
        raise SettingError(f"use either the tls.* settings or {', '.join(stores)}, not both")
    tls = settings.tls_over(Tls(mode="verify-full" if any(is_encrypted) else "disable"))
    for one in is_encrypted:
        tls.check_scheme(is_encrypted=one)
    return RenewingContext(tls.context, (tls.ca_file, tls.certificate_file, tls.key_file)) if any(is_encrypted) else None


def tls_problems(settings: TlsSettings, stores: Mapping[str, str], addresses: Sequence[str]) -> dict[str, str]:
    """The error of `tls_of` for a connector's `validate`."""
    try:
        tls_of(settings, stores, addresses)
    except (SettingError, Misuse) as error:
        return {next(iter(stores), "tls.mode"): str(error)}
    return {}


@final
class HttpServer:
    """Sends `headers`, and the basic authentication credentials in `login`, with each request."""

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
        is_final: Callable[[Response], bool] = lambda _: False,
        follows_redirects: bool = False,
        rng: random.Random | None = None,
    ) -> None:
        """Raises Misuse if there is no address, an address is not an HTTP URL, or httpx is not installed."""
        if httpx is None:
            raise Misuse(f"the HTTP connectors need httpx: {install_command('connect')}")
        if not addresses:
            raise Misuse("no address is configured")
        for address in addresses:
            if not address.startswith(("http://", "https://")):
                raise Misuse(f"{shown_url(address)!r} is not an HTTP URL, such as http://127.0.0.1:9200")
        # Credentials move from the URL to a header, because URLs appear in errors and in the HTTP library's log.
        self._logins = {without_credentials(address).rstrip("/"): _login_in(address) or login for address in addresses}
        self._addresses = list(self._logins)
        self._follows_redirects = follows_redirects
        self._patience = patience
        self._busy, self._is_final = busy, is_final
        self._rng = rng or random.Random()
        self._client = httpx.AsyncClient(
            headers={name.encode(): text.encode() for name, text in (headers or {}).items()},
            timeout=httpx.Timeout(patience.read_s, connect=patience.connect_s),
            # Loading the system's CA certificates takes longer than starting a task.
            verify=(tls or True) if any(one.startswith("https") for one in addresses) else False,
            proxy=proxy,
            # Proxy environment variables and .netrc are not part of a connector's configuration.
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
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        retries: int | None = None,
        has_failed: Callable[[Response], bool] = lambda _: False,
    ) -> Response:
        """Send a request and return the response. The statuses in `busy` are retried, unless `is_final` accepts the response.

        `has_failed` recognizes a failure that the server reports after a successful status. Such a response gets the status 500.

        Raises:
            ServerUnreachable: the server was still unreachable or busy after all retries.
            SettingError: a header is invalid.
        """
        told = ""
        status: int | None = None
        retries = self._patience.retries if retries is None else retries
        for attempt in range(retries + 1):
            wanted_s = 0.0
            for address in list(self._addresses):
                try:
                    async with asyncio.timeout(self._patience.total_s):
                        found = await self._request(method, address, path, body, headers or {})
                except httpx.LocalProtocolError:
                    # The library's message quotes the header, which may be a secret.
                    raise SettingError(f"a header or credential for {address} has a line break, or starts or ends with a space") from None
                except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
                    told, status = f"{address}: {str(error) or type(error).__name__}", None
                    self._addresses.append(self._addresses.pop(0))
                    continue
                response = Response(found.status_code, found.content, found.headers)
                if response.status < 300 and has_failed(response):
                    response = Response(500, found.content, found.headers)
                if response.status not in self._busy or self._is_final(response):
                    return response
                told, status = f"{address}: HTTP status {response.status} {response.shown}", response.status
                wanted_s = max(wanted_s, _retry_after_s(response))
            if attempt < retries:
                await asyncio.sleep(max(wanted_s, self.pause_s(attempt)))
        raise ServerUnreachable(f"{told}; tried {retries + 1} times", status)

    async def _request(self, method: str, address: str, path: str, body: bytes | None, headers: Mapping[str, str]) -> httpx.Response:
        """Redirects are only followed within the origin, because the configured headers may contain secrets."""
        login = self._logins[address]
        found = await self._client.request(method, address + path, content=body, headers=dict(headers), auth=login)
        for _ in range(REDIRECTS_MAX if self._follows_redirects else 0):
            request = found.next_request
            if request is None or (request.url.scheme, request.url.netloc) != (found.url.scheme, found.url.netloc):
                break
            found = await self._client.send(request, auth=login)
        return found

    def pause_s(self, attempt: int) -> float:
        """The delay before the next attempt: exponential backoff with jitter."""
        return Backoff(self._patience.pause_s, PAUSE_S_MAX).jittered(attempt, self._rng, 0.5, 1)


def _login_in(address: str) -> tuple[str, str] | None:
    parts = urlsplit(address)
    return None if parts.username is None else (unquote(parts.username), unquote(parts.password or ""))


def _retry_after_s(response: Response) -> float:
    text = response.headers.get("retry-after", "").strip()
    return min(float(text), RETRY_AFTER_S_MAX) if text.isascii() and text.isdigit() else 0.0
