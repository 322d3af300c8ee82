"""Decodes Debezium's encodings for the sinks whose targets get no schema with a value.

A date, time or timestamp becomes ISO 8601 text, an unconstrained `numeric` a decimal, and a bit string an integer. Other types are
readable as they are. The text is that of the row layer. It does no I/O.
"""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, final

from odradek.changes.column_types import DEBEZIUM_TIMES, exact_decimal
from odradek.changes.event_values import decode_bits, time_decoding
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER
from odradek.changes.row_text import date_text, time_text, timestamp_text
from odradek.connect.converters.json_converter import LenientValues
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DATE_NAME, TIMESTAMP_NAME
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.data.target_differences import Difference, report_difference
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.part import BySchema, Part
from odradek.values.conversion import Convert, nullable
from odradek.values.model import Type

# A schema with this name is not decoded.
KEPT_ENCODED: Final = "odradek.connect.Encoded"
_TIME_TEXTS: Final[dict[str, Convert]] = {"date": date_text, "time": time_text, "timestamp": timestamp_text}
_JSON: Final = LenientValues()


@dataclass(frozen=True, kw_only=True)
class DecodingSettings:
    decode_debezium_types: bool = setting(
        "Write Debezium's dates, times, decimals and bit strings as ISO 8601 text and numbers. With false, readers get its encodings.",
        default=True,
    )


def is_variable_decimal(schema: Schema) -> bool:
    """Protobuf does not keep the name of a nested message, so the fields identify it too."""
    types = {name: field.type for name, field in schema.by_name.items()}
    return schema.name != KEPT_ENCODED and types == {"scale": "int32", "value": "bytes"}


def is_encoded(schema: Schema) -> bool:
    """Whether the values of this schema itself are meaningless without it."""
    return schema.name in DEBEZIUM_TIMES or schema.name == debezium.BITS.name or is_variable_decimal(schema)


def decoding(schema: Schema) -> Convert | None:
    """The conversion of a schema's non-null values; None if they stay as they are."""
    if is_variable_decimal(schema):
        return exact_decimal
    if schema.name in DEBEZIUM_TIMES:
        return _time_decoding(DEBEZIUM_TIMES[schema.name])
    if schema.name == debezium.BITS.name:
        return decode_bits
    if schema.name in (DATE_NAME, TIMESTAMP_NAME):
        return lambda value: debezium.INFINITIES.get(value, value) if type(value) is int else value
    if schema.type == "struct":
        fields = {name: convert for name, field in schema.by_name.items() if (convert := decoding(field))}
        return (lambda row: row | {name: fields[name](row[name]) for name in fields if row.get(name) is not None}) if fields else None
    if schema.items is None or (convert_item := decoding(schema.items)) is None:
        return None
    convert_item = nullable(convert_item)
    if schema.type == "map":
        return lambda entries: {key: convert_item(value) for key, value in entries.items()}
    return lambda items: [convert_item(item) for item in items]


def _time_decoding(meaning: Type) -> Convert:
    decode, format_value = time_decoding(meaning), _TIME_TEXTS[meaning.kind]
    has_nanoseconds = meaning.unit == "ns"

    def as_text(count: int) -> str:
        text: str = format_value(decoded := decode(count))
        if has_nanoseconds and count % 1_000 and math.isfinite(decoded):
            return f"{text}{'' if '.' in text else '.000000'}{count % 1_000:03d}"
        return text

    return as_text


def parsed_key(record: ConnectRecord) -> Part:
    """The default converter reads keys as strings. Such a key may be a JSON object, perhaps with a schema, or else text such as a GUID."""
    if isinstance(record.key, str) and record.key.startswith("{"):
        with suppress(DataError):
            return Part(*_JSON.read(record.topic, record.key.encode(), ()))
    return Part(record.key, record.key_schema)


def is_change_row(record: ConnectRecord) -> bool:
    """Whether the value is the row of a change event. Debezium names its schema `TOPIC.Value`."""
    if record.value_schema is not None:
        return (record.value_schema.name or "").endswith(".Value")
    return any(header.key == debezium.CONNECTOR_HEADER for header in record.headers)


def report_placeholders(record: ConnectRecord, row: dict[str, Any]) -> None:
    if columns := DEFAULT_PLACEHOLDER.columns(row):
        count_loss(Loss.VALUE)
        report_difference(Difference.PLACEHOLDER, record.original_topic, f"The columns are {', '.join(columns)}.")


@final
class ChangeRows:
    """Its methods raise DataError if a value does not match its schema."""

    def __init__(self, *, is_enabled: bool = True) -> None:
        self._decodings: BySchema[Convert | None] = BySchema(decoding if is_enabled else lambda _: None)

    def decoded(self, value: Any, schema: Schema | None) -> Any:
        if value is None or schema is None or (convert := self._decodings[schema]) is None:
            return value
        try:
            return convert(value)
        except (ValueError, TypeError, AttributeError, ArithmeticError) as error:
            raise DataError(f"a value does not match its Debezium type: {error}") from error

    def value(self, record: ConnectRecord, schema: Schema | None = None) -> Any:
        """The value to store. `schema` replaces the record's."""
        if isinstance(record.value, dict) and is_change_row(record):
            report_placeholders(record, record.value)
        return self.decoded(record.value, schema or record.value_schema)
