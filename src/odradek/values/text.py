"""Renders the values that JSON lacks: times in ISO 8601, and bytes as text or base64.

The released outputs of the tools differ in three details, which a `Style` selects. Decimals stay `Decimal`, so filters can compare them.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any, Final, NamedTuple

from odradek.base.java.numbers import shortest_float32
from odradek.values.conversion import Convert, branch_value, conversion, nullable
from odradek.values.model import PER_SECOND, Type
from odradek.values.scalars import to_python, uuid_text

# The Gregorian calendar repeats after 400 years.
_CYCLE_YEARS: Final = 400
_CYCLE_DAYS: Final = 146_097


class Style(NamedTuple):
    of_bytes: Callable[[bytes], Any]
    of_datetime: Callable[[datetime], str]
    of_float32: Callable[[float], float] | None = None


def base64_text(data: bytes) -> str:
    return b64encode(data).decode()


def text_or_base64(data: bytes) -> Any:
    """Return UTF-8 as a string, and other bytes in base64."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64_text(data)}


def iso_text(value: datetime) -> str:
    """Format as `2023-11-14T22:13:20.123Z`. A naive datetime is treated as UTC."""
    in_utc = value.replace(tzinfo=UTC) if value.tzinfo is None else value.astimezone(UTC)
    return in_utc.isoformat(timespec="microseconds" if in_utc.microsecond % 1_000 else "milliseconds").removesuffix("+00:00") + "Z"


# `consume` and the console.
DISPLAY: Final = Style(text_or_base64, lambda value: value.isoformat().replace("+00:00", "Z"), shortest_float32)
# The text columns of exports and Iceberg tables.
COLUMNS: Final = Style(base64_text, datetime.isoformat)


def plain(data: Any, style: Style = DISPLAY) -> Any:
    """Render Python values that have no schema."""
    match data:
        case str() | int() | float() | None | Decimal():
            return data
        case datetime():
            return style.of_datetime(data)
        case dict():
            return {str(name): plain(one, style) for name, one in data.items()}
        case list() | tuple():
            return [plain(one, style) for one in data]
        case bytes() | bytearray() | memoryview():
            return style.of_bytes(bytes(data))
        case date() | time():
            return data.isoformat()
    return str(data)


def any_time_renderer(type_: Type) -> Callable[[int], str]:
    """Render a date, time or timestamp in ISO 8601 with all its digits. The year is unlimited, and so are the hours of a time."""
    convert, per_second = to_python(type_), PER_SECOND[type_.unit]
    assert convert is not None, "the type is a time"
    per_day = 1 if type_.kind == "date" else 86_400 * per_second

    def iso(count: int) -> str:
        nanoseconds = count % 1_000 if type_.unit == "ns" and type_.kind != "date" else 0
        if not nanoseconds:
            return str(convert(count).isoformat())
        digits, plus, offset = convert(count).isoformat(timespec="microseconds").partition("+")
        return f"{digits}{nanoseconds:03}{plus}{offset}"

    def render_time(count: int) -> str:
        days, rest = divmod(abs(count), per_day)
        hours, _, minutes = iso(rest).partition(":")
        return f"{'-' if count < 0 else ''}{24 * days + int(hours):02}:{minutes}"

    def render_dated(count: int) -> str:
        cycles, rest = divmod(count, _CYCLE_DAYS * per_day)
        cycle_year, _, month = iso(rest).partition("-")
        year = int(cycle_year) + _CYCLE_YEARS * cycles
        return f"{year:04}-{month}" if 0 <= year <= 9999 else f"{year:+05}-{month}"

    return render_time if type_.kind == "time" else render_dated


def renderer(root: Type, style: Style) -> Convert:
    """Return the function that renders the exact values of a type. A time that Python cannot hold exactly stays a number."""

    def rule(type_: Type) -> Convert | None:
        if type_.kind == "union":
            return branch_value
        if type_.kind == "uuid" and type_.size is None:
            return uuid_text
        if type_.kind in ("bytes", "uuid"):
            return style.of_bytes
        if type_.kind == "float" and type_.bits == 32:
            return style.of_float32
        convert = to_python(type_)
        # Other Avro readers also show a number if only Connect's name marks it as a time.
        if convert is None or type_.unit == "ns" or ("connect.name" in type_.properties and "logicalType" not in type_.properties):
            return None

        def render(count: int) -> Any:
            try:
                return plain(convert(count), style)
            except ValueError, OverflowError:
                return count

        return render

    return nullable(conversion(root, rule))
