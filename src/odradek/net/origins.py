"""Recognizes the requests that another web site makes through a user's browser."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address
from urllib.parse import urlsplit

# No web site can own these. Containers reach their machine by the last two.
_LOCAL_NAMES = ("localhost", "host.docker.internal", "host.containers.internal")


def is_allowed_host(authority: str, allowed_hosts: Collection[str]) -> bool:
    """Checking the Host header defeats DNS rebinding. An IP address is always allowed, because rebinding needs a DNS name."""
    try:
        host = urlsplit(f"//{authority}").hostname or ""
        if host not in _LOCAL_NAMES and not host.endswith(".localhost") and host not in allowed_hosts:
            ip_address(host)
    except ValueError:
        return False
    return True


def is_cross_origin(headers: Mapping[str, str], *, is_link: bool = False) -> bool:
    """Check the Origin and Fetch Metadata headers. With `is_link`, a navigation from another site passes."""
    # A page cannot set this header, and it survives a reverse proxy that replaces the Host header.
    if headers.get("sec-fetch-site") == "same-origin" or is_link:
        return False
    authority, origin = headers.get("host", "").lower(), headers.get("origin")
    if origin is not None and origin.lower() not in (f"http://{authority}", f"https://{authority}"):
        return True
    return headers.get("sec-fetch-site", "none") != "none"


def is_from_browser(headers: Mapping[str, str], *, is_websocket: bool = False) -> bool:
    """Browsers send Origin with every change, but neither that nor Fetch Metadata with a same-origin GET over plain HTTP.

    WebSocket libraries send Origin too, and PowerShell calls itself Mozilla.
    """
    if "sec-fetch-site" in headers or ("origin" in headers and not is_websocket):
        return True
    return "accept-language" in headers and headers.get("user-agent", "").startswith("Mozilla/")
