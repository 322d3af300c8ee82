"""PostgreSQL's input, output and JSON text for each type. Literals, casts, parameters and results all use these."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from datetime import tzinfo
from decimal import Decimal
from functools import partial
from typing import Any, Final

from odradek.sql.language.dialect import DEFAULT_DATE_ORDER
from odradek.sql.language.functions.limits import checked
from odradek.sql.language.functions.standard import decimals, documents, intervals, timestamps
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION
from odradek.sql.language.functions.standard.written_dates import with_iso_date
from odradek.sql.language.types.sql_types import JSON, JSONB, TIMESTAMP, TIMESTAMP_TZ, ArrayType, DecimalType, MapType, SqlType, StructType
from odradek.sql.sqlstates import INTERVAL_OVERFLOW, INVALID_TEXT, DataError, TimeOverflow

SPACES: Final = " \t\n\r\v\f"
_TRUTH: Final = {
    **dict.fromkeys(("t", "tr", "tru", "true", "y", "ye", "yes", "on", "1"), True),
    **dict.fromkeys(("f", "fa", "fal", "fals", "false", "n", "no", "of", "off", "0"), False),
}
_ARRAY_ITEM: Final = re.compile(r'\s*+(?:"((?:[^"\\]|\\.)*+)"|([^",{}\\]++))\s*+(?:,(?!\Z)|\Z)', re.DOTALL | re.ASCII)
_NEEDS_QUOTES: Final = re.compile(r'\A(null)?\Z|[\s",{}\\]', re.ASCII | re.IGNORECASE)
_TYPE_NAMES: Final = {
    "DOUBLE": "double precision",
    "STRING": "text",
    "BYTES": "bytea",
    "DECIMAL": "numeric",
    "DECFLOAT": "numeric",
    "TIMESTAMP_US": "timestamp",
    "TIMESTAMP_TZ": "timestamptz",
    "TIME_US": "time",
}


def type_name(sql_type: SqlType | None) -> str:
    if isinstance(sql_type, ArrayType):
        return f"{type_name(sql_type.item)}[]"
    return "unknown" if sql_type is None else _TYPE_NAMES.get(sql_type.base, sql_type.base.lower())


def _invalid(name: str, text: str) -> ValueError:
    return DataError(f'invalid input syntax for type {name}: "{text[:100]}"', sqlstate=INVALID_TEXT)


def fit_integer(bits: int, value: int) -> int:
    if not -(1 << bits - 1) <= value < 1 << bits - 1:
        raise OverflowError(f"{'bigint' if bits == 64 else 'integer' if bits == 32 else 'smallint'} out of range")
    return value


def _integer(bits: int, text: str) -> int:
    if not re.fullmatch(r"[+-]?[0-9]{1,100}", text.strip(SPACES)):
        raise _invalid("integer", text)
    return fit_integer(bits, int(text))


def _boolean(text: str) -> bool:
    if (truth := _TRUTH.get(text.strip(SPACES).lower())) is None:
        raise _invalid("boolean", text)
    return truth


def _number(text: str, name: str = "numeric") -> Decimal:
    word = text.strip(SPACES)
    if not (decimals.NUMBER.fullmatch(word) or re.fullmatch(r"nan|[+-]?inf(inity)?", word.lower())):
        raise _invalid(name, text)
    return Decimal(word)


def as_double(number: Decimal) -> float:
    if abs(result := float(number)) in (0, math.inf) and number and number.is_finite():
        raise OverflowError("the value is out of range for type double precision")
    return result


def _bytes(text: str) -> bytes:
    if text.startswith("\\x"):
        return bytes.fromhex(text[2:])
    if not re.fullmatch(r"(?:[^\\]++|\\\\|\\[0-3][0-7][0-7])*+", text):
        raise _invalid("bytea", text)
    return text.encode().decode("unicode_escape").encode("latin-1")


def _array_items(text: str) -> Iterator[str | None]:
    text = text.strip(SPACES)
    if not (text.startswith("{") and text.endswith("}")):
        raise _invalid("array", text)
    inside, position = text[1:-1].strip(SPACES), 0
    while position < len(inside):
        if (found := _ARRAY_ITEM.match(inside, position)) is None:
            raise _invalid("array of one dimension", text)
        position = found.end()
        if found[1] is not None:
            yield re.sub(r"(?s)\\(.)", r"\1", found[1])
        else:
            yield None if (word := found[2].strip(SPACES)).upper() == "NULL" else word


def _interval(text: str) -> str:
    try:
        return intervals.interval(*intervals.parts(text))
    except OverflowError:
        raise TimeOverflow(f'interval field value out of range: "{text[:100]}"', sqlstate=INTERVAL_OVERFLOW) from None


def whole_milliseconds(micros: int) -> int:
    if micros % 1000:
        raise ValueError("a time with microseconds does not fit a column of milliseconds. Use date_trunc('milliseconds', ...)")
    return micros // 1000


_PARSERS: Final[dict[str, Callable[[str], Any]]] = {
    "BOOLEAN": _boolean,
    "INTEGER": partial(_integer, 32),
    "BIGINT": partial(_integer, 64),
    "DOUBLE": lambda text: as_double(_number(text, "double precision")),
    "DECFLOAT": lambda text: decimals.checked(_number(text)),
    "STRING": str,
    "BYTES": _bytes,
    "DATE": timestamps.parse_date,
    "TIME": lambda text: whole_milliseconds(timestamps.parse_time(text)),
    "TIME_US": timestamps.parse_time,
    "TIMESTAMP": lambda text: whole_milliseconds(timestamps.parse_timestamp(text)),
    "TIMESTAMP_US": timestamps.parse_timestamp,
    "INTERVAL": _interval,
    "JSON": documents.validated,
    "JSONB": documents.normalized,
}
TYPES_WITH_DATE: Final = ("DATE", "TIMESTAMP", "TIMESTAMP_US", "TIMESTAMP_TZ")


def parser(sql_type: SqlType, zone: tzinfo, revision: int = LATEST_REVISION, date_order: str = DEFAULT_DATE_ORDER) -> Callable[[str], Any]:
    """The function raises ValueError or ArithmeticError."""
    if revision > FIRST_REVISION and sql_type.base in (*TYPES_WITH_DATE, "JSONB"):
        parse = parser(sql_type, zone, FIRST_REVISION)
        if sql_type.base == "JSONB":
            return lambda text: parse(documents.with_valid_escapes(text))
        return lambda text: parse(with_iso_date(text, date_order))
    if isinstance(sql_type, ArrayType):
        item = parser(sql_type.item, zone, revision, date_order)
        return lambda text: [None if one is None else item(one) for one in _array_items(text)]
    if isinstance(sql_type, DecimalType):
        return lambda text: decimals.fitted(decimals.checked(_number(text)), sql_type.precision, sql_type.scale)

    def reject(text: str) -> None:
        raise ValueError(f"text cannot be converted to {sql_type}")

    return partial(timestamps.parse_timestamp, zone=zone) if sql_type == TIMESTAMP_TZ else _PARSERS.get(sql_type.base, reject)


def _double_text(value: float) -> str:
    if abs(value) < 1e15:
        return repr(value).removesuffix(".0")
    if not math.isfinite(value):
        return str(Decimal(value))
    # Unlike Python, PostgreSQL does not print a number that is exactly between two doubles.
    texts = (f"{value:.{digits}e}" for digits in range(17))
    return next(text for text in texts if float(text) == value and 2 * abs(int(Decimal(text)) - int(value)) != math.ulp(value))


_FORMATTERS: Final[dict[str, Callable[[Any], str]]] = {
    "BOOLEAN": lambda value: "t" if value else "f",
    "DOUBLE": _double_text,
    **dict.fromkeys(("DECIMAL", "DECFLOAT"), "{:f}".format),
    "BYTES": lambda value: "\\x" + value.hex(),
    "DATE": timestamps.date_text,
    "TIME": lambda ms: intervals.clock_text(ms * 1000),
    "TIME_US": intervals.clock_text,
    "TIMESTAMP": lambda ms: timestamps.timestamp_text(ms * 1000),
    "TIMESTAMP_US": timestamps.timestamp_text,
}


def is_document(sql_type: SqlType | None) -> bool:
    """Whether PostgreSQL has no such container, so that its clients see JSON."""
    if isinstance(sql_type, ArrayType):
        return isinstance(sql_type.item, ArrayType | MapType | StructType)
    return isinstance(sql_type, MapType | StructType)


def formatter(sql_type: SqlType, zone: tzinfo) -> Callable[[Any], str]:
    """For values other than NULL. The function raises OverflowError for a time outside the supported years."""
    if is_document(sql_type):
        return json_formatter(sql_type, zone)
    if isinstance(sql_type, ArrayType):
        item = formatter(sql_type.item, zone)
        return lambda values: checked("{" + ",".join("NULL" if one is None else _array_item(item(one)) for one in values) + "}")
    return partial(timestamps.timestamp_text, zone=zone) if sql_type == TIMESTAMP_TZ else _FORMATTERS.get(sql_type.base, str)


def _array_item(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' if _NEEDS_QUOTES.search(text) else text


def json_formatter(sql_type: SqlType, zone: tzinfo) -> Callable[[Any], str]:
    """Return the implementation of `to_json`, which also accepts NULL."""
    convert = _json_formatter(sql_type, zone)
    return lambda value: "null" if value is None else checked(convert(value))


def _json_formatter(sql_type: SqlType, zone: tzinfo) -> Callable[[Any], str]:
    quoted = documents.quoted
    if isinstance(sql_type, ArrayType):
        item = json_formatter(sql_type.item, zone)
        return lambda values: "[" + ",".join(map(item, values)) + "]"
    if isinstance(sql_type, MapType):
        key, item = formatter(sql_type.key, zone), json_formatter(sql_type.value, zone)
        return lambda entries: "{" + ",".join(f"{quoted('null' if k is None else key(k))}:{item(v)}" for k, v in entries.items()) + "}"
    if isinstance(sql_type, StructType):
        fields = [(name, quoted(sql_type.key_of(name)), json_formatter(part, zone)) for name, part in sql_type.fields]
        return lambda struct: "{" + ",".join(f"{key}:{convert(struct[name])}" for name, key, convert in fields) + "}"
    if sql_type.base.startswith("TIMESTAMP"):
        factor, own_zone = 1000 if sql_type == TIMESTAMP else 1, zone if sql_type == TIMESTAMP_TZ else None
        return lambda value: quoted(timestamps.timestamp_text(value * factor, own_zone, is_iso=True))
    text = formatter(sql_type, zone)
    if sql_type in (JSON, JSONB) or sql_type.base in ("INTEGER", "BIGINT", "DECIMAL", "DECFLOAT"):
        return text
    if sql_type.base == "DOUBLE":
        return lambda value: text(value) if math.isfinite(value) else quoted(text(value))
    return quoted if sql_type.base == "BOOLEAN" else lambda value: quoted(text(value))
