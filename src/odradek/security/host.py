"""The hosts of ACLs. Kafka compares addresses as text, so they are formatted as in Java. A host can also be a CIDR range (KIP-1276)."""

from __future__ import annotations

import re
from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final

from odradek.base.errors import Misuse

_IPV4_RANGE: Final = re.compile(r"(?P<address>[0-9]{1,3}(?:\.[0-9]{1,3}){3})/(?P<length>[0-9]{1,2})")
# The address may be in brackets, and have a zone, which does not affect the range. Java parses the length as any integer.
_IPV6_RANGE: Final = re.compile(r"(\[)?(?P<address>[0-9a-fA-F.]*:[0-9a-fA-F:.]+)(?:%[^/\]]+)?(?(1)\])/(?P<length>[+-]?\d+)")
_LEADING_ZEROS: Final = re.compile(r"\b0+(?=[0-9a-fA-F])")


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
    """Parse a CIDR range, or return None. It accepts the spellings that Kafka does, because both enforce the same stored ACLs.

    Bits after the prefix are ignored. An IPv4-mapped range is invalid, because its clients have IPv4 addresses and would never match.
    """
    found = _IPV4_RANGE.fullmatch(pattern) or _IPV6_RANGE.fullmatch(pattern)
    if found is None:
        return None
    try:
        address = ip_address(_LEADING_ZEROS.sub("", found["address"]))
        network = ip_network((address, int(found["length"])), strict=False)
    except ValueError:
        return None
    is_mapped = isinstance(address, IPv6Address) and address.ipv4_mapped is not None
    return None if is_mapped else network


def range_of(host: str) -> IPv4Network | IPv6Network | None:
    """The addresses of a client's host or of an ACL's host, or None for the wildcard and for any other text."""
    if "/" in host:
        return network_of(host)
    try:
        return ip_network(host.partition("%")[0])
    except ValueError:
        return None
