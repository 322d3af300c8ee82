"""Converts values between a source's declared type and the type of a registered schema, which may be older, newer or in another case."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

import msgspec

from odradek.serde.resolution import time_conversion
from odradek.sql.language.formats.marked_text import DURATION_TEXT, MarkedText, text_writer
from odradek.sql.language.formats.scalars import INTEGER_RANGES, fit_decimal, in_range, scalar_text
from odradek.sql.language.formats.standard_values import from_number, from_text, to_text
from odradek.sql.language.functions.iso_time import parse_timestamp
from odradek.sql.language.functions.standard.text_forms import whole_milliseconds
from odradek.sql.language.types.sql_types import (
    NUMERIC,
    STANDARD_TYPES,
    STRING,
    ArrayType,
    DecimalType,
    Field,
    MapType,
    Primitive,
    SqlType,
    StructType,
)
from odradek.values import model
from odradek.values.conversion import Convert, chained, nullable
from odradek.values.typed_text import without_years

# The type of a part of a schema that SQL cannot represent, such as a record that contains itself.
UNSUPPORTED: Final = Primitive("UNSUPPORTED")
# A JSON or JSONB value as a part of a JSON record.
EMBEDDED: Final = Primitive("EMBEDDED")
MICROSECOND_TIMES: Final = {
    "TIME_US": model.Type("time", unit="us"),
    "TIMESTAMP_US": model.Type("timestamp", unit="us", is_local=True),
    "TIMESTAMP_TZ": model.Type("timestamp", unit="us"),
}
_TIMES: Final = {"DATE": model.DATE, "TIME": model.TIME, "TIMESTAMP": model.TIMESTAMP, **MICROSECOND_TIMES}


class OpenDecimalType(DecimalType):
    """A schema's decimal whose values each have their own scale. It equals no declared type, so `adapter` always fits its values."""


class UnsignedType(Primitive):
    """A schema's integer that can exceed its base type. It equals no declared type, so `adapter` checks the values that a column reads."""


@dataclass(frozen=True)
class TimeCount(Primitive):
    """A schema's time that is inferred as an integer in its own unit. `adapter` converts it for a DATE, TIME or TIMESTAMP column."""

    time: model.Type


def _time_of(sql_type: SqlType) -> model.Type | None:
    return sql_type.time if isinstance(sql_type, TimeCount) else _TIMES.get(sql_type.base)


def declarable(sql_type: SqlType, *, fold_names: bool) -> SqlType | None:
    """Return the type that inference declares for a schema's type. Unsupported fields are omitted, and map keys become strings."""
    if isinstance(sql_type, ArrayType):
        item = declarable(sql_type.item, fold_names=fold_names)
        return item and ArrayType(item)
    if isinstance(sql_type, MapType):
        value = declarable(sql_type.value, fold_names=fold_names)
        return MapType(STRING, value) if value and sql_type.key.base in ("STRING", "INTEGER", "BIGINT", "BOOLEAN") else None
    if isinstance(sql_type, StructType):
        types = [(field.name, declarable(field.type, fold_names=fold_names)) for field in sql_type.fields]
        return StructType(
            tuple(Field(name.upper() if fold_names else name, each) for name, each in types if each), keeps_case=not fold_names
        )
    if isinstance(sql_type, DecimalType):
        return DecimalType(sql_type.precision, sql_type.scale)
    if isinstance(sql_type, UnsignedType | TimeCount):
        return Primitive(sql_type.base, units_per_ms=sql_type.units_per_ms)
    return None if sql_type == UNSUPPORTED else sql_type


def adapter(source: SqlType, target: SqlType, *, is_writing: bool = False, path: str = "") -> Convert | None:
    """Return the conversion of non-null values, or None if they need none. A mismatch fails only the values that have that part.

    When reading, fields that the source lacks become NULL. When writing, they stay absent, so that the schema's defaults apply.
    """
    if source == target:
        return None
    if source == DURATION_TEXT:
        return chained(without_years, adapter(STRING, target))
    if isinstance(target, MarkedText):
        return text_writer(source, target) or adapter(source, target.plain, is_writing=is_writing, path=path)
    if isinstance(source, StructType) and isinstance(target, StructType):
        return _struct_adapter(source, target, is_writing, path)
    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        item = nullable(adapter(source.item, target.item, is_writing=is_writing, path=f"{path}->ARRAY"))
        return lambda items: [item(each) for each in items]
    if isinstance(source, MapType) and isinstance(target, MapType):
        key = nullable(adapter(source.key, target.key, is_writing=is_writing, path=f"{path}->MAP_KEY"))
        value = nullable(adapter(source.value, target.value, is_writing=is_writing, path=f"{path}->MAP_VAL"))
        return lambda entries: {key(name): value(each) for name, each in entries.items()}
    if isinstance(source, DecimalType) and isinstance(target, DecimalType):
        return lambda number: fit_decimal(number, target)
    if (source.base in STANDARD_TYPES or target.base in STANDARD_TYPES) and (convert := _standard_adapter(source, target, is_writing)):
        return convert
    if source.base in INTEGER_RANGES and target.base in INTEGER_RANGES:
        old, new = _time_of(source), _time_of(target)
        return chained(time_conversion(old, new) if old and new else None, lambda number: in_range(number, target.base))
    if source.base in ("INTEGER", "BIGINT") and target.base == "DOUBLE":
        return float
    if target == STRING and (source.base in INTEGER_RANGES or source.base in ("BOOLEAN", "DOUBLE")):
        return scalar_text
    if not is_writing and source == STRING and target.base == "TIMESTAMP":
        # Debezium writes a timestamp with a time zone as ISO text.
        return parse_timestamp
    if is_writing and source == STRING and target.base in ("INTEGER", "BIGINT") and path.endswith("->MAP_KEY"):
        return int

    def fail(_: Any) -> Any:
        raise ValueError(f"Cannot {'serialize' if is_writing else 'deserialize'} type {source.base} as type {target.base} for path: {path}")

    return fail


def _standard_adapter(source: SqlType, target: SqlType, is_writing: bool) -> Convert | None:
    if (old := _time_of(source)) and (new := _time_of(target)):
        if is_writing and (new.kind, new.unit) == (old.kind, "ms"):
            return whole_milliseconds
        return time_conversion(old, new) or int
    if target in (STRING, EMBEDDED):
        return to_text(source) if target == STRING else _embedded
    if source == STRING:
        # Protobuf reads NULL as empty text.
        parse = from_text(target)
        return lambda text: parse(text) if text else None
    if source == NUMERIC and isinstance(target, DecimalType):
        return lambda number: fit_decimal(number, target)
    if isinstance(source, TimeCount) or source.base not in ("INTEGER", "BIGINT", "DECIMAL"):
        return None
    return from_number(target)


def _embedded(text: str) -> msgspec.Raw:
    if text.strip() == "null":
        raise ValueError("a JSON record cannot distinguish JSON's null from NULL")
    return msgspec.Raw(text)


def matched_fields(source: StructType, target: StructType, *, is_writing: bool) -> tuple[dict[Field, Field], list[str]]:
    """Return the source field of each target field that has one, and the names of the source fields without a target."""
    targets = {field.name: field for field in target.fields}
    if is_writing:
        targets = {name.upper(): field for name, field in targets.items()} | targets
    matches: dict[Field, Field] = {}
    unmatched = []
    for field in source.fields:
        match = targets.get(field.name) or targets.get(field.name.replace(".", "_") if is_writing else field.name.upper())
        if match is None and not is_writing:
            # Avro names cannot contain dots, so they are written as underscores.
            match = next((each for each in target.fields if each.name.replace(".", "_") == field.name), None)
        if match is None:
            unmatched.append(field.name)
        elif match not in matches or match.name == field.name:
            matches[match] = field
    return matches, unmatched


def _struct_adapter(source: StructType, target: StructType, is_writing: bool, path: str) -> Convert:
    matches, unmatched = matched_fields(source, target, is_writing=is_writing)
    pairs = {
        new.name: (old.name, nullable(adapter(old.type, new.type, is_writing=is_writing, path=f"{path}->{new.name}")))
        for new, old in matches.items()
    }
    nulls = {} if is_writing else dict.fromkeys(field.name for field in target.fields)

    def convert(value: dict[str, Any]) -> dict[str, Any]:
        if is_writing and unmatched:
            raise ValueError(f"Schema from Schema Registry misses field with name: {unmatched[0]}")
        return nulls | {name: convert_field(value[old]) for name, (old, convert_field) in pairs.items()}

    return convert
