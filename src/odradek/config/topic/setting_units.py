"""Lets users write a topic's durations and sizes with units, such as `7d` and `1GiB`. Brokers accept only milliseconds and bytes."""

from __future__ import annotations

import re
from typing import Final

from odradek.base.units import bytes_text, parse_size, parse_span_ms, span_words

_INTEGER: Final = re.compile(r"[+-]?[0-9]+")
_UNLIMITED: Final = 2**63 - 1


def without_unit(name: str, text: str) -> str:
    """The value as a broker reads it. Raises ValueError if a duration or a size is invalid."""
    if _INTEGER.fullmatch(text) or not text:
        return text
    if name.endswith(".ms"):
        return str(parse_span_ms(text, unit=None))
    if name.endswith(".bytes"):
        return str(parse_size(text))
    return text


def in_words(name: str, value: str) -> str:
    """A duration or a size in words, such as `7 days`. Any other value is unchanged."""
    if not name.endswith((".ms", ".bytes")) or not _INTEGER.fullmatch(value) or len(value) > 20 or int(value) < -1:
        return value
    if int(value) >= _UNLIMITED or (int(value) == -1 and "retention." in name):
        return "unlimited"
    if int(value) == -1:
        return value
    return span_words(int(value)) if name.endswith(".ms") else bytes_text(int(value))
