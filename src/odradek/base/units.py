"""Formats and parses sizes, rates and durations."""

from __future__ import annotations

import math
import re
import time
from typing import Final

_KIBI = 1024
_UNITS = ("B", "KiB", "MiB", "GiB", "TiB")
_RATE: Final = re.compile(r"(\d+(?:\.\d+)?)\s*(?:([kmg])(i?))?b?(?:/s)?", re.IGNORECASE | re.ASCII)
_POWERS: Final = {"k": 1, "m": 2, "g": 3}


def bytes_text(size: int) -> str:
    """Format `size` with a binary unit."""
    amount, unit = float(size), 0
    while amount >= _KIBI and unit < len(_UNITS) - 1:
        amount /= _KIBI
        unit += 1
    return f"{amount:.1f} {_UNITS[unit]}" if unit else f"{size} B"


def duration_text(duration_ms: int) -> str:
    """Format a duration in seconds or minutes and seconds, rounding up so that 0 means done."""
    seconds = -(-duration_ms // 1000)
    return f"{seconds} s" if seconds < 60 else f"{seconds // 60} min {seconds % 60} s"


def age_text(age_ms: int) -> str:
    """Like `duration_text`, with a decimal below ten seconds."""
    return f"{age_ms / 1_000:.1f} s" if age_ms < 10_000 else duration_text(age_ms)


def span_text(span_ms: int) -> str:
    """Format a duration exactly, as an option takes it.

    >>> span_text(30 * 86_400_000), span_text(90_000)
    ('30d', '90s')
    """
    for unit, unit_ms in (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)):
        if span_ms and span_ms % unit_ms == 0:
            return f"{span_ms // unit_ms}{unit}"
    return f"{span_ms}ms"


def time_text(time_ms: int) -> str:
    """Format Unix milliseconds in UTC."""
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(time_ms // 1_000))


def parse_byte_rate(text: str) -> int:
    """Parse a rate such as `50MB`, `20MiB` or `1000000` into bytes per second. Raises ValueError."""
    found = _RATE.fullmatch(text.strip())
    rate = 0 if found is None else round(float(found[1]) * (1024 if found[3] else 1000) ** _POWERS.get((found[2] or "").lower(), 0))
    if rate < 1:
        raise ValueError(f"{text!r} is not a valid rate; use 50MB, 20MiB or a number of bytes per second")
    return rate


def parse_positive_number(text: str) -> float:
    """A trailing `%` is ignored. Raises ValueError."""
    try:
        value = float(text.removesuffix("%"))
    except ValueError:
        value = -1
    if not 0 < value < math.inf:
        raise ValueError(f"{text!r} is not a positive number")
    return value
