"""Finds the values that a database would round or replace without an error. It does no I/O."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from datetime import datetime, time
from decimal import Decimal, InvalidOperation
from typing import TYPE_CHECKING, Any, Final

from odradek.base.long_numbers import is_rounded_by_double, may_have_long_numbers
from odradek.connect.databases.library import mysql, sqlalchemy
from odradek.connect.databases.postgres.column_types import ColumnType

if TYPE_CHECKING:
    from sqlalchemy import Engine

_FRACTION: Final = re.compile(r":\d\d\.(\d+)")
_POSTGRES_TIMES: Final = ("timestamp", "timestamptz", "time", "timetz")
# MySQL's JSON stores these exactly, and any other number as a double.
_JSON_INTEGERS: Final = range(-(1 << 63), 1 << 64)
_REMEDY: Final = "Change the column's type, or set lossy.writes.enabled=true"


def check_postgres_value(value: Any, kind: ColumnType) -> None:
    """`value` is the column's input. Raises ValueError."""
    if kind.element is not None and isinstance(value, list):
        for item in value:
            check_postgres_value(item, kind if isinstance(item, list) else kind.element)
    elif kind.name == "numeric" and (digits := kind.digits) is not None:
        _check_scale(value, digits[1])
    elif kind.name in _POSTGRES_TIMES and kind.modifier >= 0 and (fraction := _FRACTION.search(str(value))):
        _check_fraction(fraction[1], kind.modifier)


def check_value(value: Any, column_type: Any) -> None:
    """For an SQLAlchemy type of MySQL or SQLite. Raises ValueError."""
    if isinstance(value, float | Decimal) and Decimal(value).is_nan():
        raise ValueError("the database has no NaN. Cast the field to a string")
    if isinstance(column_type, mysql.DECIMAL):
        _check_scale(value, column_type.scale or 0)
    elif isinstance(value, datetime | time) and isinstance(column_type, mysql.DATETIME | mysql.TIMESTAMP | mysql.TIME):
        _check_fraction(f"{value.microsecond:06d}", column_type.fsp or 0)


def check_float(value: Any) -> None:
    """For a floating-point column. Raises ValueError."""
    if is_rounded_by_double(value):
        raise ValueError(f"it would be rounded to a double. {_REMEDY}")


def check_mysql_json(text: str) -> None:
    """Raises ValueError if MySQL's JSON type would round a number. MariaDB's is text."""
    if may_have_long_numbers(text.encode(errors="replace")):
        json.loads(text, parse_float=_check_double, parse_int=_check_integer)


def _check_integer(digits: str) -> None:
    if int(digits) not in _JSON_INTEGERS:
        _check_double(digits)


def _check_double(number: str) -> None:
    if Decimal(repr(float(number))) != Decimal(number):
        raise ValueError("a number would be rounded to a double. Change the column's type to longtext")


def reject_changed_values(engine: Engine) -> None:
    """Without a strict mode, as on Amazon RDS, MySQL truncates text, clamps numbers, and stores zero for null."""

    def on_connected(connection: Any, _: object) -> None:
        cursor = connection.cursor()
        cursor.execute("SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES')")
        cursor.close()

    sqlalchemy.event.listen(engine, "connect", on_connected)


def _check_scale(number: Any, scale: int) -> None:
    """The database rejects what is not a number."""
    with suppress(InvalidOperation):
        _check_fraction(f"{Decimal(str(number)):f}".partition(".")[2], scale)


def _check_fraction(digits: str, scale: int) -> None:
    if len(digits.rstrip("0")) > scale:
        raise ValueError(f"it would be rounded to {scale} fraction digits. {_REMEDY}")
