"""Parses TABLESAMPLE, and rewrites it as a subquery with a condition on each row."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal
from typing import Final

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.expressions import COLLATE_C, Arithmetic, Cast, ColumnRef, Comparison, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.queries import AllColumns, Select, SourceRef, Subquery
from odradek.sql.language.types.sql_types import DOUBLE, STRING

# SYSTEM samples pages in PostgreSQL, which promises no more than BERNOULLI does.
SAMPLING_METHODS: Final = ("BERNOULLI", "SYSTEM")
_DIGEST_DIGITS: Final = 32


def parse_sample(cursor: Cursor, table: SourceRef) -> SourceRef | Subquery:
    """The cursor is after TABLESAMPLE."""
    cursor.one_of(*SAMPLING_METHODS)
    position, percent = cursor.position, _constant(cursor)
    if not 0 <= percent <= 100:
        raise SqlError("The sample percentage must be between 0 and 100.", position)
    seed = _constant(cursor) if cursor.accept("REPEATABLE") else None
    if percent == 100:
        return table
    alias = table.alias or table.name
    if seed is None:
        condition = Comparison("<", FunctionCall("RANDOM", ()), Literal(float(percent / 100), DOUBLE))
    else:
        threshold = f"{int(percent / 100 * 16**_DIGEST_DIGITS):0{_DIGEST_DIGITS}x}"
        condition = Comparison("<", _row_digest(alias, seed), Literal(threshold, STRING))
    return Subquery(Select((AllColumns(),), replace(table, alias=alias), where=condition), alias, position=table.position)


def _constant(cursor: Cursor) -> Decimal:
    cursor.expect("(")
    sign = "-" if cursor.accept("-") else ""
    if cursor.peek().kind not in ("integer", "decimal", "double") or len(cursor.peek().text.lower().partition("e")[2]) > 4:
        raise cursor.expecting("a number")
    number = Decimal(sign + cursor.take().text)
    cursor.expect(")")
    return number


def _row_digest(alias: str, seed: Decimal) -> Expression:
    """A repeatable sample depends only on the seed and on each row's values."""
    row_text = Cast(FunctionCall("TO_JSONB", (ColumnRef("*", alias, may_be_row=True),)), STRING)
    seeded = Arithmetic("||", Literal(str(float(seed)), STRING), row_text)
    return FunctionCall(COLLATE_C, (FunctionCall("MD5", (seeded,)),))
