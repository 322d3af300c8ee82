"""Passes the standard dialect's types to ksqlDB's functions and to user functions, which know only the older types."""

from __future__ import annotations

from typing import Final

from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import KSQLDB
from odradek.sql.language.expressions.standard_casts import convert
from odradek.sql.language.expressions.typed import Typed, call
from odradek.sql.language.types import sql_types as t

# These only move their arguments, so they accept any type.
_MOVING: Final = (
    *("COUNT", "COALESCE", "IFNULL", "AS_VALUE", "EXPLODE", "UNNEST", "LATEST_BY_OFFSET", "EARLIEST_BY_OFFSET", "COLLECT_LIST"),
    *("ARRAY_AGG", "ARRAY_LENGTH", "CARDINALITY", "SLICE", "MAP_KEYS", "MAP_VALUES", "TRANSFORM", "FILTER", "REDUCE"),
)
_COMPARING: Final = ("GREATEST", "LEAST", "NULLIF", "COUNT_DISTINCT", "APPROX_COUNT_DISTINCT", "COLLECT_SET")
_READING_MILLISECONDS: Final = ("DATE_DIFF", "DATE_PART", "DATE_TRUNC", "TO_CHAR", "UNIX_TIMESTAMP", "FORMAT_TIMESTAMP", "FORMAT_TIME")


def as_older_type(name: str, node: Typed, *, is_user_function: bool) -> Typed:
    """Raises SqlError if the function could misread the argument."""
    is_time = node.type in (t.TIME_US, t.TIMESTAMP_US, t.TIMESTAMP_TZ)
    if not t.is_standard_only(node.type) or name in _MOVING or (is_time and name in _COMPARING):
        return node
    if is_time and (is_user_function or name in _READING_MILLISECONDS):
        return call(t.TIME if node.type == t.TIME_US else t.TIMESTAMP, lambda micros: micros // 1000, node)
    if node.type in (t.NUMERIC, t.JSON, t.JSONB) and name not in _COMPARING:
        return convert(node, t.DOUBLE if node.type == t.NUMERIC else t.STRING, KSQLDB)
    raise SqlError(f"{name} does not accept the type {node.type}.", hint="Cast the argument, or use a function of the standard dialect.")
