"""Represents decoded keys and values as JSON types for output."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Any, Final, final

# A decimal with a larger exponent keeps it, because a schema can declare a scale of billions.
_PLAIN_EXPONENT_MAX: Final = 100


@final
class Decoded:
    """A key or value that has been decoded from its bytes."""

    __slots__ = ("data",)

    def __init__(self, data: Any) -> None:
        self.data = data

    def text(self) -> str:
        """Return a string unchanged and anything else as one line of JSON."""
        return self.data if isinstance(self.data, str) else compact_json(self.data)


def compact_json(data: Any) -> str:
    """Serialize JSON without whitespace. Decimals become strings, because many readers would round a number."""
    return json.dumps(data, ensure_ascii=False, separators=(",", ":"), default=_text)


def _text(value: object) -> str:
    return f"{value:f}" if isinstance(value, Decimal) and abs(value.adjusted()) <= _PLAIN_EXPONENT_MAX else str(value)
