"""Functions that convert between text, bytes and numbers."""

from __future__ import annotations

import base64
import binascii
import hashlib
import struct
import uuid
from collections.abc import Callable
from typing import Any, Final

from odradek.sql.language.functions.limits import checked
from odradek.sql.language.functions.signatures import Library
from odradek.sql.language.functions.values import base64_text, parse_base64

string_library: Final = Library("STRING")
conversion_library: Final = Library("CONVERSIONS")

_TO_BYTES: Final[dict[str, Callable[[str], bytes]]] = {
    "hex": binascii.unhexlify,
    "utf8": lambda text: text.encode("utf-8", "replace"),
    "ascii": lambda text: text.encode("ascii", "replace"),
    "base64": parse_base64,
}
_FROM_BYTES: Final[dict[str, Callable[[bytes], str]]] = {
    "hex": lambda value: value.hex().upper(),
    "utf8": lambda value: value.decode("utf-8", "replace"),
    "ascii": lambda value: value.decode("ascii", "replace"),
    "base64": lambda value: base64.encodebytes(value).decode().rstrip("\n").replace("\n", "\r\n"),
}


def _encoding(name: str) -> str:
    if name.lower() not in _TO_BYTES:
        raise ValueError(f"Unknown encoding type '{name[:100]}'. Supported formats are 'hex', 'utf8', 'ascii', and 'base64'.")
    return name.lower()


@string_library.declare("TO_BYTES", "STRING input, STRING encoding -> BYTES", "TO_BYTES('4b', 'hex')")
def _to_bytes(text: str, encoding: str) -> bytes:
    """Converts a string in the encoding `hex`, `utf8`, `ascii` or `base64` to bytes."""
    return checked(_TO_BYTES[_encoding(encoding)](text))


@string_library.declare("FROM_BYTES", "BYTES input, STRING encoding -> STRING", "FROM_BYTES(TO_BYTES('K', 'utf8'), 'hex')")
def _from_bytes(value: bytes, encoding: str) -> str:
    """Converts bytes to a string in the encoding `hex`, `utf8`, `ascii` or `base64`. Base64 has a line break every 76 characters."""
    return checked(_FROM_BYTES[_encoding(encoding)](value))


@string_library.declare("ENCODE", "STRING input, STRING source, STRING target -> STRING", "ENCODE('Kafka', 'utf8', 'base64')")
def _encode(text: str, source: str, target: str) -> str:
    """Converts a string between two of the encodings `hex`, `utf8`, `ascii` and `base64`. Hex input may be written as `0x4b` or
    `x'4b'`."""
    source, target = _encoding(source), _encoding(target)
    if source == target:
        raise ValueError("The input and output encodings must differ")
    if source == "hex" and text.startswith("0x"):
        text = text[2:].zfill((len(text) - 1) // 2 * 2)
    elif source == "hex" and text[:2] in ("x'", "X'") and text.endswith("'", 2):
        text = text[2:-1]
    value = _TO_BYTES[source](text)
    return checked(value.hex() if target == "hex" else base64_text(value) if target == "base64" else _FROM_BYTES[target](value))


@string_library.declare("MD5", "STRING input -> STRING", "MD5('a')")
def _md5(text: str) -> str:
    """Returns the MD5 hash of the UTF-8 bytes, in hexadecimal."""
    return hashlib.md5(text.encode("utf-8", "replace"), usedforsecurity=False).hexdigest()


@string_library.declare("SHA256", "STRING input -> STRING", "LEFT(SHA256('a'), 16)", is_addition=True)
def _sha256(text: str) -> str:
    """Returns the SHA-256 hash of the UTF-8 bytes, in hexadecimal."""
    return hashlib.sha256(text.encode("utf-8", "replace")).hexdigest()


@string_library.declare("UUID", "BYTES input? -> STRING", "LEN(UUID())")
def _uuid(value: bytes | None = None) -> str | None:
    """Returns a random UUID, or formats 16 bytes as a UUID. Any other length gives NULL."""
    if value is None:
        return str(uuid.uuid4())
    return str(uuid.UUID(bytes=value)) if len(value) == 16 else None


def _declare_number_from_bytes(name: str, result: str, code: str, example_hex: str) -> None:
    size = struct.calcsize(f">{code}")

    def unpack(value: bytes, order: str = "BIG_ENDIAN") -> Any:
        if order.upper() not in ("BIG_ENDIAN", "LITTLE_ENDIAN"):
            raise ValueError(f"Byte order must be BIG_ENDIAN or LITTLE_ENDIAN. Unknown byte order '{order[:100]}'.")
        if len(value) != size:
            raise ValueError(f"Number of bytes must be equal to {size}, but found {len(value)}")
        return struct.unpack((">" if order.upper() == "BIG_ENDIAN" else "<") + code, value)[0]

    conversion_library.declare(
        name,
        f"BYTES input, STRING order? -> {result}",
        f"{name}(TO_BYTES('{example_hex}', 'hex'))",
        description=f"Reads exactly {size} bytes as a number, in the order `BIG_ENDIAN` (the default) or `LITTLE_ENDIAN`.",
    )(unpack)


_declare_number_from_bytes("INT_FROM_BYTES", "INTEGER", "i", "00000100")
_declare_number_from_bytes("BIGINT_FROM_BYTES", "BIGINT", "q", "ffffffffffffffff")
_declare_number_from_bytes("DOUBLE_FROM_BYTES", "DOUBLE", "d", "3ff8000000000000")
