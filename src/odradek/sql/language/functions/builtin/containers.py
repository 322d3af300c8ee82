"""Functions on arrays and maps, including the lambda functions and the table functions."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, Final

from odradek.sql.language.functions.builtin.strings import joined
from odradek.sql.language.functions.limits import budgeted, check_elements, metered, retained
from odradek.sql.language.functions.signatures import CallSite, FunctionKind, Library
from odradek.sql.language.functions.values import hashable, nan_last, to_text
from odradek.sql.language.types.sql_types import ArrayType, Field, MapType, SqlType, StructType

array_library: Final = Library("ARRAY")
map_library: Final = Library("MAP")
lambda_library: Final = Library("LAMBDA")
table_library: Final = Library("TABLE", FunctionKind.TABLE)

_TWO_ARRAYS: Final = "ARRAY<T> left, ARRAY<T> right -> ARRAY<T>"

array_library.declare(
    "ARRAY_LENGTH", "ARRAY<T> array -> INTEGER", "ARRAY_LENGTH(ARRAY[4, 5])", description="Returns the number of elements."
)(len)
array_library.alias("CARDINALITY", "ARRAY_LENGTH")


@array_library.declare("ARRAY_CONTAINS", "ARRAY<T> array, T value -> BOOLEAN", "ARRAY_CONTAINS(ARRAY[4, 5], 5)", accepts_null=True)
def _contains(array: list[Any] | None, value: Any) -> bool:
    """Tests whether an array contains a value, which may be NULL. A NULL array gives false."""
    return array is not None and value in array


@array_library.declare("ARRAY_CONCAT", _TWO_ARRAYS, "ARRAY_CONCAT(ARRAY[1, 2], ARRAY[2])", accepts_null=True)
def _concat(left: list[Any] | None, right: list[Any] | None) -> list[Any] | None:
    """Concatenates two arrays. The result is NULL only if both are NULL."""
    if left is None or right is None:
        return right if left is None else left
    check_elements(len(left) + len(right))
    return left + right


def _by_key(values: Iterable[Any]) -> dict[Hashable, Any]:
    return {hashable(value): value for value in values}


@array_library.declare("ARRAY_DISTINCT", "ARRAY<T> array -> ARRAY<T>", "ARRAY_DISTINCT(ARRAY[2, 1, 2])")
def _distinct(array: list[Any]) -> list[Any]:
    """Removes duplicates and keeps the order of first appearance."""
    return list(_by_key(array).values())


@array_library.declare("ARRAY_UNION", _TWO_ARRAYS, "ARRAY_UNION(ARRAY[1, 2], ARRAY[2, 3])")
def _union(left: list[Any], right: list[Any]) -> list[Any]:
    """Returns the distinct elements of both arrays."""
    union = _distinct(left + right)
    check_elements(len(union))
    return union


@array_library.declare("ARRAY_INTERSECT", _TWO_ARRAYS, "ARRAY_INTERSECT(ARRAY[1, 2], ARRAY[2, 3])")
def _intersect(left: list[Any], right: list[Any]) -> list[Any]:
    """Returns the distinct elements that are in both arrays."""
    others = _by_key(right)
    return [value for key, value in _by_key(left).items() if key in others]


@array_library.declare("ARRAY_EXCEPT", _TWO_ARRAYS, "ARRAY_EXCEPT(ARRAY[1, 2], ARRAY[2, 3])")
def _except(left: list[Any], right: list[Any]) -> list[Any]:
    """Returns the distinct elements of the left array that are not in the right one."""
    others = _by_key(right)
    return [value for key, value in _by_key(left).items() if key not in others]


@array_library.declare("ARRAY_REMOVE", "ARRAY<T> array, T value -> ARRAY<T>", "ARRAY_REMOVE(ARRAY[1, NULL, 2], NULL)", accepts_null=True)
def _remove(array: list[Any] | None, removed: Any) -> list[Any] | None:
    """Removes every occurrence of a value, which may be NULL."""
    return None if array is None else [value for value in array if value != removed]


@array_library.declare("ARRAY_MIN", "ARRAY<T> array -> T", "ARRAY_MIN(ARRAY[4, NULL, 2])")
def _minimum(array: list[Any]) -> Any:
    """Returns the smallest element and ignores NULLs."""
    return min([value for value in array if value is not None], key=nan_last, default=None)


@array_library.declare("ARRAY_MAX", "ARRAY<T> array -> T", "ARRAY_MAX(ARRAY[4, NULL, 2])")
def _maximum(array: list[Any]) -> Any:
    """Returns the largest element and ignores NULLs."""
    return max([value for value in array if value is not None], key=nan_last, default=None)


@array_library.declare("ARRAY_SORT", "ARRAY<T> array, STRING direction? -> ARRAY<T>", "ARRAY_SORT(ARRAY[1, NULL, 3], 'DESC')")
def _sort(array: list[Any], direction: str = "ASC") -> list[Any] | None:
    """Sorts in the direction `ASC` (the default) or `DESC`, with NULLs last. Any other direction gives NULL."""
    if direction.upper() not in ("ASC", "ASCENDING", "DESC", "DESCENDING"):
        return None
    values = sorted([value for value in array if value is not None], key=nan_last, reverse=direction[0] in "dD")
    return values + [None] * (len(array) - len(values))


@array_library.declare(
    "ARRAY_JOIN", "ARRAY<T> array, STRING delimiter? -> STRING", "ARRAY_JOIN(ARRAY[1, NULL, 3], '-')", accepts_null=True, is_factory=True
)
def _join(site: CallSite) -> Callable[..., str | None]:
    """Joins the elements as text, with a comma by default. A NULL element becomes `null`."""
    item_type = site.types[0].item if isinstance(site.types[0], ArrayType) else site.types[0]

    def join(array: list[Any] | None, delimiter: str | None = ",") -> str | None:
        return None if array is None else joined(delimiter or "", [to_text(value, item_type) for value in array])

    return join


@array_library.declare("SLICE", "ARRAY<T> array, INTEGER first, INTEGER last -> ARRAY<T>", "SLICE(ARRAY[4, 5, 6], 2, 3)", accepts_null=True)
def _slice(array: list[Any] | None, first: int | None, last: int | None) -> list[Any] | None:
    """Returns the elements between two positions, inclusive and counting from 1. A NULL position means the start or the end, and a
    position outside the array gives NULL."""
    if array is None:
        return None
    start, end = 0 if first is None else first - 1, len(array) if last is None else last
    return array[start:end] if 0 <= start <= end <= len(array) else None


@array_library.declare(
    "GENERATE_SERIES", "INTEGER|BIGINT first, INTEGER|BIGINT last, INTEGER step? -> ARRAY<INTEGER|BIGINT>", "GENERATE_SERIES(1, 7, 3)"
)
def _series(first: int, last: int, step: int | None = None) -> list[int]:
    """Returns the numbers from the first to the last, inclusive. The default step is 1 or -1."""
    if step is None:
        step = 1 if last > first else -1
    if not step:
        raise ValueError("GENERATE_SERIES step cannot be zero")
    if (last - first) * step < 0:
        raise ValueError("GENERATE_SERIES step has wrong sign")
    check_elements((last - first) // step + 1)
    return list(range(first, last + (1 if step > 0 else -1), step))


@map_library.declare("AS_MAP", "ARRAY<K> keys, ARRAY<V> values -> MAP<K, V>", "AS_MAP(ARRAY['a', 'b'], ARRAY[1])")
def _as_map(keys: list[Any], values: list[Any]) -> dict[Any, Any]:
    """Builds a map from keys and values. A key without a value maps to NULL."""
    return dict(zip(keys, itertools.chain(values, itertools.repeat(None)), strict=False))


map_library.declare("MAP_KEYS", "MAP<K, V> map -> ARRAY<K>", "MAP_KEYS(MAP('a' := 1))", description="Returns the keys.")(list)


@map_library.declare("MAP_VALUES", "MAP<K, V> map -> ARRAY<V>", "MAP_VALUES(MAP('a' := 1))")
def _values(entries: dict[Any, Any]) -> list[Any]:
    """Returns the values."""
    return list(entries.values())


@map_library.declare(
    "MAP_UNION", "MAP<K, V> left, MAP<K, V> right -> MAP<K, V>", "MAP_UNION(MAP('a' := 1, 'b' := 1), MAP('b' := 2))", accepts_null=True
)
def _map_union(left: dict[Any, Any] | None, right: dict[Any, Any] | None) -> dict[Any, Any] | None:
    """Merges two maps, and the right one wins for a shared key. The result is NULL only if both are NULL."""
    if left is None or right is None:
        return right if left is None else left
    union = left | right
    check_elements(len(union))
    return union


def _entries_type(types: Sequence[MapType]) -> SqlType:
    return ArrayType(StructType((Field("K", types[0].key), Field("V", types[0].value))))


@map_library.declare(
    "ENTRIES", "MAP<K, V> map, BOOLEAN sorted -> ARRAY<STRUCT>", "ENTRIES(MAP('b' := 2, 'a' := 1), true)", result_type=_entries_type
)
def _entries(entries: dict[Any, Any], is_sorted: bool) -> list[dict[str, Any]]:
    """Returns the entries as structs with the fields K and V, optionally sorted by key."""
    return [{"K": key, "V": entries[key]} for key in (sorted(entries) if is_sorted else entries)]


@lambda_library.declare("TRANSFORM", "ARRAY<T> array, LAMBDA<T, R> function -> ARRAY<R>", "TRANSFORM(ARRAY[1, 2], x => x * 10)")
@budgeted
def _transform(array: list[Any], function: Callable[[Any], Any]) -> list[Any]:
    """Applies a function to each element of an array, or two functions to each entry of a map to compute its new key and value."""
    return [retained(function(value)) for value in metered(array)]


@lambda_library.declare(
    "TRANSFORM",
    "MAP<K, V> map, LAMBDA<K, V, R> key, LAMBDA<K, V, T> value -> MAP<R, T>",
    "TRANSFORM(MAP('a' := 1), (k, v) => UCASE(k), (k, v) => v + 1)",
)
@budgeted
def _transform_map(entries: dict[Any, Any], key_of: Callable[[Any, Any], Any], value_of: Callable[[Any, Any], Any]) -> dict[Any, Any]:
    result = {retained(key_of(key, value)): retained(value_of(key, value)) for key, value in metered(entries.items())}
    if len(result) < len(entries):
        raise ValueError("Duplicate key: the function returned the same key for two entries")
    return result


@lambda_library.declare("FILTER", "ARRAY<T> array, LAMBDA<T, BOOLEAN> condition -> ARRAY<T>", "FILTER(ARRAY[1, 2, 3], x => x <> 2)")
@budgeted
def _filter(array: list[Any], condition: Callable[[Any], bool | None]) -> list[Any]:
    """Keeps the elements or entries for which a condition is true."""
    return [value for value in metered(array) if condition(value)]


@lambda_library.declare("FILTER", "MAP<K, V> map, LAMBDA<K, V, BOOLEAN> condition -> MAP<K, V>")
@budgeted
def _filter_map(entries: dict[Any, Any], condition: Callable[[Any, Any], bool | None]) -> dict[Any, Any]:
    return {key: value for key, value in metered(entries.items()) if condition(key, value)}


@lambda_library.declare("REDUCE", "MAP<K, V> map, S state, LAMBDA<S, K, V, S> function -> S", accepts_null=True)
@lambda_library.declare(
    "REDUCE", "ARRAY<T> array, S state, LAMBDA<S, T, S> function -> S", "REDUCE(ARRAY[1, 2, 3], 0, (sum, x) => sum + x)", accepts_null=True
)
@budgeted
def _reduce(collection: list[Any] | dict[Any, Any] | None, state: Any, function: Callable[..., Any] | None) -> Any:
    """Folds the elements or entries into a state. A NULL collection gives the initial state, and a NULL initial state gives NULL."""
    if state is None or function is None:
        return None
    for item in metered(collection.items()) if isinstance(collection, dict) else zip(metered(collection or ())):
        state = function(state, *item)
    return retained(state)


@table_library.declare("EXPLODE", "ARRAY<T> list -> T", "EXPLODE(ARRAY[1, 2])")
@table_library.declare("EXPLODE", "ARRAY<DECIMAL> input -> DECIMAL")
def _explode(array: list[Any]) -> list[Any]:
    """Produces one row per element. A NULL or empty array produces no rows."""
    return array


table_library.alias("UNNEST", "EXPLODE")


@table_library.declare("CUBE_EXPLODE", "ARRAY<T> columns -> ARRAY<T>", "CUBE_EXPLODE(ARRAY[1, 2])")
def _cube(columns: list[Any]) -> list[list[Any]]:
    """Produces one row for each way of replacing elements with NULL. The array may have at most 20 elements."""
    if len(columns) > 20:
        raise ValueError(f"cube_explode: too many columns ({len(columns)}); max is 20")
    return [list(row) for row in itertools.product(*[(None,) if value is None else (None, value) for value in columns])]
