"""Chooses the format of a Python type. Scalars have the bytes of Java's serdes, and all other types are JSON."""

from __future__ import annotations

import types
import typing
import uuid
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple, NewType, TypeVar

from odradek.values.primitives import PRIMITIVES

_PRIMITIVE_NAMES: Final[Mapping[Any, str]] = {
    str: "string",
    bytes: "bytes",
    int: "long",
    float: "double",
    bool: "boolean",
    uuid.UUID: "uuid",
}


class TypeFormat(NamedTuple):
    """The functions never receive None. `name` is `json`, or a name in `PRIMITIVES`."""

    name: str
    kind: Any
    encode_key: Callable[[Any], bytes]
    encode_value: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]


def format_of(kind: Any) -> TypeFormat | None:
    """Return the format of a class or an annotation, or None if it has none. `Order | None` has the format of `Order`."""
    kind = without_none(kind)
    while isinstance(kind, NewType):
        kind = kind.__supertype__
    if kind in (None, Any, object, type(None)) or isinstance(kind, TypeVar | str):
        return None
    return _cached_format(kind)


@lru_cache(maxsize=1024)
def _cached_format(kind: Any) -> TypeFormat | None:
    if name := _PRIMITIVE_NAMES.get(kind):
        encode, decode = PRIMITIVES[name]
        return TypeFormat(name, kind, encode, encode, decode)
    # A client that uses no JSON starts faster without msgspec.
    from odradek.client.formats.json_format import is_json_type, json_functions

    return TypeFormat("json", kind, *json_functions(kind)) if is_json_type(kind) else None


def without_none(kind: Any) -> Any:
    if typing.get_origin(kind) in (typing.Union, types.UnionType):
        others = [part for part in typing.get_args(kind) if part is not type(None)]
        if len(others) == 1:
            return others[0]
    return kind
