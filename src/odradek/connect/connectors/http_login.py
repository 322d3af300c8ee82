"""Obtains an OAuth 2.0 token with the client credentials grant (RFC 6749, section 4.4), and renews it shortly before it expires."""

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

# A token is renewed this long before it expires, because requests take time.
EARLY_S: Final = 30.0
# The assumed lifetime if the response has no `expires_in`.
LIFETIME_S: Final = 300.0


@dataclass(frozen=True, slots=True, kw_only=True)
class TokenRequest:
    """If `is_in_header`, the client ID and secret are sent with HTTP basic authentication; otherwise they are form fields."""

    url: str
    client: str
    secret: str
    scope: str | None = None
    is_in_header: bool = True
    token_property: str = "access_token"


@final
class ClientToken:
    """Caches the access token of one task."""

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
        """Discard the token after the server has rejected it."""
        self._until_s = 0.0

    async def value(self) -> str:
        """Return a valid token, renewing it if necessary. Raises ConnectError if the endpoint returns none."""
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
        except ValueError, KeyError, TypeError:
            # Report only the status, because the response body may contain the secret.
            raise ConnectError(f"{shown_url(request.url)} returned no {request.token_property}: HTTP status {response.status}") from None
        self._until_s = self._now_s() + max(lifetime_s - EARLY_S, lifetime_s / 2)
