"""Quotas as plain sentences: "client reporting of user alice may fetch 10 MB/s."."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from odradek.security.quota_keys import (
    CLIENT_ID,
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    CONTROLLER_MUTATION_RATE,
    IP,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
    USER,
)
from odradek.security.sentences import quoted

_UNITS: Final = (("GB", 10**9), ("GiB", 2**30), ("MB", 10**6), ("MiB", 2**20), ("kB", 10**3), ("KiB", 2**10))
# A unit is used only if it represents the rate exactly with at most this many decimal places.
_DIGITS_MAX: Final = 1


def quota_sentence(whom: Mapping[str, str | None], quota: str, value: float) -> str:
    """Describe a quota. `whom` maps `user`, `client-id` and `ip` to names, where None means the default entity."""
    say = _SAYINGS.get(quota)
    return f"{subject(whom)} {f'has {quota}={number(value)}' if say is None else f'may {say(value)}'}."


def subject(whom: Mapping[str, str | None]) -> str:
    """Describe a quota's entity."""
    parts = [_named(noun, whom[kind]) for kind, noun in ((CLIENT_ID, "client"), (USER, "user"), (IP, "address")) if kind in whom]
    return " of ".join(parts)


def rate(bytes_per_second: float) -> str:
    """Format a byte rate in the largest unit that represents it exactly."""
    for unit, size in _UNITS:
        count = round(bytes_per_second / size, _DIGITS_MAX)
        if count >= 1 and count * size == bytes_per_second:
            return f"{number(count)} {unit}/s"
    return f"{number(bytes_per_second)} bytes/s"


def number(value: float) -> str:
    """Format a number, omitting a zero fraction."""
    return str(int(value)) if value == int(value) else str(value)


def _named(noun: str, name: str | None) -> str:
    return f"any other {noun}" if name is None else f"{noun} {quoted(name)}"


_SAYINGS: Final[Mapping[str, Callable[[float], str]]] = {
    PRODUCER_BYTE_RATE: lambda value: f"produce {rate(value)}",
    CONSUMER_BYTE_RATE: lambda value: f"fetch {rate(value)}",
    REQUEST_PERCENTAGE: lambda value: f"use {number(value)}% of a CPU core",
    CONTROLLER_MUTATION_RATE: lambda value: f"create and delete {number(value)} partitions/s",
    CONNECTION_CREATION_RATE: lambda value: f"open {number(value)} connections/s",
}
