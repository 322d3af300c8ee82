"""Serdes that write the same bytes as Java's `Serdes.String()`, `Long()`, `Integer()`, `Double()` and so on."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar
from uuid import UUID as Uuid

from odradek.streams.serdes.serde import FunctionSerde, Serde
from odradek.values.primitives import primitives

_FORMATS = primitives(encode_hint="; pass the right type as key= or value=", decode_hint="; use json(int) or json(float) for text")

T = TypeVar("T")


class _Primitive(FunctionSerde[T]):
    """Stores recognize these serdes by their identity, so `pickle` and `copy` return the constant itself."""

    def __init__(self, name: str, encode: Callable[[T], bytes], decode: Callable[[bytes], T], *, is_immutable: bool = False) -> None:
        super().__init__(encode, decode, is_immutable=is_immutable)
        self._name = name

    def __reduce__(self) -> str:
        return self._name


# Strings and bytes are not marked immutable: converting them is cheap, and the cache then knows their exact size.
STRING: Serde[str] = _Primitive("STRING", *_FORMATS["string"])
BYTES: Serde[bytes] = _Primitive("BYTES", *_FORMATS["bytes"])
LONG: Serde[int] = _Primitive("LONG", *_FORMATS["long"], is_immutable=True)
INTEGER: Serde[int] = _Primitive("INTEGER", *_FORMATS["int"], is_immutable=True)
SHORT: Serde[int] = _Primitive("SHORT", *_FORMATS["short"], is_immutable=True)
DOUBLE: Serde[float] = _Primitive("DOUBLE", *_FORMATS["double"], is_immutable=True)
# A cached Python float would keep more precision than the stored one.
FLOAT: Serde[float] = _Primitive("FLOAT", *_FORMATS["float"])
BOOLEAN: Serde[bool] = _Primitive("BOOLEAN", *_FORMATS["boolean"], is_immutable=True)
UUID: Serde[Uuid] = _Primitive("UUID", *_FORMATS["uuid"], is_immutable=True)
