"""Exact keys for syntax trees, columns and types.

Their own equality is too weak for a cache. It ignores labels and time units, and treats 1.0 as 1.00 and 0.0 as -0.0. A fingerprint ignores
only positions.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from dataclasses import is_dataclass
from decimal import Decimal
from typing import Any, Final, TypeAlias

from odradek.sql.language.syntax.expressions import Literal, field_names

Fingerprint: TypeAlias = tuple[Hashable, ...]

# Each value counts 1, and text also counts its length.
SIZE_MAX: Final = 20_000


def fingerprint(root: object, masked: Mapping[int, int] | None = None) -> Fingerprint | None:
    """Return None if the value is too large, or has a part of an unknown class.

    `masked` has numbers by the ids of literals. Such a number stands for its literal's value and type.
    """
    parts: list[Hashable] = []
    pending: list[Any] = [root]
    size = 0
    while pending:
        value = pending.pop()
        kind: type = type(value)
        size += 1
        if value is None or kind is bool:
            parts.append(value)
        elif kind is str or kind is bytes:
            parts.append(value)
            size += len(value)
        elif kind is int:
            parts += (kind, value)
        elif kind is float or kind is Decimal:
            parts.append(kind)
            pending.append(str(value))
        elif isinstance(value, tuple | list):
            parts += (kind, len(value))
            pending += value
        elif masked and kind is Literal and id(value) in masked:
            parts += (..., masked[id(value)])
        elif is_dataclass(value):
            parts.append(kind)
            pending += [getattr(value, name) for name in field_names(value)]
        else:
            return None
        if size > SIZE_MAX:
            return None
    return tuple(parts)


def is_identical(first: object, second: object) -> bool:
    if first is second:
        return True
    known = fingerprint(first)
    return known is not None and known == fingerprint(second)
