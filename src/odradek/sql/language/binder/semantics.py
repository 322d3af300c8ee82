"""What a dialect means for the execution of a whole query. The nodes of the bound tree hold the decisions that vary within a query."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from odradek.sql.language.functions.registry import Functions


@dataclass(frozen=True, slots=True, kw_only=True)
class Semantics:
    # Whether an expression that fails for one row ends a client's query. It otherwise gives NULL and a warning.
    errors_end_query: bool
    # Whether NaN equals itself and exceeds every number. It is otherwise unequal to everything, and unordered.
    orders_nan: bool
    # Whether operators and casts resolve to those of PostgreSQL. The binder then casts both sides of each comparison to one type.
    has_postgres_operators: bool
    # Whether conversions between times use the session's time zone. They otherwise use UTC.
    uses_session_zone: bool
    # Whether a comparison with NULL is unknown in every scalar. Each scalar otherwise specifies its rule.
    is_always_three_valued: bool
    # Whether the setting that forbids table scans applies to any filter of one table. It otherwise applies only to pull queries.
    restricts_table_scans: bool


_STANDARD: Final = Semantics(
    errors_end_query=True,
    orders_nan=True,
    has_postgres_operators=True,
    uses_session_zone=True,
    is_always_three_valued=True,
    restricts_table_scans=True,
)
_KSQLDB: Final = Semantics(
    errors_end_query=False,
    orders_nan=False,
    has_postgres_operators=False,
    uses_session_zone=False,
    is_always_three_valued=False,
    restricts_table_scans=False,
)


def semantics_of(functions: Functions) -> Semantics:
    return _STANDARD if functions.dialect.is_standard else _KSQLDB
