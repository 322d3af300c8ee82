"""Formats and parses sizes, rates and durations."""

from __future__ import annotations

import math
import re
import time
from typing import Final

_KIBI = 1024
_UNITS = ("B", "KiB", "MiB", "GiB", "TiB")
_SIZE: Final = re.compile(r"(\d{1,19}(?:\.\d+)?)\s*(?:([kmgt])(i?))?b?", re.IGNORECASE | re.ASCII)
_POWERS: Final = {"k": 1, "m": 2, "g": 3, "t": 4}
_MS_BY_UNIT: Final = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1_000, "ms": 1}
_WORD_BY_UNIT: Final = {"d": "day", "h": "hour", "m": "minute", "s": "second", "ms": "millisecond"}
_SPAN: Final = re.compile(r"(\d{1,19}(?:\.\d+)?)(ms|s|m|h|d)?", re.ASCII)
_ISO_SPAN: Final = re.compile(r"P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?", re.IGNORECASE | re.ASCII)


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
    count, unit = _in_largest_unit(span_ms)
    return f"{count}{unit}"


def span_words(span_ms: int, *, separator: str = ",") -> str:
    """Like `span_text`, in words. `separator` groups the digits, unless it is empty.

    >>> span_words(7), span_words(86_400_000)
    ('7 milliseconds', '1 day')
    """
    count, unit = _in_largest_unit(span_ms)
    return f"{count:{separator}} {_WORD_BY_UNIT[unit]}{'' if count == 1 else 's'}"


def _in_largest_unit(span_ms: int) -> tuple[int, str]:
    for unit, unit_ms in _MS_BY_UNIT.items():
        if span_ms and span_ms % unit_ms == 0:
            return span_ms // unit_ms, unit
    return span_ms, "ms"


def parse_span_ms(text: str, *, unit: str | None) -> int:
    """Parse a duration such as `7d` or `PT2H30M`. A bare number is in `unit`, or is rejected if that is None. Raises ValueError."""
    if plain := _SPAN.fullmatch(text):
        written = plain[2] or unit
        if written is None:
            raise ValueError(f"{text} has no unit; use {text}s, {text}m, {text}h or {text}d")
        return round(float(plain[1]) * _MS_BY_UNIT[written])
    iso = _ISO_SPAN.fullmatch(text)
    if iso is None or not any(iso.groups()) or len(text) > 100:
        raise ValueError(f"{text!r} is not a duration; use 500ms, 30s, 15m, 2h, 7d or PT2H30M")
    days, hours, minutes, seconds = (float(part or 0) for part in iso.groups())
    return round(days * _MS_BY_UNIT["d"] + hours * _MS_BY_UNIT["h"] + minutes * _MS_BY_UNIT["m"] + seconds * 1_000)


def parse_size(text: str) -> int:
    """Parse a size such as `50MB` or `20MiB` into bytes. Raises ValueError."""
    found = _SIZE.fullmatch(text.strip())
    if found is None:
        raise ValueError(f"{text!r} is not a size; use 50MB, 20MiB or a number of bytes")
    base = _KIBI if found[3] else 1_000
    power = _POWERS.get((found[2] or "").lower(), 0)
    return round(float(found[1]) * math.pow(base, power))


def time_text(time_ms: int) -> str:
    """Format Unix milliseconds in UTC."""
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(time_ms // 1_000))


def parse_byte_rate(text: str) -> int:
    """Parse a rate such as `50MB`, `20MiB` or `1000000` into bytes per second. Raises ValueError."""
    try:
        rate = parse_size(text.strip().lower().removesuffix("/s"))
    except ValueError:
        rate = 0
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
