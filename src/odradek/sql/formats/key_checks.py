"""Rejects a key that another engine has written as a record, where a text column would silently get the text of that record."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import msgspec

from odradek.sql.formats.json_format import decode_json

# A magic byte and a schema id.
_FRAME_BYTES: Final = 5
_REDECLARE: Final = "Drop the declaration and create it again, and it follows the topic's keys."


def check_raw_key(data: bytes, column_name: str) -> None:
    """For the KAFKA format, if the statement did not choose it. Raises ValueError."""
    if data[:1] == b"\0" and len(data) >= _FRAME_BYTES:
        raise ValueError(f"The key has a schema id, but the statement has no KEY_FORMAT. {_REDECLARE}")
    if data[:1] == b"{" and [name.upper() for name in _field_names(data)] == [column_name.upper()]:
        raise ValueError(f"The key is a JSON record, but the statement has no KEY_FORMAT. {_REDECLARE}")


def check_json_key(payload: bytes) -> None:
    """Raises ValueError."""
    if payload.lstrip()[:1] == b"{":
        raise ValueError(f"The key is a record, but its column was declared for a bare value. {_REDECLARE}")


def _field_names(data: bytes) -> list[str]:
    with suppress(ValueError, msgspec.DecodeError, ArithmeticError, RecursionError):
        return list(decode_json(data))
    return []
