"""Host name resolution. A name may have IPv4 and IPv6 addresses; as in Java, IPv4 is preferred."""

from __future__ import annotations

import socket
from ipaddress import ip_address


def number_of(host: str) -> str | None:
    """Return the normalized address if `host` is an IP literal, or None if it is a name that needs resolving."""
    try:
        return str(ip_address(host))
    except ValueError:
        return None


def addresses_of(host: str) -> list[str]:
    """Resolve `host` to all its addresses, IPv4 first.

    Raises:
        OSError: the name cannot be resolved.
    """
    number = number_of(host)
    if number is not None:
        return [number]
    found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    found.sort(key=lambda entry: entry[0] != socket.AF_INET)
    return list(dict.fromkeys(str(entry[4][0]) for entry in found))


def family_of(address: str) -> socket.AddressFamily:
    """Return the address family of an IP literal."""
    return socket.AF_INET6 if ":" in address else socket.AF_INET
