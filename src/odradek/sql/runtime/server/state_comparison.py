"""Two replays of a command give plans that are not `==`, because steps compare by identity and some fields do not compare at all.

    are_alike(replay(state, record, ...).state, replay(state, record, ...).state)  # True

This comparison follows every field. An object without fields or equality, such as a compiled function, is derived from the fields around
it, so only its type counts.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from enum import Enum

import msgspec


def are_alike(first: object, second: object) -> bool:
    pending = [(first, second)]
    # Plans share their parts. The pairs stay referenced, so that no id is reused.
    visited: dict[tuple[int, int], tuple[object, object]] = {}
    while pending:
        left, right = pair = pending.pop()
        if left is right or (id(left), id(right)) in visited:
            continue
        if type(left) is not type(right):
            return False
        left_parts, right_parts = _parts(left), _parts(right)
        if left_parts is None or right_parts is None:
            if not _are_equal_values(left, right):
                return False
        elif left_parts.keys() != right_parts.keys():
            return False
        else:
            visited[id(left), id(right)] = pair
            pending += [(part, right_parts[key]) for key, part in left_parts.items()]
    return True


def _parts(value: object) -> Mapping[object, object] | None:
    if isinstance(value, Mapping):
        return value
    if isinstance(value, tuple | list):
        return dict(enumerate(value))
    if isinstance(value, msgspec.Struct):
        return dict(enumerate(msgspec.structs.astuple(value)))
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return None


def _are_equal_values(left: object, right: object) -> bool:
    has_equality = any("__eq__" in vars(base) for base in type(left).__mro__[:-1])
    if callable(left) or not (has_equality or isinstance(left, Enum)):
        return True
    # NaN is not equal to itself.
    return left == right or repr(left) == repr(right)
