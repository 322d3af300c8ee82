"""The dates `infinity` and `-infinity`. They can be stored, compared, cast and printed. Calculations with them are out of range."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from odradek.sql.language.functions.standard import yearless_dates
from odradek.sql.language.functions.standard.timestamps import INFINITY
from odradek.sql.language.types.sql_types import DATE, STRING, TIMESTAMP_US, SqlType

# Change events have these day numbers, which are beyond PostgreSQL's finite dates.
INFINITE_DAYS: Final = {2_146_033_979: "infinity", -2_147_472_691: "-infinity"}
# All dates that have a text although Python cannot represent them.
TEXT_BY_DAYS: Final = INFINITE_DAYS | yearless_dates.TEXT_BY_DAYS
DAYS_BY_TEXT: Final = {text: days for days, text in TEXT_BY_DAYS.items()}
DAYS_BY_MICROS: Final = {INFINITY: DAYS_BY_TEXT["infinity"], -INFINITY: DAYS_BY_TEXT["-infinity"]}
# By the source and the target type, the results of a cast for the two values.
CASTS: Final[Mapping[tuple[SqlType, SqlType], Mapping[Any, Any]]] = {
    (STRING, DATE): DAYS_BY_TEXT | {text.title(): days for text, days in DAYS_BY_TEXT.items()},
    (DATE, STRING): TEXT_BY_DAYS,
    (TIMESTAMP_US, DATE): DAYS_BY_MICROS,
    (DATE, TIMESTAMP_US): {days: micros for micros, days in DAYS_BY_MICROS.items()},
}


def with_infinite(results: Mapping[Any, Any], convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Extend a conversion of finite values."""
    return lambda value: results[value] if value in results else convert(value)
