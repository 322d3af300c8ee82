"""The hosts of ACLs. Kafka compares addresses as text, so they are formatted as in Java. A host can also be a CIDR range (KIP-1276)."""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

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


def host_pattern_text(pattern: str) -> str:
    """Normalize an address with `host_text`, and validate a CIDR range, which is kept as written.

    Raises:
        Misuse: `pattern` is neither.
    """
    if "/" not in pattern:
        return host_text(pattern)
    if network_of(pattern) is None:
        raise Misuse(f"{pattern!r} is not a CIDR range such as 10.0.0.0/8")
    return pattern


def network_of(pattern: str) -> IPv4Network | IPv6Network | None:
    """Parse a CIDR range, or return None. As in Kafka, bits after the prefix are ignored, and an IPv4 number may have leading zeros."""
    address, _, prefix_length = pattern.partition("/")
    if not (pattern.isascii() and prefix_length.isdecimal() and len(prefix_length) <= 3):
        return None
    numbers = address.split(".")
    if all(number.isdecimal() and len(number) <= 3 for number in numbers):
        address = ".".join(str(int(number)) for number in numbers)
    try:
        return ip_network(f"{address}/{prefix_length}", strict=False)
    except ValueError:
        return None


def range_of(host: str) -> IPv4Network | IPv6Network | None:
    """The addresses of a client's host or of an ACL's host, or None for the wildcard and for any other text."""
    if "/" in host:
        return network_of(host)
    try:
        return ip_network(host.partition("%")[0])
    except ValueError:
        return None
