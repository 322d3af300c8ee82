"""The descriptions of collations as compressed JSON, so that one fits in a record."""

from __future__ import annotations

import base64
import zlib
from typing import Final, TypeVar

import msgspec

# A catalog record and a SQL command must each fit in 1 MiB.
PACKED_LENGTH_MAX: Final = 700_000
_UNPACKED_BYTES_MAX: Final = 16 << 20

T = TypeVar("T", bound=msgspec.Struct)


def packed(description: msgspec.Struct) -> str:
    """Raises ValueError if it is too large."""
    text = base64.b64encode(zlib.compress(msgspec.json.encode(description))).decode()
    if len(text) > PACKED_LENGTH_MAX:
        raise ValueError(f"its description exceeds {PACKED_LENGTH_MAX} bytes")
    return text


def unpacked_json(text: str) -> bytes:
    """Raises ValueError."""
    try:
        return zlib.decompressobj().decompress(base64.b64decode(text), _UNPACKED_BYTES_MAX)
    except zlib.error as error:
        raise ValueError(f"its description is invalid: {error}") from None


def unpacked(text: str, kind: type[T]) -> T:
    """Raises ValueError."""
    try:
        return msgspec.json.decode(unpacked_json(text), type=kind)
    except msgspec.DecodeError as error:
        raise ValueError(f"its description is invalid: {error}") from None
