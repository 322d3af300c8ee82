"""Sorts and groups a few rows as DuckDB does. Rows with equal keys keep their order."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from operator import itemgetter
from typing import Any, TypeVar

from odradek.sql.engines.views.encoding import normalized, pack
from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.functions.standard.ordering import SORT_KEYS, comparison_key
from odradek.sql.language.functions.values import nan_last
from odradek.sql.language.types.sql_types import DOUBLE, Row, SqlType, has_spellings

T = TypeVar("T")


def comparable(sql_type: SqlType | None) -> Callable[[Any], Any] | None:
    """Return the function that makes a value other than NULL hashable and sortable, or None if it already is."""
    if sql_type is not None and sql_type.base in ("ARRAY", "MAP", "STRUCT"):
        try:
            return comparison_key(sql_type)
        except SqlError:
            # A map can be grouped, but not sorted.
            return lambda value: pack(normalized(sql_type, value))
    return nan_last if sql_type == DOUBLE else SORT_KEYS.get(sql_type)


def identity_of(types: Sequence[SqlType | None]) -> Callable[[Row], Row]:
    """Return the function that gives rows with these types an equal key if they belong to one group."""
    keys = list(map(comparable, types))
    if not any(keys):
        return tuple
    return lambda row: tuple([value if key is None or value is None else key(value) for key, value in zip(keys, row, strict=True)])


def groups_of(keys: Iterable[Row], items: Iterable[T], identity: Callable[[Row], Row]) -> list[list[T]]:
    groups: dict[Row, list[T]] = {}
    for key, item in zip(keys, items, strict=True):
        groups.setdefault(identity(key), []).append(item)
    return list(groups.values())


def shown_row(types: Sequence[SqlType | None]) -> Callable[[Sequence[Row]], Row]:
    """Return the function that picks what a group of equal rows shows. Of several spellings, such as 1.0 and 1.00, it is the smallest."""
    spelled = {index for index, sql_type in enumerate(types) if has_spellings(sql_type)}
    if not spelled:
        return itemgetter(0)
    return lambda rows: tuple(
        min((row[index] for row in rows), key=str) if index in spelled else value for index, value in enumerate(rows[0])
    )


def sorter(keys: Sequence[tree.SortKey], positions: Sequence[int]) -> Callable[[list[Row]], list[Row]]:
    """Return the function that sorts rows which have the values of the keys at these positions."""
    passes = [
        (position, _key_at(position, key.value.type), key.descending, bool(key.nulls_first))
        for key, position in reversed(list(zip(keys, positions, strict=True)))
    ]

    def sort(rows: list[Row]) -> list[Row]:
        for position, key, descending, nulls_first in passes if len(rows) > 1 else ():
            nulls = [row for row in rows if row[position] is None]
            present = [row for row in rows if row[position] is not None] if nulls else rows
            present = sorted(present, key=key, reverse=descending)
            rows = nulls + present if nulls_first else present + nulls
        return rows

    return sort


def _key_at(position: int, sql_type: SqlType | None) -> Callable[[Row], Any]:
    key = comparable(sql_type)
    return itemgetter(position) if key is None else lambda row: key(row[position])
