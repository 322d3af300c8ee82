"""Serdes that write the same bytes as Java's `Serdes.String()`, `Long()`, `Integer()`, `Double()` and so on."""

from __future__ import annotations

import struct
from typing import Any
from uuid import UUID as Uuid

from odradek.streams.serdes.serde import Serde


def _number(layout: str, name: str) -> Serde[Any]:
    packer = struct.Struct(layout)
    pack, unpack = packer.pack, packer.unpack

    def encode(number: Any) -> bytes:
        try:
            return pack(number)
        except struct.error:
            raise TypeError(f"{number!r:.60} is not a {name}; pass the right type as key= or value=") from None

    def decode(data: bytes) -> Any:
        try:
            return unpack(data)[0]
        except struct.error:
            raise ValueError(f"a {name} has {packer.size} bytes, not {len(data)}; use json(int) or json(float) for text") from None

    return Serde.of(encode, decode, is_immutable=True)


def _encode_bytes(data: bytes) -> bytes:
    return data if type(data) is bytes else bytes(memoryview(data))


def _encode_boolean(value: bool) -> bytes:
    if type(value) is not bool:
        raise TypeError(f"{value!r:.60} is not a bool; pass the right type as key= or value=")
    return b"\1" if value else b"\0"


def _decode_boolean(data: bytes) -> bool:
    if data not in (b"\0", b"\1"):
        raise ValueError(f"a boolean is the byte 0 or 1, not {data[:20]!r}")
    return data == b"\1"


# Strings and bytes are not marked immutable: converting them is cheap, and the cache then knows their exact size.
STRING: Serde[str] = Serde.of(str.encode, bytes.decode)
BYTES: Serde[bytes] = Serde.of(_encode_bytes, bytes)
LONG: Serde[int] = _number(">q", "64-bit integer")
INTEGER: Serde[int] = _number(">i", "32-bit integer")
SHORT: Serde[int] = _number(">h", "16-bit integer")
DOUBLE: Serde[float] = _number(">d", "64-bit float")
FLOAT: Serde[float] = _number(">f", "32-bit float")
# A cached Python float would keep more precision than the stored one.
FLOAT.is_immutable = False
BOOLEAN: Serde[bool] = Serde.of(_encode_boolean, _decode_boolean, is_immutable=True)
UUID: Serde[Uuid] = Serde.of(lambda value: Uuid.__str__(value).encode(), lambda data: Uuid(data.decode()), is_immutable=True)
