"""Formats numbers, sizes, times and untrusted text for display. A missing value is a dash."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final

from odradek.base import long_numbers
from odradek.base.name_lists import counted as counted
from odradek.base.units import bytes_text
from odradek.config.topic.setting_units import in_words
from odradek.toolkit.display.shown_data import compact_json

MISSING: Final = "–"
# Control characters and bidirectional overrides, which could hide or reorder the text around them.
_INVISIBLE: Final = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
_GENERATED_OPERATOR: Final = re.compile(r"K(?:STREAM|TABLE)-([A-Z-]+)-[0-9]{10}")


def number(value: float | None) -> str:
    return MISSING if value is None else f"{round(value):,}"


def compact(value: float | None) -> str:
    """Three significant digits, as in 1.25k."""
    if value is None:
        return MISSING
    for suffix in ("", "k", "M", "G"):
        if abs(value) < 999.5:
            return f"{round(value, 1 if not suffix else 2):.3g}{suffix}"
        value /= 1_000
    return f"{value:,.0f}T"


def size(value: float | None) -> str:
    return MISSING if value is None else bytes_text(round(value))


def duration(milliseconds: float | None) -> str:
    if milliseconds is None:
        return MISSING
    for unit, length in (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000)):
        if milliseconds >= length:
            return f"{milliseconds / length:,.1f}".removesuffix(".0") + f" {unit}"
    return f"{milliseconds:.0f} ms"


def timestamp(time_ms: int | None) -> str:
    """UTC, like every time in the console, so that a shared link means the same everywhere."""
    if time_ms is None or time_ms < 0:
        return MISSING
    try:
        return f"{datetime.fromtimestamp(time_ms // 1_000, UTC):%Y-%m-%d %H:%M:%S}.{time_ms % 1_000:03}"
    except ValueError, OverflowError, OSError:
        return str(time_ms)


def iso_time(time_ms: int) -> str:
    """The time as the command line accepts it."""
    return timestamp(time_ms).replace(" ", "T").removesuffix(".000") + "Z"


def visible(text: str) -> str:
    """Replace invisible characters with their escapes."""
    return _INVISIBLE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def setting_hint(name: str, value: str | None) -> str:
    """A readable form of a setting in milliseconds or bytes, or an empty string."""
    words = in_words(name, value or "")
    return "" if words == value else words


def sentence(phrase: str) -> str:
    return f"{phrase[:1].upper()}{phrase[1:]}."


def exact_name(name: str) -> str:
    """A name in quotes if it has spaces around it, which a page would not show."""
    return visible(name if name == name.strip() else f'"{name}"')


def as_text(data: object) -> str:
    """A string unchanged, and other JSON types as JSON."""
    if isinstance(data, str):
        return data
    return long_numbers.dumps(data) if long_numbers.has_long_number([data]) else compact_json(data)


def operator_label(name: str) -> str:
    """The operation in a generated name such as KSTREAM-MAPVALUES-0000000005. A name that the user chose is unchanged."""
    generated = _GENERATED_OPERATOR.fullmatch(name)
    if generated is None:
        return name
    return re.sub(r"\B(map|values|stream)", r" \1", generated[1].lower()).replace("-", " ")
