"""Formats IP addresses as Java does, because Kafka compares the hosts in ACLs as text."""

from __future__ import annotations

from ipaddress import IPv6Address, ip_address

from odradek.base.errors import Misuse


def host_text(address: str) -> str:
    """Normalize an address: `::1` becomes `0:0:0:0:0:0:0:1`, and an IPv4-mapped address becomes plain IPv4.

    Raises:
        Misuse: `address` is not an IP address. An ACL with a host name would never match.
    """
    plain, percent, scope = address.partition("%")
    try:
        parsed = ip_address(plain)
    except ValueError as error:
        raise Misuse(f"{address!r} is not an IP address") from error
    if not isinstance(parsed, IPv6Address):
        return str(parsed)
    if parsed.ipv4_mapped is not None:
        return str(parsed.ipv4_mapped)
    return ":".join(f"{int(group, 16):x}" for group in parsed.exploded.split(":")) + percent + scope
