"""`Double.toString` and `Float.toString` of JDK 19 and later: the fewest digits that identify the value, and at least two."""

from __future__ import annotations

import math
import struct


def format_double(value: float) -> str:
    """The text is plain from 10⁻³ to 10⁷, and otherwise in scientific notation."""
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    digits = repr(abs(value)).partition("e")[0].replace(".", "").strip("0")
    mantissa, _, exponent = f"{value:.{1 if len(digits) == 1 else 16}e}".partition("e")
    if len(digits) > 1:
        mantissa = f"{'-' * (value < 0)}{digits[0]}.{digits[1:]}"
    return f"{mantissa}E{int(exponent)}"


def format_float(value: float) -> str:
    return format_double(shortest_float32(value))


def to_float32(value: float) -> float:
    """Round like the cast `(float)`."""
    try:
        return float(struct.unpack(">f", struct.pack(">f", value))[0])
    except OverflowError:
        return math.copysign(math.inf, value)


def shortest_float32(value: float) -> float:
    """The double that prints like the value's float32: 0.1 for 0.10000000149011612."""
    value = to_float32(value)
    # The interval that rounds to a power of two is wider above it, so a short number may identify it without being the nearest.
    centers = (value, value * (1 + 2**-26)) if abs(math.frexp(value)[0]) == 0.5 else (value,)
    for digits in range(2 if abs(value) < 2**-126 else 6, 10):
        for center in centers:
            if to_float32(short := float(f"{center:.{digits}g}")) == value:
                return short
    return value
