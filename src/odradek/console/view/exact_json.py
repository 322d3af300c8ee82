"""Parses and writes JSON without changing the digits of a number."""

from __future__ import annotations

import json
from typing import Any, Final, final

from odradek.toolkit.display.shown_data import compact_json


@final
class WrittenNumber(float):
    """`str` returns the original digits, including the trailing zeros of a decimal."""

    def __init__(self, text: str) -> None:
        self._text = text

    def __str__(self) -> str:
        return self._text


_DECODER: Final = json.JSONDecoder(parse_float=WrittenNumber)


def parse_exact(text: str) -> Any:
    """Raises ValueError or RecursionError."""
    return _DECODER.decode(text)


def exact_json(data: object) -> str:
    """Compact JSON."""
    if isinstance(data, dict):
        return "{" + ",".join(f"{compact_json(str(name))}:{exact_json(member)}" for name, member in data.items()) + "}"
    if isinstance(data, list):
        return "[" + ",".join(map(exact_json, data)) + "]"
    return str(data) if isinstance(data, WrittenNumber) else compact_json(data)
