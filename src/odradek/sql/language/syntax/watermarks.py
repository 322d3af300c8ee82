"""The clause `WATERMARK FOR ts AS ts - INTERVAL '5 minutes'`."""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, ColumnRef, Expression, Interval, Literal
from odradek.sql.language.types.sql_types import INTERVAL

EXAMPLE: Final = "WATERMARK FOR ts AS ts - INTERVAL '5 minutes'"
_UNITS_MS: Final = {"day": 86_400_000, "hour": 3_600_000, "minute": 60_000, "second": 1_000, "millisecond": 1}


class WatermarkClause(NamedTuple):
    """`interval` is the text of the lateness, or None if the column itself is the watermark."""

    column: str
    interval: str | None


def duration_text(duration_ms: int) -> str:
    unit, size_ms = next((unit, size_ms) for unit, size_ms in _UNITS_MS.items() if duration_ms % size_ms == 0)
    count = duration_ms // size_ms
    return f"{count} {unit}{'s' * (count != 1)}"


def watermark_clause(column: str, expression: Expression) -> WatermarkClause:
    """Convert the expression after AS. Raises SqlError."""
    match expression:
        case ColumnRef(name) if name == column:
            return WatermarkClause(column, None)
        case Arithmetic("-", ColumnRef(name), Interval(length_ms, 0)) if name == column:
            return WatermarkClause(column, duration_text(length_ms))
        case Arithmetic("-", ColumnRef(name), Cast(Literal(str() as text), target_type)) if name == column and target_type == INTERVAL:
            return WatermarkClause(column, text)
    raise SqlError("A watermark must be its column minus a constant interval without months.", expression.position, f"Write {EXAMPLE}.")
