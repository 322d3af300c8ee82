"""Loopback addresses. A node that listens on `localhost` binds both the IPv4 and the IPv6 address.

The order in which they resolve differs between machines, and some clients (on Node.js 17 to 19) try only the first.
"""

from __future__ import annotations

from odradek.config.broker.listeners import LOCALHOST

LOOPBACK_IPV4 = "127.0.0.1"
LOOPBACK_IPV6 = "::1"


def hosts_to_bind(host: str) -> tuple[str, ...]:
    """Return the addresses to bind for `host`. Those after the first are optional, because the machine may lack them."""
    return (LOOPBACK_IPV4, LOOPBACK_IPV6) if host == LOCALHOST else (host,)


def dialable(host: str) -> str:
    """Return the host that a local client should use in `host:port` to reach a listener on `host`."""
    if host == LOCALHOST:
        return LOOPBACK_IPV4
    if host in ("", "0.0.0.0", "::"):
        return LOCALHOST
    return f"[{host}]" if ":" in host else host
