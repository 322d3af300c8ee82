"""How the library reaches a SQL server: its URLs, TLS and credentials, and the errors that it returns."""

from __future__ import annotations

import base64
from ssl import SSLContext
from typing import Any
from urllib.parse import SplitResult, urlsplit

from odradek.net.renewing_tls import trusting_context
from odradek.net.server_choice import split_urls
from odradek.sql.errors import Position, SqlError


class ServerUnreachable(SqlError):
    """No server answered, or the connection was lost."""


def checked_tls(urls: str, tls_ca: str | SSLContext | None) -> SSLContext | None:
    """Validate the URLs, and return a context if one of them needs TLS. Raises SqlError."""
    try:
        addresses = [urlsplit(server) for server in split_urls(urls)]
        if any(
            server.scheme not in ("http", "https") or not server.hostname or server.username or not port_of(server) for server in addresses
        ):
            raise ValueError("expected http[s]://HOST[:PORT], without credentials")
        if all(address.scheme == "http" for address in addresses):
            return None
        return tls_ca if isinstance(tls_ca, SSLContext) else trusting_context(tls_ca)
    except (ValueError, OSError) as error:
        raise SqlError(f"The server's URL or CA file is invalid: {error}") from error


def port_of(address: SplitResult) -> int:
    return address.port or (443 if address.scheme == "https" else 80)


def credential_headers(user: tuple[str, str] | None, token: str | None) -> dict[str, str]:
    if token is not None:
        return {"Authorization": f"Bearer {token}"}
    if user is not None:
        return {"Authorization": f"Basic {base64.b64encode(':'.join(user).encode()).decode()}"}
    return {}


def error_of(body: Any) -> SqlError:
    """Convert the JSON of an error response."""
    position = body.get("position")
    message, _, hint = str(body.get("message")).partition("\n") if position else (str(body.get("message")), "", "")
    error = SqlError(message, Position(*position) if position else None, hint or None)
    error.sqlstate = body.get("sqlstate")
    return error
