"""Serdes that write the same bytes as Java's `Serdes.String()`, `Long()`, `Integer()`, `Double()` and so on."""

from __future__ import annotations

from uuid import UUID as Uuid

from odradek.serde.primitives import primitives
from odradek.streams.serdes.serde import Serde

_FORMATS = primitives(encode_hint="; pass the right type as key= or value=", decode_hint="; use json(int) or json(float) for text")

# Strings and bytes are not marked immutable: converting them is cheap, and the cache then knows their exact size.
STRING: Serde[str] = Serde.of(*_FORMATS["string"])
BYTES: Serde[bytes] = Serde.of(*_FORMATS["bytes"])
LONG: Serde[int] = Serde.of(*_FORMATS["long"], is_immutable=True)
INTEGER: Serde[int] = Serde.of(*_FORMATS["int"], is_immutable=True)
SHORT: Serde[int] = Serde.of(*_FORMATS["short"], is_immutable=True)
DOUBLE: Serde[float] = Serde.of(*_FORMATS["double"], is_immutable=True)
# A cached Python float would keep more precision than the stored one.
FLOAT: Serde[float] = Serde.of(*_FORMATS["float"])
BOOLEAN: Serde[bool] = Serde.of(*_FORMATS["boolean"], is_immutable=True)
UUID: Serde[Uuid] = Serde.of(*_FORMATS["uuid"], is_immutable=True)
