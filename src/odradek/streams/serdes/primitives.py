"""Serdes that write the same bytes as Java's `Serdes.String()`, `Long()`, `Integer()`, `Double()` and so on."""

from __future__ import annotations

from uuid import UUID as Uuid

from odradek.serde.primitives import primitives
from odradek.streams.serdes.serde import FunctionSerde, Serde

_FORMATS = primitives(encode_hint="; pass the right type as key= or value=", decode_hint="; use json(int) or json(float) for text")

# Strings and bytes are not marked immutable: converting them is cheap, and the cache then knows their exact size.
STRING: Serde[str] = FunctionSerde(*_FORMATS["string"])
BYTES: Serde[bytes] = FunctionSerde(*_FORMATS["bytes"])
LONG: Serde[int] = FunctionSerde(*_FORMATS["long"], is_immutable=True)
INTEGER: Serde[int] = FunctionSerde(*_FORMATS["int"], is_immutable=True)
SHORT: Serde[int] = FunctionSerde(*_FORMATS["short"], is_immutable=True)
DOUBLE: Serde[float] = FunctionSerde(*_FORMATS["double"], is_immutable=True)
# A cached Python float would keep more precision than the stored one.
FLOAT: Serde[float] = FunctionSerde(*_FORMATS["float"])
BOOLEAN: Serde[bool] = FunctionSerde(*_FORMATS["boolean"], is_immutable=True)
UUID: Serde[Uuid] = FunctionSerde(*_FORMATS["uuid"], is_immutable=True)
