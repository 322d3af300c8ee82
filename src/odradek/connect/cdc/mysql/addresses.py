"""Prints the binlog's form of MariaDB's INET6 as the server does, so that a changed row has the same text and key as in a snapshot."""

import struct
from ipaddress import IPv4Address
from itertools import groupby
from typing import Final

_GROUPS: Final = struct.Struct(">8H")
_IPV4_BYTES: Final = 4
_MAPPED_PREFIX: Final = bytes(10) + b"\xff\xff"
# Exactly these groups are zero in an IPv4-compatible address.
_COMPATIBLE_ZEROS: Final = range(6)


def inet6_text(data: bytes) -> str:
    """Unlike Python, MariaDB also abbreviates a single zero, and prints an embedded IPv4 address with dots."""
    if data.startswith(_MAPPED_PREFIX):
        return f"::ffff:{IPv4Address(data[-_IPV4_BYTES:])}"
    groups = _GROUPS.unpack(data)
    zeros = _longest_zeros(groups)
    if zeros == _COMPATIBLE_ZEROS:
        return f"::{IPv4Address(data[-_IPV4_BYTES:])}"
    texts = [f"{group:x}" for group in groups]
    if not zeros:
        return ":".join(texts)
    return f"{':'.join(texts[: zeros.start])}::{':'.join(texts[zeros.stop :])}"


def _longest_zeros(groups: tuple[int, ...]) -> range:
    """The indexes of the first of the longest runs."""
    longest, start = range(0), 0
    for is_zero, run in groupby(groups, key=lambda group: group == 0):
        indexes = range(start, start + len(list(run)))
        if is_zero and len(indexes) > len(longest):
            longest = indexes
        start = indexes.stop
    return longest
