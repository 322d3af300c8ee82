"""Fetches an OAUTHBEARER token with the OAuth 2.0 client credentials grant (RFC 6749, section 4.4).

The credentials go in the Authorization header, as with the Java client and librdkafka. A `file:` URL names a file with the token.
"""

from __future__ import annotations

import base64
import json
import urllib.parse
import urllib.request
from typing import Final

from odradek.base.utf8 import decoded_text
from odradek.client.errors import AuthenticationFailed
from odradek.net.default_tls import default_context

TOKEN_TIMEOUT_S: Final = 30.0


def fetch_token(url: str, client_id: str, client_secret: str, scope: str | None) -> str:
    """Request a token, blocking until the endpoint responds.

    Raises:
        AuthenticationFailed: the endpoint returns no token.
    """
    fields = {"grant_type": "client_credentials"} | ({"scope": scope} if scope else {})
    shown = base64.b64encode(f"{client_id}:{client_secret}".encode()).decode()
    try:
        request = urllib.request.Request(url, urllib.parse.urlencode(fields).encode(), {"Accept": "application/json"})
        # urllib would send an ordinary header to the target of a redirect too, which may be another host or plain HTTP.
        request.add_unredirected_header("Authorization", f"Basic {shown}")
        tls = default_context() if request.type == "https" else None
        with urllib.request.urlopen(request, timeout=TOKEN_TIMEOUT_S, context=tls) as response:
            text = decoded_text(response.read()).strip()
        is_bare = request.type == "file" and not text.startswith("{") and len(text.split()) == 1
        return text if is_bare else str(json.loads(text)["access_token"])
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise AuthenticationFailed(f"no token from {url}: {error}") from error
