"""Recognizes what a CDC source sends for a TOASTed value that an update did not change, in every column type and converter."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping
from decimal import Decimal
from hashlib import md5
from typing import Any, Final, final
from uuid import UUID

from odradek.changes.column_types import exact_decimal

UNAVAILABLE_VALUE: Final = "__debezium_unavailable_value"
_NEVER_LARGE: Final = frozenset({int, float, bool, Decimal, type(None)})


def unavailable_uuid(text: str) -> str:
    """The placeholder in an array of UUIDs."""
    return str(UUID(bytes=md5(text.encode(), usedforsecurity=False).digest(), version=3))


@final
class Placeholder:
    """It examines values as they were written, because a conversion can hide it."""

    def __init__(self, text: str = UNAVAILABLE_VALUE) -> None:
        self._text, self._bytes = text, text.encode()
        hstore = json.dumps({text: text}, separators=(",", ":"))
        self.texts = (text, b64encode(self._bytes).decode(), unavailable_uuid(text), hstore)

    def columns(self, row: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the columns that have the placeholder."""
        found: tuple[str, ...] = ()
        for name, value in row.items():
            if (value in self.texts) if (kind := type(value)) is str else (kind not in _NEVER_LARGE and self._matches(value)):
                found += (name,)
        return found

    def _matches(self, value: object) -> bool:
        if isinstance(value, list):
            return (len(value) == 1 and self._matches(value[0])) or (0 < len(value) == len(self._bytes) and self._has_its_bytes(value))
        if isinstance(value, dict):
            # A geometry or an hstore.
            value = value.get("wkb", value.get(self._text))
        return value == self._bytes if isinstance(value, bytes) else isinstance(value, str) and value in self.texts

    def _has_its_bytes(self, items: list[Any]) -> bool:
        """An array of numbers has one item for each byte. In JSON, decimals have the unscaled value."""
        try:
            numbers = [exact_decimal(one, 0) for one in items]
        except ValueError:
            return False
        scale = numbers[0].adjusted() + 1 - len(str(self._bytes[0])) if isinstance(items[0], str) else 0
        return [one.scaleb(-scale) for one in numbers] == list(self._bytes)


DEFAULT_PLACEHOLDER: Final = Placeholder()
