"""Parses TUMBLE, HOP and SESSION in FROM, and rewrites each as a subquery that adds `window_start` and `window_end` to the rows.

    TUMBLE(orders, ts, INTERVAL '1 hour')                            RisingWave's form
    TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '1' HOUR))   Flink's form, which also adds `window_time`

Windows have a fixed length and are aligned to 1970 in UTC, so the session's time zone cannot move them. A row without a time is in none.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from odradek.sql.errors import LimitExceeded, NotSupported, Position, SqlError
from odradek.sql.language.syntax.cursor import Cursor, time_unit
from odradek.sql.language.syntax.expression_parser import interval_length
from odradek.sql.language.syntax.expressions import Arithmetic, Cast, ColumnRef, Expression, FunctionCall, IsNull, Literal
from odradek.sql.language.syntax.queries import (
    UNIT_MS,
    AllColumns,
    AnalyticCall,
    FrameBound,
    OrderItem,
    Over,
    Select,
    SelectExpression,
    SourceRef,
    Subquery,
)
from odradek.sql.language.types.sql_types import INTERVAL, STRING

WINDOWS_PER_RECORD_MAX: Final = 10_000
# The window functions that return the first and the last time of a row's session. The distance of their frame is the gap.
SESSION_START: Final = "SESSION_START"
SESSION_LAST: Final = "SESSION_LAST"
WINDOW_COLUMN_NAMES: Final = ("WINDOW_START", "WINDOW_END", "WINDOW_TIME")

_USAGES: Final = {
    "TUMBLE": "TUMBLE(source, time_column, size [, offset])",
    "HOP": "HOP(source, time_column, slide, size [, offset])",
    "SESSION": "SESSION(source [PARTITION BY key], time_column, gap)",
}
_LENGTH_DAYS_MAX: Final = 36_500
_START: Final = ColumnRef("WINDOW_START", label="window_start")


class _Arguments(NamedTuple):
    source: SourceRef | Subquery
    keys: tuple[Expression, ...]
    column: ColumnRef
    lengths_ms: list[int]

    @property
    def time(self) -> Expression:
        column = self.column
        return FunctionCall("FROM_UNIXTIME", (column,), position=column.position) if column.name == "ROWTIME" else column


def at_time_window(cursor: Cursor) -> bool:
    ahead = 2 if cursor.at("TABLE", "(") else 0
    return cursor.peek(ahead).key in (*_USAGES, "CUMULATE") and cursor.peek(ahead + 1).key == "("


def parse_time_window(cursor: Cursor, parse_source: Callable[[], SourceRef | Subquery]) -> Subquery:
    """The result has the name of its source. Raises SqlError."""
    is_wrapped = cursor.accept("TABLE", "(")
    position, name = cursor.position, cursor.take().key
    if name == "CUMULATE":
        hint = "Use TUMBLE with the step, and add up its results with sum(...) OVER (PARTITION BY the period ORDER BY window_start)."
        raise NotSupported("CUMULATE is not supported.", position, hint)
    if not cursor.is_standard:
        hint = "Use WINDOW TUMBLING, HOPPING or SESSION after FROM, or run SET 'ksql.dialect' = 'standard'; first."
        raise NotSupported(f"{name} in FROM needs the standard dialect.", position, hint)
    cursor.expect("(")
    has_window_time = cursor.accept("TABLE")
    with cursor.nested():
        arguments = _arguments(cursor, name, parse_source)
    if is_wrapped:
        cursor.expect(")")
    match name, arguments.lengths_ms:
        case "TUMBLE", [size_ms, *offset_ms] if len(offset_ms) <= 1:
            select = _fixed_windows(arguments, size_ms, size_ms, sum(offset_ms), position, has_window_time=has_window_time)
        case "HOP", [slide_ms, size_ms, *offset_ms] if len(offset_ms) <= 1:
            select = _fixed_windows(arguments, slide_ms, size_ms, sum(offset_ms), position, has_window_time=has_window_time)
        case "SESSION", [gap_ms]:
            select = _sessions(arguments, gap_ms, position, has_window_time=has_window_time)
        case _:
            raise SqlError(f"{name} has the wrong number of arguments.", position, f"Write {_USAGES[name]}.")
    source = arguments.source
    alias = source.alias or (source.name if isinstance(source, SourceRef) else None)
    return Subquery(select, alias, window_time_column=arguments.column.name, window_column_count=2 + has_window_time, position=position)


def _arguments(cursor: Cursor, name: str, parse_source: Callable[[], SourceRef | Subquery]) -> _Arguments:
    source = parse_source()
    keys: tuple[Expression, ...] = ()
    if name == "SESSION" and cursor.accept("PARTITION", "BY"):
        keys = cursor.enclosed(lambda: _column(cursor)) if cursor.at("(") else (_column(cursor),)
    if not cursor.accept(","):
        raise cursor.unexpected(f"Write {_USAGES[name]}.")
    has_descriptor = cursor.accept("DESCRIPTOR", "(")
    column = _column(cursor)
    if has_descriptor:
        cursor.expect(")")
    lengths_ms = []
    while cursor.accept(","):
        lengths_ms.append(_length_ms(cursor, name))
    if not cursor.accept(")"):
        raise cursor.unexpected(f"Write {_USAGES[name]}. To compute the time, make the source a subquery.")
    return _Arguments(source, keys, column, lengths_ms)


def _column(cursor: Cursor) -> ColumnRef:
    position, name = cursor.position, cursor.name()
    return ColumnRef(name, label=cursor.label(), position=position)


def _length_ms(cursor: Cursor, name: str) -> int:
    position = cursor.position
    cursor.accept("INTERVAL")
    if cursor.peek().kind != "string":
        raise cursor.unexpected(f"Write {_USAGES[name]}, with constants such as INTERVAL '5 minutes'. Put several keys in parentheses.")
    text = cursor.string()
    if time_unit(cursor.peek().key) or cursor.peek().key.removesuffix("S") in ("WEEK", "MONTH", "YEAR"):
        text += f" {cursor.take().key}"
    cursor.accept("::", "INTERVAL")
    length_ms, months = interval_length(text, position)
    if months:
        raise NotSupported(f"{name} needs a fixed length, which a month lacks.", position, "Group by date_trunc('month', time) instead.")
    if abs(length_ms) > _LENGTH_DAYS_MAX * UNIT_MS["DAYS"]:
        raise LimitExceeded(f"An interval of {name} may be at most {_LENGTH_DAYS_MAX:,} days.", position)
    return length_ms


def _interval(length_ms: int) -> Expression:
    """It has no days, which would follow the clock changes of the session's time zone."""
    seconds, fraction_ms = divmod(length_ms, 1_000)
    text = f"{seconds // 3_600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{fraction_ms:03}"
    return Cast(Literal(text.removesuffix(".000"), STRING), INTERVAL)


def _fixed_windows(
    arguments: _Arguments, slide_ms: int, size_ms: int, offset_ms: int, position: Position, *, has_window_time: bool
) -> Select:
    if min(slide_ms, size_ms) <= 0:
        raise SqlError("The size and the slide of a window must be positive.", position)
    if size_ms > slide_ms * WINDOWS_PER_RECORD_MAX:
        raise LimitExceeded(f"A record may be in at most {WINDOWS_PER_RECORD_MAX:,} windows.", position, "Increase the slide.")
    time, slide = arguments.time, _interval(slide_ms)
    # Text without a cast takes the type of the time column.
    origin = Literal(f"{datetime(1970, 1, 1) + timedelta(milliseconds=offset_ms % slide_ms)}+00", STRING)
    if slide_ms == size_ms:
        start = FunctionCall("DATE_BIN", (slide, time, origin), position=time.position)
    else:
        earlier = Arithmetic("-", time, _interval(size_ms), position=time.position)
        first = Arithmetic("+", FunctionCall("DATE_BIN", (slide, earlier, origin), position=time.position), slide)
        start = FunctionCall("EXPLODE", (FunctionCall("GENERATE_SERIES", (first, time, slide), position=time.position),))
    rows = Subquery(_timed_rows(arguments, [_named(start, "WINDOW_START")], position), position=position)
    return Select((AllColumns(), *_end_columns(_START, size_ms, has_window_time=has_window_time)), rows, position=position)


def _sessions(arguments: _Arguments, gap_ms: int, position: Position, *, has_window_time: bool) -> Select:
    if gap_ms <= 0:
        raise SqlError("The gap of a session must be positive.", position)
    bounds = FrameBound("PRECEDING", _interval(gap_ms)), FrameBound("CURRENT ROW")
    over = Over(None, arguments.keys, (OrderItem(arguments.time, nulls_first=False),), "RANGE", bounds, position=position)
    start = AnalyticCall(SESSION_START, (arguments.time,), over=over, position=position)
    ends = _end_columns(replace(start, name=SESSION_LAST), gap_ms, has_window_time=has_window_time)
    return _timed_rows(arguments, [_named(start, "WINDOW_START"), *ends], position)


def _timed_rows(arguments: _Arguments, added: list[SelectExpression], position: Position) -> Select:
    return Select((AllColumns(), *added), arguments.source, where=IsNull(arguments.time, negated=True), position=position)


def _end_columns(base: Expression, length_ms: int, *, has_window_time: bool) -> list[SelectExpression]:
    columns = [_named(Arithmetic("+", base, _interval(length_ms)), "WINDOW_END")]
    if has_window_time:
        columns.append(_named(Arithmetic("+", base, _interval(length_ms - 1)), "WINDOW_TIME"))
    return columns


def _named(value: Expression, name: str) -> SelectExpression:
    return SelectExpression(value, name, name.lower())
