"""Array functions. An array has one dimension, and its first index is 1."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from typing import Any, TypeAlias

from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.limits import check_elements
from odradek.sql.language.functions.signatures import CallSite
from odradek.sql.language.functions.standard.library import define, revise
from odradek.sql.language.functions.standard.ordering import member_key
from odradek.sql.language.functions.standard.strings import joined
from odradek.sql.language.functions.standard.text_forms import formatter
from odradek.sql.language.types.sql_types import BIGINT, ArrayType, Field, SqlType, StructType
from odradek.sql.sqlstates import NULL_NOT_ALLOWED, SUBSCRIPT_ERROR, DataError

_Array: TypeAlias = list[Any] | None
_Key: TypeAlias = Callable[[Any], Any]


def _concatenate(one: _Array, other: _Array) -> _Array:
    if one is None or other is None:
        return other if one is None else one
    check_elements(len(one) + len(other))
    return one + other


def _to_string(site: CallSite) -> Callable[..., str | None]:
    assert isinstance(site.types[0], ArrayType)
    text = formatter(site.types[0].item, Dialect.of(site.settings).zone)
    return lambda array, separator, null=None: (
        None if array is None else joined(separator, *(null if one is None else text(one) for one in array))
    )


def _numbered(array: list[Any]) -> list[dict[str, Any]]:
    return [{"VALUE": one, "ORDINALITY": number} for number, one in enumerate(array, 1)]


def _rows_type(item: SqlType) -> SqlType:
    return ArrayType(StructType((Field("VALUE", item), Field("ORDINALITY", BIGINT))))


def _positions(key: _Key, array: _Array, value: Any) -> _Array:
    return array and [index for index, one in enumerate(array, 1) if key(one) == key(value)]


def _contains(key: _Key, array: list[Any], part: list[Any]) -> bool:
    return None not in part and set(map(key, part)) <= set(map(key, array))


def _position_from(key: _Key, array: _Array, value: Any, start: int | None) -> int | None:
    if not array or (value is None and None not in array):
        return None
    if start is None:
        raise DataError("initial position must not be null", sqlstate=NULL_NOT_ALLOWED)
    return next((index for index in _positions(key, array, value) or () if index >= start), None)


def _bucket(key: _Key, value: Any, thresholds: list[Any]) -> int:
    if None in thresholds:
        raise DataError("a threshold must not be null", sqlstate=NULL_NOT_ALLOWED)
    return bisect_right(thresholds, key(value), key=key)


def _trim(array: list[Any], count: int) -> list[Any]:
    if not 0 <= count <= len(array):
        raise DataError(f"number of elements to trim must be between 0 and {len(array)}", sqlstate=SUBSCRIPT_ERROR)
    return array[: len(array) - count]


def _define_search(names: str, declaration: str, search: Callable[..., Any], *, accepts_null: bool = True) -> None:
    define(names, declaration, lambda site: partial(search, member_key(site.types[0].item)), is_factory=True, accepts_null=accepts_null)


define("|| array_cat", "T[], T[] -> T[]", _concatenate, accepts_null=True)
define("|| array_append", "T[], T -> T[]", lambda array, value: _concatenate(array, [value]), accepts_null=True)
define("|| array_prepend", "T, T[] -> T[]", lambda value, array: _concatenate([value], array), accepts_null=True)
define("cardinality", "T[] -> int", len)
define("array_length array_upper", "T[], int -> int", lambda array, dimension: len(array) if array and dimension == 1 else None)
define("array_lower", "T[], int -> int", lambda array, dimension: 1 if array and dimension == 1 else None)
define("array_ndims", "T[] -> int", lambda array: 1 if array else None)
define("array_slice", "T[], int, int -> T[]", lambda array, first, last: array[max(first - 1, 0) : max(last, 0)])
define("array_to_string", "T[], text, text? -> text", _to_string, is_factory=True, accepts_null=True)
define("generate_subscripts", "T[], int -> int[]", lambda array, dimension: list(range(1, len(array) + 1)) * (dimension == 1))
define("with_ordinality", "T[] -> any", _numbered, result_type=lambda types: _rows_type(types[0].item))
define("num_nulls", "any, any... -> int", lambda *values: values.count(None), accepts_null=True)
define("num_nonnulls", "any, any... -> int", lambda *values: len(values) - values.count(None), accepts_null=True)
_define_search("array_positions", "T[], T -> int[]", _positions)
_define_search("array_position", "T[], T -> int", lambda *arguments: (_positions(*arguments) or [None])[0])
_define_search("array_remove", "T[], T -> T[]", lambda key, array, old: array and [one for one in array if key(one) != key(old)])
_define_search(
    "array_replace", "T[], T, T -> T[]", lambda key, array, old, new: array and [new if key(one) == key(old) else one for one in array]
)
_define_search("@>", "T[], T[] -> bool", _contains, accepts_null=False)
_define_search("<@", "T[], T[] -> bool", lambda key, part, array: _contains(key, array, part), accepts_null=False)
_define_search(
    "&&", "T[], T[] -> bool", lambda key, one, other: bool({*map(key, one)} & {*map(key, other)} - {key(None)}), accepts_null=False
)

revise("array_dims", "T[] -> text", lambda array: f"[1:{len(array)}]" if array else None)
revise("trim_array", "T[], int -> T[]", _trim)
revise("width_bucket", "T, T[] -> int", lambda site: partial(_bucket, member_key(site.types[1].item)), is_factory=True)
revise(
    "array_position",
    "T[], T, int -> int",
    lambda site: partial(_position_from, member_key(site.types[0].item)),
    is_factory=True,
    accepts_null=True,
)
