"""Finds the CIDR ranges of a set of ACLs that contain a host, with one lookup for each distinct prefix length."""

from __future__ import annotations

from collections import Counter
from typing import final

from odradek.security.host import network_of, range_of

# The bits of an address, and the length of a prefix.
_Shape = tuple[int, int]


@final
class HostRanges:
    """A multiset of the ACLs' host patterns. It keeps only the valid CIDR ranges, because no other pattern needs a search."""

    __slots__ = ("_patterns_by_shape",)

    def __init__(self) -> None:
        self._patterns_by_shape: dict[_Shape, dict[int, Counter[str]]] = {}

    def add(self, pattern: str) -> None:
        if (parsed := _shape_and_prefix(pattern)) is not None:
            shape, prefix = parsed
            self._patterns_by_shape.setdefault(shape, {}).setdefault(prefix, Counter())[pattern] += 1

    def remove(self, pattern: str) -> None:
        if (parsed := _shape_and_prefix(pattern)) is None:
            return
        shape, prefix = parsed
        patterns_by_prefix = self._patterns_by_shape[shape]
        patterns_by_prefix[prefix] -= Counter([pattern])
        if not patterns_by_prefix[prefix]:
            del patterns_by_prefix[prefix]
        if not patterns_by_prefix:
            del self._patterns_by_shape[shape]

    def containing(self, host: str) -> list[str]:
        """The other patterns that contain `host`, which is an address or a range."""
        addresses = range_of(host) if self._patterns_by_shape else None
        if addresses is None:
            return []
        found: list[str] = []
        for (bits, length), patterns_by_prefix in self._patterns_by_shape.items():
            if bits == addresses.max_prefixlen and length <= addresses.prefixlen:
                found += patterns_by_prefix.get(int(addresses.network_address) >> (bits - length), ())
        return [pattern for pattern in found if pattern != host]


def _shape_and_prefix(pattern: str) -> tuple[_Shape, int] | None:
    network = network_of(pattern)
    if network is None:
        return None
    bits, length = network.max_prefixlen, network.prefixlen
    return (bits, length), int(network.network_address) >> (bits - length)
