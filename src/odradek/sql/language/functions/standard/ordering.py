"""How values are compared where Python's operators do not give PostgreSQL's order."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

from odradek.sql.errors import SqlError
from odradek.sql.language.functions.standard import decimals, documents, intervals
from odradek.sql.language.functions.standard.library import define
from odradek.sql.language.functions.values import nan_last
from odradek.sql.language.types.sql_types import DOUBLE, INTERVAL, JSON, JSONB, NUMERIC, ArrayType, MapType, SqlType, StructType

SORT_KEYS: Final[dict[SqlType | None, Callable[[Any], str]]] = {
    NUMERIC: decimals.sort_key,
    INTERVAL: lambda value: decimals.sort_key(Decimal(intervals.span(value))),
    JSONB: documents.sort_key,
}
_KEYS: Final[dict[SqlType, Callable[[Any], Any]]] = {DOUBLE: nan_last, INTERVAL: intervals.span, JSONB: documents.sort_key}


def comparison_key(sql_type: SqlType) -> Callable[[Any], Any] | None:
    """Return the function that makes a value other than NULL hashable and comparable, or None if it already is."""
    if isinstance(sql_type, ArrayType):
        item = member_key(sql_type.item)
        return lambda values: tuple(map(item, values))
    if isinstance(sql_type, StructType):
        fields = [(name, member_key(part)) for name, part in sql_type.fields]
        return lambda struct: tuple(key(struct[name]) for name, key in fields)
    if sql_type == JSON or isinstance(sql_type, MapType):
        raise SqlError(f"Values of the type {sql_type} cannot be compared.", hint="Cast them to jsonb.")
    return _KEYS.get(sql_type)


def member_key(sql_type: SqlType) -> Callable[[Any], Any]:
    """In a container, NULL equals NULL and follows all other values."""
    key = comparison_key(sql_type)
    return lambda value: (True,) if value is None else (False, value if key is None else key(value))


for _type, _key in SORT_KEYS.items():
    define("sort_key", f"{_type} -> text", _key)
