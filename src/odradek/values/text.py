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
from odradek.values.model import Type
from odradek.values.scalars import to_python, uuid_text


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
