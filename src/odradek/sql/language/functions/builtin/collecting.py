"""Aggregates that keep some or all of the input values."""

from __future__ import annotations

import bisect
import operator
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Final

from odradek.sql.errors import SqlError
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.builtin.aggregates import struct_of
from odradek.sql.language.functions.builtin.strings import joined
from odradek.sql.language.functions.limits import ELEMENTS_MAX, check_elements
from odradek.sql.language.functions.signatures import CallSite, FunctionKind, Library
from odradek.sql.language.functions.values import hashable, nan_last
from odradek.sql.language.types.sql_types import (
    BIGINT,
    DOUBLE,
    INTEGER,
    STRING,
    ArrayType,
    Field,
    MapType,
    SqlType,
    StructType,
    nested_types,
)

library: Final = Library("AGGREGATE", FunctionKind.AGGREGATE)

_HISTOGRAM_KEYS_MAX: Final = 1000
_ORDERED: Final = "INTEGER|BIGINT|DECIMAL|DOUBLE|STRING|BYTES|DATE|TIME|TIMESTAMP"


class _Sequence:
    """Orders values by arrival when session windows merge. It follows the clock, so it also increases across a restart or a failover."""

    def __init__(self) -> None:
        self._last = 0

    def next(self) -> int:
        self._last = max(self._last + 1, time.time_ns())
        return self._last


_sequence: Final = _Sequence()


def _finder(sql_type: SqlType) -> Callable[[list[Any], Any], int | None]:
    """Return the function that finds the first index of a value. A NaN matches a NaN, also after the state was stored."""
    has_doubles = DOUBLE in nested_types(sql_type)

    def find(values: list[Any], value: Any) -> int | None:
        if has_doubles and (key := hashable(value)) != value:
            values, value = list(map(hashable, values)), key
        return values.index(value) if value in values else None

    return find


def _configured_limit(site: CallSite, name: str, default: int = -1) -> int:
    """Return the size at which a collection stops growing. Without a setting, it reaches the hard limit first, which is an error."""
    setting = f"ksql.functions.{name}.limit"
    try:
        limit = int(site.settings.get(setting, default))
    except TypeError, ValueError:
        raise SqlError(f"Invalid value {site.settings[setting]} for configuration {setting}: Not a number of type INT") from None
    return limit if limit >= 0 else ELEMENTS_MAX + 1


def _limit_caveat(name: str, limit: int) -> Callable[[Any], str | None]:
    text = f"a group has reached the limit of {limit:,} values and ignores further ones. The limit is ksql.functions.{name}.limit"
    return lambda values: text if len(values) >= limit else None


def _list_accumulator(site: CallSite, limit: int = ELEMENTS_MAX + 1) -> Accumulator:
    find = _finder(site.types[0])

    def add(values: list[Any], value: Any) -> list[Any]:
        if len(values) >= limit:
            return values
        check_elements(len(values) + 1)
        if not site.in_memory:
            return [*values, value]
        values.append(value)
        return values

    def undo(values: list[Any], value: Any) -> list[Any]:
        if (from_end := find(values[::-1], value)) is None:
            return values
        last = len(values) - 1 - from_end
        return values[:last] + values[last + 1 :]

    def merge(left: list[Any], right: list[Any]) -> list[Any]:
        check_elements(min(len(left) + len(right), limit))
        return (left + right)[:limit]

    return Accumulator(ArrayType(site.types[0]), ArrayType(site.types[0]), list, add, merge, undo, grows=True)


@library.declare("COLLECT_LIST", "T value -> ARRAY<T>", "COLLECT_LIST(x)")
def _collect_list(site: CallSite) -> Accumulator:
    """Collects the values, including NULLs. Values beyond `ksql.functions.collect_list.limit` are ignored, which fails an ad hoc
    query of the standard dialect."""
    limit = _configured_limit(site, "collect_list")
    return replace(_list_accumulator(site, limit), accepts_null=True, caveat=_limit_caveat("collect_list", limit))


library.alias("ARRAY_AGG", "COLLECT_LIST")


@library.declare("STRING_AGG", "STRING value, STRING separator! -> STRING", "STRING_AGG(CAST(x AS STRING), '-')", is_addition=True)
def _string_agg(site: CallSite) -> Accumulator:
    """Concatenates the values with a separator."""
    separator = site.literals[0]
    return replace(_list_accumulator(site), result_type=STRING, result=lambda values: joined(separator, values) if values else None)


@library.declare("MEDIAN", "DOUBLE value -> DOUBLE", "MEDIAN(x)", is_addition=True)
def _median(site: CallSite) -> Accumulator:
    """Returns the exact median. It keeps every value."""
    return replace(_list_accumulator(site), result_type=DOUBLE, result=lambda values: statistics.median(values) if values else None)


@library.declare("COLLECT_SET", "T value -> ARRAY<T>", "COLLECT_SET(x)")
def _collect_set(site: CallSite) -> Accumulator:
    """Collects the distinct values, including NULL, in order of first appearance. Values beyond `ksql.functions.collect_set.limit` are
    ignored, which fails an ad hoc query of the standard dialect."""
    limit, array_type = _configured_limit(site, "collect_set"), ArrayType(site.types[0])
    append, find = _list_accumulator(site, limit).add, _finder(site.types[0])

    def add(values: list[Any], value: Any) -> Any:
        return append(values, value) if find(values, value) is None else values

    def merge(left: list[Any], right: list[Any]) -> list[Any]:
        merged = list({hashable(value): value for value in left + right}.values())[:limit]
        check_elements(len(merged))
        return merged

    def add_in_memory(values: dict[Any, Any], value: Any) -> dict[Any, Any]:
        if len(values) < limit:
            values[hashable(value)] = value
            check_elements(len(values))
        return values

    accumulator = Accumulator(
        array_type, array_type, list, add, merge, accepts_null=True, grows=True, caveat=_limit_caveat("collect_set", limit)
    )
    if site.in_memory:
        return replace(
            accumulator, initial=dict, add=add_in_memory, merge=operator.or_, result=lambda values: list(values.values())[:limit]
        )
    return accumulator


def _count_literal(count: int, name: str) -> int:
    if not 1 <= count <= ELEMENTS_MAX:
        raise SqlError(f"{name} must be 1 or greater, and at most {ELEMENTS_MAX:,}, but is {count}")
    return count


def _top(site: CallSite, item_type: SqlType, item_of: Callable[..., Any], key_of: Callable[[Any], Any], is_distinct: bool) -> Accumulator:
    count = _count_literal(site.literals[0], "k")

    def rank(item: Any) -> tuple[Any, ...]:
        return nan_last(key_of(item))

    def insert(items: list[Any], item: Any) -> list[Any]:
        key = rank(item)
        if key_of(item) is None or (len(items) == count and key <= rank(items[-1])):
            return items
        index = bisect.bisect_left(items, True, key=lambda other: rank(other) < key)
        if is_distinct and index and rank(items[index - 1]) == key:
            return items
        return [*items[:index], item, *items[index : count - 1]]

    def merge(left: list[Any], right: list[Any]) -> list[Any]:
        return sorted({rank(item): item for item in left + right}.values() if is_distinct else left + right, key=rank, reverse=True)[:count]

    array_type = ArrayType(item_type)
    return Accumulator(
        array_type, array_type, list, lambda items, *values: insert(items, item_of(*values)), merge, accepts_null=True, grows=count > 16
    )


def _same(value: Any) -> Any:
    return value


@library.declare("TOPK", f"{_ORDERED} value, ANY others..., INTEGER k! -> ARRAY<{_ORDERED}>", "TOPK(x, 3)")
def _top_k(site: CallSite) -> Accumulator:
    """Returns the k largest values in descending order. With other arguments, returns structs with the fields `sort_col`, `col0`, `col1`
    and so on."""
    if len(site.types) == 1:
        return _top(site, site.types[0], _same, _same, is_distinct=False)
    names = ["sort_col", *(f"col{index}" for index in range(len(site.types) - 1))]
    item_type = StructType(tuple(map(Field, names, site.types)))
    return _top(site, item_type, lambda *values: dict(zip(names, values, strict=True)), operator.itemgetter("sort_col"), is_distinct=False)


@library.declare("TOPKDISTINCT", f"{_ORDERED} value, INTEGER k! -> ARRAY<{_ORDERED}>", "TOPKDISTINCT(x, 3)")
def _top_k_distinct(site: CallSite) -> Accumulator:
    """Returns the k largest distinct values in descending order."""
    return _top(site, site.types[0], _same, _same, is_distinct=True)


def _entry(value: Any) -> dict[str, Any]:
    return {"SEQ": _sequence.next(), "VAL": value}


def _by_offset(site: CallSite, is_latest: bool) -> Accumulator:
    entry_type = struct_of(SEQ=BIGINT, VAL=site.types[0])
    keeps_null = any(literal is False for literal in site.literals)

    def kept(entries: Sequence[Any], count: int) -> list[Any]:
        ordered = sorted(filter(None, entries), key=operator.itemgetter("SEQ"))
        return ordered[-count:] if is_latest else ordered[:count]

    if not site.literals or isinstance(site.literals[0], bool):
        return Accumulator(
            entry_type,
            site.types[0],
            lambda: None,
            lambda entry, value: _entry(value) if is_latest or entry is None else entry,
            lambda left, right: next(iter(kept((left, right), 1)), None),
            result=lambda entry: None if entry is None else entry["VAL"],
            accepts_null=keeps_null,
        )
    count = _count_literal(site.literals[0], "latestN" if is_latest else "earliestN")
    return Accumulator(
        ArrayType(entry_type),
        ArrayType(site.types[0]),
        list,
        lambda entries, value: [*entries, _entry(value)][-count:] if is_latest or len(entries) < count else entries,
        lambda left, right: kept(left + right, count),
        result=lambda entries: [entry["VAL"] for entry in entries],
        accepts_null=keeps_null,
        grows=count > 16,
    )


@library.declare("LATEST_BY_OFFSET", "T value, INTEGER n!, BOOLEAN ignore_nulls?! -> ARRAY<T>", "LATEST_BY_OFFSET(x, 2, false)")
@library.declare("LATEST_BY_OFFSET", "T value, BOOLEAN ignore_nulls?! -> T", "LATEST_BY_OFFSET(x)")
def _latest(site: CallSite) -> Accumulator:
    """Returns the last value, or the last n values, in processing order. NULLs are ignored by default."""
    return _by_offset(site, is_latest=True)


@library.declare("EARLIEST_BY_OFFSET", "T value, INTEGER n!, BOOLEAN ignore_nulls?! -> ARRAY<T>", "EARLIEST_BY_OFFSET(x, 2)")
@library.declare("EARLIEST_BY_OFFSET", "T value, BOOLEAN ignore_nulls?! -> T", "EARLIEST_BY_OFFSET(x)")
def _earliest(site: CallSite) -> Accumulator:
    """Returns the first value, or the first n values, in processing order. NULLs are ignored by default."""
    return _by_offset(site, is_latest=False)


@library.declare("HISTOGRAM", "STRING value -> MAP<STRING, BIGINT>", "HISTOGRAM(IFNULL(CAST(x AS STRING), 'none'))")
def _histogram(site: CallSite) -> Accumulator:
    """Counts each distinct value. New values beyond `ksql.functions.histogram.limit` are ignored, which fails an ad hoc query of the
    standard dialect. The default is 1,000 in a streaming query, which writes the whole map with each update."""
    limit = _configured_limit(site, "histogram", -1 if site.in_memory else _HISTOGRAM_KEYS_MAX)

    def merge(counts: dict[Any, int], changes: dict[Any, int]) -> dict[Any, int]:
        counts = counts if site.in_memory else dict(counts)
        for key, change in changes.items():
            if (count := counts.get(key, 0) + change) < 1:
                counts.pop(key, None)
            elif key in counts or len(counts) < limit:
                counts[key] = count
        check_elements(len(counts))
        return counts

    return Accumulator(
        MapType(STRING, BIGINT),
        MapType(STRING, BIGINT),
        dict,
        lambda counts, value: merge(counts, {value: 1}),
        merge,
        undo=lambda counts, value: merge(counts, {value: -1}),
        grows=True,
        caveat=_limit_caveat("histogram", limit),
    )


def _counted_values(sql_type: SqlType, result_type: SqlType, result: Callable[[list[Any]], Any], accepts_null: bool) -> Accumulator:
    """Keep each distinct value with its number of occurrences, and compute the result from the values."""
    find = _finder(sql_type)

    def change(entries: list[dict[str, Any]], value: Any, step: int = 1) -> list[dict[str, Any]]:
        if (index := find([entry["VALUE"] for entry in entries], value)) is not None:
            count = entries[index]["COUNT"] + step
            changed = [{"VALUE": value, "COUNT": count}] if count > 0 else []
            return [*entries[:index], *changed, *entries[index + 1 :]]
        check_elements(len(entries) + 1)
        return [*entries, {"VALUE": value, "COUNT": step}] if step > 0 else entries

    def merge(left: list[dict[str, Any]], right: list[dict[str, Any]]) -> list[dict[str, Any]]:
        merged: dict[Any, dict[str, Any]] = {}
        for entry in left + right:
            merged.setdefault(hashable(entry["VALUE"]), {"VALUE": entry["VALUE"], "COUNT": 0})["COUNT"] += entry["COUNT"]
        return list(merged.values())

    return Accumulator(
        ArrayType(struct_of(VALUE=sql_type, COUNT=INTEGER)),
        result_type,
        list,
        change,
        merge,
        undo=lambda entries, value: change(entries, value, -1),
        result=lambda entries: result([entry["VALUE"] for entry in entries]),
        accepts_null=accepts_null,
        grows=True,
    )


@library.declare("ATTR", "T value -> T", "ATTR(x)")
def _attribute(site: CallSite) -> Accumulator:
    """Returns the value if all rows have the same one, and otherwise NULL."""
    return _over_distinct_values(site, site.types[0], lambda values: values[0] if len(values) == 1 else None, accepts_null=True)


def distinct(inner: Accumulator, site: CallSite) -> Accumulator:
    """Implement `f(DISTINCT x)`: keep the distinct values, and fold them with `inner` when the result is needed."""

    def fold(values: list[Any]) -> Any:
        state = inner.initial()
        for value in values:
            state = inner.add(state, value)
        return state if inner.result is None else inner.result(state)

    # A limit applies to the number of values, which is also the size of this state.
    caveat = inner.caveat if isinstance(inner.state_type, ArrayType | MapType) else None
    return replace(_over_distinct_values(site, inner.result_type, fold, inner.accepts_null), caveat=caveat)


def _over_distinct_values(site: CallSite, result_type: SqlType, result: Callable[[list[Any]], Any], accepts_null: bool) -> Accumulator:
    accumulator = _counted_values(site.types[0], result_type, result, accepts_null)
    if not site.in_memory:
        return accumulator
    is_own_key = site.types[0] != DOUBLE and not isinstance(site.types[0], (ArrayType, MapType, StructType))

    def add(values: dict[Any, Any], value: Any) -> dict[Any, Any]:
        values[value if is_own_key else hashable(value)] = value
        return values

    return replace(accumulator, initial=dict, add=add, merge=operator.or_, undo=None, result=lambda values: result(list(values.values())))
