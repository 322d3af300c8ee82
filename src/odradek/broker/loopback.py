"""Loopback addresses. A node that listens on `localhost` binds both the IPv4 and the IPv6 address.

The order in which they resolve differs between machines, and some clients (on Node.js 17 to 19) try only the first.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.broker.listeners import LOCALHOST, WILDCARD_HOSTS, advertised_listeners, broker_listeners
from odradek.config.settings import Settings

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


def client_addresses(settings: Settings, bound_ports: Mapping[str, int]) -> tuple[str, ...]:
    """Return the address of each client listener. For a listener on all interfaces, that is the advertised address if it has one."""
    advertised = {endpoint.name: endpoint for endpoint in advertised_listeners(settings) if endpoint.host not in WILDCARD_HOSTS}
    addresses = []
    for listener in broker_listeners(settings):
        host, port = listener.host, bound_ports[listener.name]
        if host in WILDCARD_HOSTS and listener.name in advertised:
            host = advertised[listener.name].host
            port = advertised[listener.name].port or port
        addresses.append(f"{dialable(host)}:{port}")
    return tuple(addresses)
