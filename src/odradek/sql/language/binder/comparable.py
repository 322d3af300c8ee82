"""Which types can be compared, grouped and sorted."""

from __future__ import annotations

from odradek.sql.errors import Position, SqlError
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.types.sql_types import BIGINT, JSON, STRING, TIMESTAMP, ArrayType, SqlType, has_spellings, is_time, nested_types
from odradek.sql.sqlstates import UNDEFINED_FUNCTION


def is_container(sql_type: SqlType | None) -> bool:
    return sql_type is not None and sql_type.base in ("ARRAY", "MAP", "STRUCT")


def compared_types(left: SqlType | None, right: SqlType | None) -> tuple[SqlType, SqlType] | None:
    """Return the types in which an executor can compare two operands that the checker has accepted."""
    if left is None or right is None:
        return None
    if BIGINT in (left, right) and (is_time(left) or is_time(right)):
        # The BIGINT is ROWTIME or a window bound.
        return (BIGINT, TIMESTAMP) if left == BIGINT else (TIMESTAMP, BIGINT)
    if STRING in (left, right) and is_time(other := right if left == STRING else left):
        return other, other
    return None if (shared := common_type(left, right)) is None else (shared, shared)


def is_comparable(sql_type: SqlType) -> bool:
    """SORT_KEY does not apply to the values inside a container."""
    return not any(part == JSON or (has_spellings(part) and part is not sql_type) for part in nested_types(sql_type))


def require_comparable(sql_type: SqlType | None) -> None:
    if sql_type is not None and not is_comparable(sql_type):
        raise SqlError(
            f"Values of the type {sql_type} cannot be grouped or sorted.", hint="Cast them to jsonb or text.", sqlstate=UNDEFINED_FUNCTION
        )


def require_sortable(sql_type: SqlType | None, position: Position | None) -> None:
    item = sql_type.item if isinstance(sql_type, ArrayType) else sql_type
    if is_container(item):
        raise SqlError(f"Cannot order by a value of type {sql_type}.", position, "Order by one of its fields or elements.")
    require_comparable(sql_type)
