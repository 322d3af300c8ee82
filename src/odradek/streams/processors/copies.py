"""Copies values that would otherwise be shared, so that a change in one branch or aggregate does not appear in another."""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from copy import copy, deepcopy
from dataclasses import is_dataclass
from functools import lru_cache
from typing import Any, Final

import msgspec

from odradek.streams.serdes.json_serde import is_immutable
from odradek.streams.serdes.record_classes import is_record_class

_SCALARS: Final = frozenset({str, bytes, int, float, bool, type(None)})
_ARRAYS: Final = frozenset({("numpy", "ndarray"), ("pandas", "Series"), ("pandas", "DataFrame")})


def separate_copy(value: Any) -> Any:
    """Copy mutable containers, arrays and records. Other objects, such as connections, are returned as they are."""
    kind: Any = type(value)
    if kind in _SCALARS:
        return value
    if kind is dict:
        return {key: item if type(item) in _SCALARS else separate_copy(item) for key, item in value.items()}
    if kind is list or kind is tuple:
        return kind(value if _SCALARS.issuperset(map(type, value)) else map(separate_copy, value))
    if is_mutable_data(kind):
        if isinstance(value, msgspec.Struct) and _SCALARS.issuperset(map(type, msgspec.structs.astuple(value))):
            return copy(value)
        if is_dataclass(kind) and _SCALARS.issuperset(type(getattr(value, name, None)) for name in kind.__dataclass_fields__):
            return copy(value)
        with suppress(TypeError):
            return deepcopy(value)
    return value


@lru_cache(maxsize=1_024)
def is_mutable_data(kind: Any) -> bool:
    if not is_record_class(kind):
        is_array = any((base.__module__.partition(".")[0], base.__name__) in _ARRAYS for base in kind.__mro__)
        return is_array or issubclass(kind, dict | list | set | deque | bytearray | array) or hasattr(kind, "DESCRIPTOR")
    try:
        return not is_immutable(kind)
    except NameError:  # An annotation names a local class.
        return True


def unshared(initializer: Callable[[], Any]) -> Callable[[], Any]:
    """If an initializer returns the same mutable object each time, return one that copies it."""
    # An initializer that fails here fails again for a record, and is reported then.
    with suppress(Exception):
        first = initializer()
        if first is initializer() and separate_copy(first) is not first:
            return lambda: separate_copy(initializer())
    return initializer
