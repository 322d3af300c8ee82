"""The functions with which a bound query handles the types of a source database. Their second argument is such a type as text."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, Final

from odradek.base.java.numbers import shortest_float32, to_float32
from odradek.changes.source_types import parse_source_type
from odradek.sql.language.functions.source import described_collations, letter_case
from odradek.sql.language.functions.source.behaviors import Convert, behavior_of, minor_units
from odradek.sql.language.functions.standard.library import define
from odradek.sql.language.syntax.expressions import COLLATE_C, COLLATE_DEFAULT

# Every dialect has the functions with this prefix.
PREFIX: Final = "SOURCE_"
# An index can store their results.
TEXT_KEY_FUNCTIONS: Final = (f"{PREFIX}SORT_KEY", f"{PREFIX}EQUALITY_KEY")
_CACHED_MAX: Final = 1_024
# Between these two, Java and PostgreSQL print a real with the same digits.
_SMALLEST_NORMAL_REAL: Final = 2**-126
_EXACT_INTEGERS_END: Final = 2**24
_REAL_DIGITS: Final = range(1, 10)
_HSTORE_PAIR: Final = re.compile(r'"((?:[^"\\]|\\.)*+)"=>(?:NULL|"((?:[^"\\]|\\.)*+)")', re.DOTALL)


@lru_cache(maxsize=_CACHED_MAX)
def _conversion(purpose: str, type_text: str) -> Convert:
    """`purpose` is a field of `Behavior`."""
    convert: Convert | None = getattr(behavior_of(parse_source_type(type_text).element), purpose)
    if convert is None:
        raise ValueError(f"the type {type_text[:100]} has no {purpose.replace('_', ' ')}")
    return convert


def _converted(purpose: str, value: str, type_text: str) -> str:
    return _conversion(purpose, type_text)(value)


def _sort_key(value: str, type_text: str) -> str:
    """The letter keeps a key from being taken for a number or a time."""
    return "k" + _converted("sort_key", value, type_text)


def text_key_function(name: str, type_text: str) -> Convert:
    """Return one of TEXT_KEY_FUNCTIONS for a type. It raises ValueError."""
    return partial(_sort_key if name == f"{PREFIX}SORT_KEY" else partial(_converted, "equality_key"), type_text=type_text)


def _ranked(value: str, type_text: str) -> str:
    """The value after a prefix that orders it, so that MIN and MAX can return the value."""
    key = _converted("sort_key", value, type_text)
    return f"k{key.encode().hex()} {value}"


def _null_if(value: str | None, other: str | None, type_text: str) -> str | None:
    key = _conversion("equality_key", type_text)
    return None if value is None or (other is not None and key(value) == key(other)) else value


def _like_pattern(pattern: str, escape: str, type_text: str) -> str:
    return described_collations.mysql_like_pattern(parse_source_type(type_text).collation, pattern, escape)


def _exact_real(number: float) -> float:
    rounded = to_float32(number)
    if math.isinf(rounded) and not math.isinf(number):
        raise OverflowError("value out of range: overflow")
    if number and not rounded:
        raise OverflowError("value out of range: underflow")
    return rounded


def _printed_real(number: float) -> float:
    """For the plans of release 0.4, whose stored rows have these digits."""
    return shortest_float32(_exact_real(number)) if math.isfinite(number) else number


def shortest_real(number: float) -> float:
    """The double that prints as PostgreSQL prints the real. Unlike Java, it never prints a number exactly between two reals."""
    shortest = _printed_real(number)
    if _SMALLEST_NORMAL_REAL <= abs(shortest) < _EXACT_INTEGERS_END or not shortest or not math.isfinite(shortest):
        return shortest
    real = to_float32(number)
    if abs(real) >= _EXACT_INTEGERS_END and _is_nearest_to(real, shortest):
        return shortest
    candidates = (float(f"{real:.{digits}g}") for digits in _REAL_DIGITS)
    return next(candidate for candidate in candidates if _is_nearest_to(real, candidate))


def _is_nearest_to(real: float, number: float) -> bool:
    """Whether `number` rounds to `real` without a tie."""
    return all(to_float32(math.nextafter(number, direction)) == real for direction in (-math.inf, math.inf))


def _bit_text(data: bytes, length: int) -> str:
    return f"{int.from_bytes(data, 'little'):0{length}b}"


def _hstore_text(document: str) -> str:
    """An hstore orders its keys by their length in bytes first."""

    def quoted(text: str | None) -> str:
        return "NULL" if text is None else '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'

    pairs = json.loads(document)
    if not isinstance(pairs, dict) or not all(isinstance(value, str | None) for value in pairs.values()):
        raise ValueError("the change event does not hold an hstore")
    keys = sorted(pairs, key=lambda key: (len(key.encode()), key))
    return ", ".join(f"{quoted(key)}=>{quoted(pairs[key])}" for key in keys)


def _hstore_json(text: str) -> str:
    def unescaped(part: str | None) -> str | None:
        return part and re.sub(r"(?s)\\(.)", r"\1", part)

    return json.dumps({unescaped(pair[1]): unescaped(pair[2]) for pair in _HSTORE_PAIR.finditer(text)}, ensure_ascii=False)


def _each(function: Callable[..., Any], values: list[Any], *arguments: Any) -> list[Any]:
    return [None if value is None else function(value, *arguments) for value in values]


def _define_with_arrays(name: str, parameter: str, others: str, result: str, function: Callable[..., Any]) -> None:
    define(PREFIX + name, f"{parameter}{others} -> {result}", function)
    define(PREFIX + name, f"{parameter}[]{others} -> {result}[]", partial(_each, function))


for _purpose in ("equality_key", "as_text", "like_key"):
    _define_with_arrays(_purpose, "text", ", text", "text", partial(_converted, _purpose))
_define_with_arrays("sort_key", "text", ", text", "text", _sort_key)
_define_with_arrays("exact_real", "float", "", "float", _exact_real)
_define_with_arrays("printed_real", "float", "", "float", _printed_real)
_define_with_arrays("shortest_real", "float", "", "float", shortest_real)
_define_with_arrays("bit_text", "bytea", ", int", "text", _bit_text)
_define_with_arrays("flag_text", "bool", "", "text", lambda flag: str(int(flag)))
_define_with_arrays("hstore_text", "text", "", "text", _hstore_text)
_define_with_arrays("lower", "text", ", text", "text", letter_case.lower)
_define_with_arrays("like_pattern", "text", ", text, text", "text", _like_pattern)
define(f"{PREFIX}upper", "text, text -> text", letter_case.upper)
define(f"{PREFIX}initcap", "text, text -> text", letter_case.initcap)
define(f"{PREFIX}matched_text", "text, text, text, text -> text", letter_case.matched_text)
define(f"{PREFIX}hstore_json", "text -> text", _hstore_json)
define(f"{PREFIX}amount", "text, int -> numeric", lambda text, scale: Decimal(f"{minor_units(text)}e{-scale}"))
define(f"{PREFIX}flag_bytes", "bool -> bytea", lambda flag: bytes([flag]))
define(f"{PREFIX}bit_number", "bytea -> numeric", lambda data: Decimal(int.from_bytes(data)))
define(f"{PREFIX}bit_bytes", "bytea -> bytea", lambda data: data[::-1])
# PostgreSQL casts a real to numeric with six digits.
define(f"{PREFIX}rounded_real", "float -> float", lambda number: float(f"{_exact_real(number):.6g}"))
define(f"{PREFIX}ranked", "text, text -> text", _ranked)
define(f"{PREFIX}unranked", "text -> text", lambda ranked: ranked.partition(" ")[2])
define(f"{PREFIX}null_if", "text, text, text -> text", _null_if, accepts_null=True)
# For streaming queries, which do not use the binder.
define(f"{COLLATE_C} {COLLATE_DEFAULT}", "text -> text", str)
define(f"{COLLATE_C} {COLLATE_DEFAULT}", "text[] -> text[]", list)
