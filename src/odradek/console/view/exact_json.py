"""Parses JSON without changing the digits of a number. `formats.as_text` writes them again."""

from __future__ import annotations

import json
from typing import Any, Final

from odradek.base.long_numbers import LongNumber


def _written_number(text: str) -> float:
    """Unlike `long_numbers.loads`, this also keeps the trailing zeros of a decimal, and NaN."""
    nearest = float(text)
    if repr(nearest) == text:
        return nearest
    number = LongNumber(nearest)
    number.text = text
    return number


_DECODER: Final = json.JSONDecoder(parse_float=_written_number, parse_constant=_written_number)


def parse_exact(text: str) -> Any:
    """Raises ValueError or RecursionError."""
    return _DECODER.decode(text)
