"""The formats of Java's `Serdes.String()`, `Long()`, `Double()` and the other serdes that need no schema."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple
from uuid import UUID

from odradek.base.java.numbers import shortest_float32


class Primitive(NamedTuple):
    """`encode` raises TypeError for a value of another type or range. `decode` raises ValueError for invalid bytes."""

    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]


NUMBERS: Final = {
    "short": struct.Struct(">h"),
    "int": struct.Struct(">i"),
    "long": struct.Struct(">q"),
    "float": struct.Struct(">f"),
    "double": struct.Struct(">d"),
}


def primitives(*, encode_hint: str = "", decode_hint: str = "") -> Mapping[str, Primitive]:
    """Return the formats by name. A tool can append its own remedy to the error messages."""

    def number(layout: struct.Struct) -> Primitive:
        pack, unpack = layout.pack, layout.unpack
        name = f"{layout.size * 8}-bit {'float' if layout.format[1] in 'fd' else 'integer'}"

        def encode(value: Any) -> bytes:
            try:
                return pack(value)
            except struct.error, OverflowError:
                raise TypeError(f"{value!r:.60} is not a {name}{encode_hint}") from None

        def decode(data: bytes) -> Any:
            try:
                return unpack(data)[0]
            except struct.error:
                raise ValueError(f"a {name} has {layout.size} bytes, not {len(data)}{decode_hint}") from None

        return Primitive(encode, decode)

    def encode_boolean(value: bool) -> bytes:
        if type(value) is not bool:
            raise TypeError(f"{value!r:.60} is not a bool{encode_hint}")
        return b"\1" if value else b"\0"

    return {
        "string": Primitive(str.encode, bytes.decode),
        "bytes": Primitive(lambda data: data if type(data) is bytes else bytes(memoryview(data)), bytes),
        "boolean": Primitive(encode_boolean, _decode_boolean),
        "uuid": Primitive(lambda value: UUID.__str__(value).encode(), lambda data: UUID(data.decode())),
        **{name: number(layout) for name, layout in NUMBERS.items()},
    }


def _decode_boolean(data: bytes) -> bool:
    if data not in (b"\0", b"\1"):
        raise ValueError(f"a boolean is the byte 0 or 1, not {data[:20]!r}")
    return data == b"\1"


PRIMITIVES: Final = primitives()
# The formats whose bytes are not readable as text.
BINARY_PRIMITIVES: Final = (*NUMBERS, "boolean")


def shown_primitive(name: str, data: bytes) -> Any:
    """Decode for display: a 32-bit float gets its shortest digits."""
    value = PRIMITIVES[name].decode(data)
    return shortest_float32(value) if name == "float" else value
