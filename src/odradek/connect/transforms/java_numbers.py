"""Parses and narrows numbers as Java does. Python alone would read `1_0` as 10 and `inf` as infinity."""

from __future__ import annotations

import math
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
    """A number keeps its low bits. Raises ValueError for text that is not an integer of that size."""
    half = 1 << (bits - 1)
    if isinstance(value, str):
        if "_" in value or not -half <= int(value) < half:
            raise ValueError(value)
    elif isinstance(value, float):
        # Java first converts a float to an int or long, saturating at the limits, and then narrows it.
        wide = 1 << (max(bits, 32) - 1)
        value = 0 if math.isnan(value) else max(-wide, min(wide - 1, value if math.isinf(value) else int(value)))
    return (int(value) + half) % (2 * half) - half
