"""Parses numbers as Java does. Python alone would read `1_0` as 10 and `inf` as infinity."""

from __future__ import annotations

import re
from typing import Any, Final

_DOUBLE: Final = re.compile(r"([+-]?(?:NaN|Infinity))|([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)[fFdD]?", re.ASCII)


def to_double(value: Any) -> float:
    """Raises ValueError for text that is not a decimal number in Java."""
    if not isinstance(value, str):
        return float(value)
    if (found := _DOUBLE.fullmatch(value.strip())) is None:
        raise ValueError(value)
    return float(found[1] or found[2])


def to_integer(bits: int, value: Any) -> int:
    """Truncate a fraction. Raises ValueError for text that is not an integer, and OverflowError where Java would wrap or clamp."""
    if isinstance(value, str):
        if "_" in value:
            raise ValueError(value)
        value = int(value)
    half = 1 << (bits - 1)
    if not -half - 1 < value < half:
        raise OverflowError(value)
    return int(value)
