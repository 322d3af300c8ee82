"""URL functions. They follow `java.net.URI`, which rejects illegal characters and keeps the case of the scheme and the host."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote_plus, unquote, unquote_plus

from odradek.sql.language.functions.limits import checked
from odradek.sql.language.functions.signatures import Library

library: Final = Library("URL")

_BAD_ESCAPE: Final = re.compile(r"%(?![0-9A-Fa-f]{2})")
_ILLEGAL: Final = re.compile(r'[\s\x00-\x1f\x7f"<>\\^`{|}]|' + _BAD_ESCAPE.pattern)
_URL: Final = re.compile(
    r"(?:(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*+):(?=[^#])|(?![^/?#:]*+:))"
    r"(?://(?P<authority>[^/?#]*+))?+(?P<path>[^?#]*+)(?:\?(?P<query>[^#]*+))?(?:#(?P<fragment>[^#]*+))?"
)
_AUTHORITY: Final = re.compile(r"(?:[^@]*+@)?(?P<host>[A-Za-z0-9.-]++|\[[0-9A-Fa-f:.]++\])(?::(?P<port>[0-9]{0,9}))?")
_EXAMPLE: Final = "'https://example.com:8443/a%20b?q=1&r=2#top'"


def _part(url: str, name: str) -> str | None:
    if _ILLEGAL.search(url) or (found := _URL.fullmatch(url)) is None:
        raise ValueError(f"URL input has invalid syntax: {url[:200]}")
    if name in ("host", "port"):
        authority = _AUTHORITY.fullmatch(found["authority"] or "")
        return None if authority is None else authority[name]
    # A URL such as mailto:a@example.com is opaque: it has no path or query.
    is_opaque = found["scheme"] and found["authority"] is None and not found["path"].startswith("/")
    return None if found[name] is None or (is_opaque and name in ("path", "query")) else unquote(found[name])


def _declare_part(name: str, part: str, description: str) -> None:
    library.declare(name, "STRING url -> STRING", f"{name}({_EXAMPLE})", description=description)(lambda url: _part(url, part))


_declare_part("URL_EXTRACT_PROTOCOL", "scheme", "Returns the scheme.")
_declare_part("URL_EXTRACT_HOST", "host", "Returns the host.")
_declare_part("URL_EXTRACT_PATH", "path", "Returns the decoded path.")
_declare_part("URL_EXTRACT_QUERY", "query", "Returns the decoded query string.")
_declare_part("URL_EXTRACT_FRAGMENT", "fragment", "Returns the decoded fragment.")


@library.declare("URL_EXTRACT_PORT", "STRING url -> INTEGER", f"URL_EXTRACT_PORT({_EXAMPLE})")
def _port(url: str) -> int | None:
    """Returns the port, or NULL if the URL specifies none."""
    return int(port) if (port := _part(url, "port")) else None


@library.declare("URL_EXTRACT_PARAMETER", "STRING url, STRING name -> STRING", f"URL_EXTRACT_PARAMETER({_EXAMPLE}, 'r')")
def _parameter(url: str, name: str) -> str | None:
    """Returns the first value of a query parameter."""
    parameters = (parameter.partition("=") for parameter in (_part(url, "query") or "").split("&") if parameter)
    return next((value for key, _, value in parameters if key == name), None)


@library.declare("URL_ENCODE_PARAM", "STRING input -> STRING", "URL_ENCODE_PARAM('a b&c')")
def _encode(text: str) -> str:
    """Encodes a string as `application/x-www-form-urlencoded`."""
    return checked(quote_plus(text, safe="*").replace("~", "%7E"))


@library.declare("URL_DECODE_PARAM", "STRING input -> STRING", "URL_DECODE_PARAM('a+b%26c')")
def _decode(text: str) -> str:
    """Decodes a string from `application/x-www-form-urlencoded`."""
    if _BAD_ESCAPE.search(text):
        raise ValueError(f"The input has an invalid percent escape: {text[:200]}")
    return unquote_plus(text)
