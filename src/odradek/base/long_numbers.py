"""Parses JSON without forgetting the digits that a float cannot hold, for values that may be bound for a decimal field or column."""

from __future__ import annotations

import json
import math
import re
import sys
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final, final
from weakref import WeakValueDictionary

# A float holds 15 significant digits exactly. Translating and searching is several times as fast as a regular expression.
_AS_ZEROS: Final = bytes.maketrans(b"123456789.eE", b"0" * 12)
_LONG_NUMBER: Final = b"0" * 17
# Any shorter number with a smaller exponent is within the normal range of a double. The delimiter keeps most strings out.
LARGE_EXPONENT: Final = r"[eE][+-]?[0-9]{3,}\s*(?:[,}\]]|$)"
_LARGE_EXPONENT: Final = re.compile(LARGE_EXPONENT.encode())
# Every match of that expression has this shape, which is much faster to search for.
_AS_EXPONENT: Final = bytes.maketrans(b"E123456789+-", b"e" + b"0" * 11)
_EXPONENT_SHAPE: Final = b"e000"
# PostgreSQL's numeric has this many digits.
_EXPONENT_MAX: Final = 131_072
# Most processes never have a LongNumber, and need not search their values for one.
_ALIVE: Final[WeakValueDictionary[int, LongNumber]] = WeakValueDictionary()


@final
class LongNumber(float):
    """A float that was rounded when it was parsed. `str` returns the original digits."""

    text: str

    def __new__(cls, value: float) -> LongNumber:
        number = super().__new__(cls, value)
        _ALIVE[id(number)] = number
        return number

    def __str__(self) -> str:
        return self.text


def _number(text: str) -> float:
    near = float(text)
    is_short = len(text) <= 16 and 0 < abs(near) < math.inf
    if is_short or repr(near) == text or Decimal(repr(near)) == Decimal(text):
        return near
    return _long_number(near, text)


def _long_number(near: float, text: str) -> LongNumber:
    found = LongNumber(near)
    found.text = text
    return found


def double_or_long(text: str) -> float:
    """Parse a number to choose its column. C's `%.17g` prints a double with more digits than Python, as in 0.10000000000000001."""
    number = _number(text)
    is_normal = sys.float_info.min <= abs(number) <= sys.float_info.max
    if not is_normal and type(number) is float and Decimal(repr(number)) != Decimal(text):
        number = _long_number(number, text)
    return float(number) if type(number) is LongNumber and Decimal(f"{float(number):.17g}") == Decimal(text) else number


def is_rounded_by_double(value: object) -> bool:
    """Whether the value is a LongNumber or a Decimal with digits that a double loses. A printed double has none."""
    if not isinstance(value, LongNumber | Decimal) or not (exact := Decimal(str(value))).is_finite():
        return False
    near = float(value)
    return exact not in (Decimal(repr(near)), Decimal(f"{near:.17g}"), Decimal(near))


def is_exact_double(integer: int) -> bool:
    return integer.bit_length() <= 1023 and float(integer) == integer


def has_long_number(value: Any) -> bool:
    return bool(replaced(value, str) != value)


def _bounded_number(text: str) -> float:
    """Writing out the digits of 1e999999999 would exhaust the memory."""
    exponent = text.lower().partition("e")[2]
    if exponent and abs(int(exponent)) > _EXPONENT_MAX:
        raise ValueError(f"a number has an exponent beyond {_EXPONENT_MAX}")
    return _number(text)


_DECODER: Final = json.JSONDecoder(parse_float=_bounded_number)


def may_have_many_digits(data: bytes) -> bool:
    """Whether a number can have more digits than a float holds."""
    return data.translate(_AS_ZEROS).find(_LONG_NUMBER) >= 0


def may_have_long_numbers(data: bytes) -> bool:
    """Whether `loads` can differ from `json.loads`, which is faster, and `double_or_long` can return a LongNumber."""
    if may_have_many_digits(data):
        return True
    return data.translate(_AS_EXPONENT).find(_EXPONENT_SHAPE) >= 0 and _LARGE_EXPONENT.search(data) is not None


def loads(data: bytes | str) -> Any:
    """Like `json.loads`, with a LongNumber for each number that a float rounds."""
    return _DECODER.decode(data if isinstance(data, str) else data.decode(json.detect_encoding(data), "surrogatepass"))


def replaced(value: Any, replace: Callable[[LongNumber], object]) -> Any:
    """The value with `replace(number)` for each LongNumber in it. The original is not modified."""
    return _replaced(value, replace) if _ALIVE else value


def _replaced(value: Any, replace: Callable[[LongNumber], object]) -> Any:
    if isinstance(value, dict):
        return {name: _replaced(one, replace) for name, one in value.items()}
    if isinstance(value, list):
        return [_replaced(one, replace) for one in value]
    return replace(value) if type(value) is LongNumber else value


def dumps(value: Any) -> str:
    """Compact JSON for what `loads` returns, with the original digits."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{dumps(name)}:{dumps(one)}" for name, one in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(dumps, value)) + "]"
    return str(value) if isinstance(value, LongNumber | Decimal) else json.dumps(value, ensure_ascii=False, allow_nan=False)
