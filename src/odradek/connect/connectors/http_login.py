"""A token by OAuth 2.0 for clients (RFC 6749, section 4.4), asked for again shortly before it expires."""

from __future__ import annotations

import base64
import json
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, final
from urllib.parse import quote, urlencode, urlsplit

from odradek.connect.connectors.http_server import HttpServer, Patience, shown_url
from odradek.connect.plugin.errors import ConnectError

# A token is renewed this long before its end, since requests take time.
EARLY_S: Final = 30.0
# What servers mean that do not say how long a token lasts.
LIFETIME_S: Final = 300.0


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenRequest:
    """`is_in_header` says whether client and secret go as HTTP's basic authentication, or in the form."""

    url: str
    client: str
    secret: str
    scope: str | None = None
    is_in_header: bool = True
    token_property: str = "access_token"


@final
class ClientToken:
    """One for each task."""

    def __init__(self, request: TokenRequest, *, tls: ssl.SSLContext | None = None, now_s: Callable[[], float] = time.monotonic) -> None:
        parts = urlsplit(request.url)
        self._path = parts.path + (f"?{parts.query}" if parts.query else "")
        self._server = HttpServer([f"{parts.scheme}://{parts.netloc}"], patience=Patience(retries=3), tls=tls)
        self._request = request
        self._now_s = now_s
        self._token = ""
        self._until_s = 0.0

    async def close(self) -> None:
        """Close the connections."""
        await self._server.close()

    def forget(self) -> None:
        """The server does not take the token any more."""
        self._until_s = 0.0

    async def value(self) -> str:
        """A token that is valid for a while; raises ConnectError when the server gives none."""
        if self._now_s() >= self._until_s:
            await self._renew()
        return self._token

    async def _renew(self) -> None:
        request = self._request
        form = {"grant_type": "client_credentials", **({"scope": request.scope} if request.scope else {})}
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        if request.is_in_header:
            pair = f"{quote(request.client, safe='')}:{quote(request.secret, safe='')}"
            headers["Authorization"] = f"Basic {base64.b64encode(pair.encode()).decode()}"
        else:
            form |= {"client_id": request.client, "client_secret": request.secret}
        response = await self._server.ask("POST", self._path, urlencode(form).encode(), headers=headers)
        try:
            content = json.loads(response.content)
            self._token = str(content[request.token_property])
            lifetime_s = float(content.get("expires_in") or LIFETIME_S)
        except (ValueError, KeyError, TypeError):
            # What it says may hold the secret; its status is enough.
            raise ConnectError(f"{shown_url(request.url)} returned no {request.token_property}: HTTP status {response.status}") from None
        self._until_s = self._now_s() + max(lifetime_s - EARLY_S, lifetime_s / 2)
