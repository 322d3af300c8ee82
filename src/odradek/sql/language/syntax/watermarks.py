"""The clause `WATERMARK FOR ts AS ts - INTERVAL '5 minutes'`."""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.base.units import span_words
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, ColumnRef, Expression, Interval, Literal
from odradek.sql.language.types.sql_types import INTERVAL

EXAMPLE: Final = "WATERMARK FOR ts AS ts - INTERVAL '5 minutes'"


class WatermarkClause(NamedTuple):
    """`interval` is the text of the lateness, or None if the column itself is the watermark."""

    column: str
    interval: str | None


def watermark_clause(column: str, expression: Expression) -> WatermarkClause:
    """Convert the expression after AS. Raises SqlError."""
    match expression:
        case ColumnRef(name) if name == column:
            return WatermarkClause(column, None)
        case Arithmetic("-", ColumnRef(name), Interval(length_ms, 0)) if name == column:
            return WatermarkClause(column, span_words(length_ms, separator=""))
        case Arithmetic("-", ColumnRef(name), Cast(Literal(str() as text), target_type)) if name == column and target_type == INTERVAL:
            return WatermarkClause(column, text)
    raise SqlError("A watermark must be its column minus a constant interval without months.", expression.position, f"Write {EXAMPLE}.")
