"""JSON serialization for everything that Connect writes: converter output, search documents and request bodies.

Schemaless values may have types that JSON lacks. Dates, times and datetimes become ISO 8601, and bytes become base64. A decimal becomes a
number with all its digits, which `float` would round.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Final
from uuid import UUID, uuid4

import msgspec

from odradek.base import long_numbers
from odradek.connect.data.errors import DataError
from odradek.values.text import base64_text, iso_text, plain

# Marks decimals that a float cannot hold. The marker is random in each process, so user data cannot contain it.
_MARK: Final = f"decimal {uuid4()} "
_MARKED: Final = re.compile(f'"{_MARK}([^"]*)"')
_NOT_DIGITS: Final = bytes(code for code in range(256) if code not in b"0123456789")


def number_of(value: Decimal) -> object:
    """Prepare a decimal for a JSON encoder whose output then passes through `with_decimals`."""
    if not value.is_finite():
        return None
    near = float(value)
    # Decimal(repr(float)) has the digits that the encoder will write.
    return near if math.isfinite(near) and Decimal(repr(near)) == value else f"{_MARK}{value}"


def with_marked_digits(value: object) -> object:
    """Prepare the LongNumbers in a value for an encoder whose output then passes through `with_decimals`. It would round them."""
    return long_numbers.replaced(value, lambda number: f"{_MARK}{number}")


def reject_long_decimals(value: object) -> None:
    """For a format that stores a LongNumber as a double. Raises DataError if that would lose digits."""

    def check(number: float) -> None:
        if long_numbers.is_rounded_by_double(number):
            raise DataError(
                "a long decimal without a Decimal schema would be rounded to a double. "
                "Write plain JSON, or use the Cast transformation: to string keeps the digits, and to float64 accepts the rounding"
            )

    try:
        long_numbers.replaced(value, check)
    except RecursionError as error:
        raise DataError("the value is nested too deeply") from error


def with_decimals(text: str) -> str:
    """Replace the marked decimals in JSON text with numbers."""
    return _MARKED.sub(r"\1", text) if _MARK in text else text


def _foreign(value: Any) -> object:
    match value:
        case datetime():
            return iso_text(value)
        case bytes() | bytearray() | memoryview():
            return base64_text(bytes(value))
        case date() | time() | UUID():
            return plain(value)
        case Decimal():
            return number_of(value)
        case set() | frozenset():
            return list(value)
    raise TypeError(f"{type(value).__name__} cannot be represented in JSON")


_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_foreign)
_PAYLOAD_ENCODER: Final = msgspec.json.Encoder(decimal_format="number")


def _encoded(encode: Callable[[object], str], value: object) -> str:
    try:
        return with_decimals(encode(with_marked_digits(value)))
    except (TypeError, ValueError, RecursionError) as error:
        raise DataError(f"this cannot be written as JSON: {error}") from error


def with_quoted_floats(value: Any) -> Any:
    """A copy in which NaN and the infinities are strings, as Kafka's JsonConverter writes them. A LongNumber keeps its digits."""
    if isinstance(value, float) and not (math.isfinite(value) or isinstance(value, long_numbers.LongNumber)):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    if isinstance(value, dict):
        return {name: with_quoted_floats(one) for name, one in value.items()}
    return [with_quoted_floats(one) for one in value] if isinstance(value, list) else value


def json_text(value: object) -> str:
    """Serialize to compact JSON without escaping non-ASCII characters. Raises DataError for a value that JSON cannot represent."""
    return _encoded(_ENCODER.encode, value)


def json_bytes(value: object) -> bytes:
    """Like `json_text`, encoded as UTF-8."""
    try:
        return json_text(value).encode()
    except UnicodeEncodeError as error:
        raise DataError("a string has an unpaired surrogate, which UTF-8 cannot encode") from error


def payload_bytes(payload: object) -> bytes:
    """Like `json_bytes`, but several times as fast. A schema's writer must have left only JSON's types in the payload, and no floats."""
    try:
        return _PAYLOAD_ENCODER.encode(payload)
    except TypeError, UnicodeEncodeError, RecursionError:
        # msgspec rejects subclasses of str. For anything else, this reports the error.
        return json_bytes(payload)


def parsed_json(data: bytes, *, has_decimals: bool = False, keeps_digits: bool = False) -> Any:
    """Parse JSON in any Unicode encoding. With `keeps_digits`, a number that a float rounds is a LongNumber.

    Raises:
        DataError: the data is not valid JSON.
    """
    try:
        value = json.loads(data, parse_float=Decimal) if has_decimals else json.loads(data)
        is_rounded = keeps_digits and long_numbers.may_have_long_numbers(data) and not _has_same_digits(value, data)
        return long_numbers.loads(data) if is_rounded else value
    except (ValueError, RecursionError) as error:
        shown = f"{data[:40]!r}{'...' if len(data) > 40 else ''}"
        raise DataError(f"this is not valid JSON: {shown} ({error}){_hint(data)}") from error


def _has_same_digits(value: object, data: bytes) -> bool:
    """Most long numbers are printed doubles, which lose nothing. This recognizes them much faster than a check of each number."""
    try:
        return msgspec.json.encode(value).translate(None, _NOT_DIGITS) == data.translate(None, _NOT_DIGITS)
    except UnicodeEncodeError:
        return False


def _hint(data: bytes) -> str:
    if data[:1] == b"\0" and len(data) > 5:
        return (
            "; it was written by a schema registry serializer: set value.converter to AvroConverter or another registry converter, with "
            "schema.registry.url"
        )
    return "; for text set value.converter=org.apache.kafka.connect.storage.StringConverter"
