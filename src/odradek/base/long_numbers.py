"""Parses JSON without forgetting the digits that a float cannot hold, for values that may be bound for a decimal field or column."""

from __future__ import annotations

import json
import re
from decimal import Decimal
from typing import Any, Final, final

# A float holds 15 significant digits exactly.
_LONG_NUMBER: Final = re.compile(rb"[0-9][0-9.]{16}")


@final
class LongNumber(float):
    """A float that was rounded when it was parsed. `str` returns the original digits."""

    text: str

    def __str__(self) -> str:
        return self.text


def _number(text: str) -> float:
    near = float(text)
    if len(text) <= 16 or repr(near) == text or Decimal(repr(near)) == Decimal(text):
        return near
    found = LongNumber(near)
    found.text = text
    return found


def may_have_long_numbers(data: bytes) -> bool:
    """Whether `loads` can differ from `json.loads`, which is faster."""
    return _LONG_NUMBER.search(data) is not None


def loads(data: bytes | str) -> Any:
    """Like `json.loads`, with a LongNumber for each number that a float rounds."""
    return json.loads(data, parse_float=_number)


def dumps(value: Any) -> str:
    """Compact JSON for what `loads` returns, with the original digits."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{dumps(name)}:{dumps(one)}" for name, one in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(dumps, value)) + "]"
    return str(value) if isinstance(value, LongNumber | Decimal) else json.dumps(value, ensure_ascii=False, allow_nan=False)
