"""Translates between Avro and Connect schemas, with the properties that Confluent's converter writes (`AvroData.java`).

Connect cannot express unions of several types or recursive records, so such values are schemaless.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Any, Final

from odradek.connect.converters.json_payload import PayloadRules, writer_of
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import (
    LOGICAL_NAMES,
    PRECISION,
    SCALE,
    TIME_NAME,
    TIMESTAMP_NAME,
    as_base,
    as_logical,
    checked_precision,
    decimal_schema,
)
from odradek.connect.data.nulls import keeps_nulls
from odradek.connect.data.schema import Field, Schema, replace_schema
from odradek.connect.data.value_types import connect_schema, scalar_type
from odradek.schema.avro.avro_schema import parse
from odradek.values import avro, model
from odradek.values.conversion import Convert, chained, conversion, entries_to_map, map_to_entries, nullable
from odradek.values.model import DEFAULT_PRECISION, Type

DEFAULT_NAME: Final = "io.confluent.connect.avro.ConnectDefault"
_TIMES: Final = (TIME_NAME, TIMESTAMP_NAME)
_MAP_ENTRY: Final = {"connect.internal.type": "MapEntry"}


def avro_of(schema: Schema, precision_min: int = DEFAULT_PRECISION) -> Any:
    """Return the Avro schema as JSON data. A decimal has its declared precision, but at least `precision_min`."""
    return avro.schema_of(_type_of(schema, precision_min))


def declares_precision(schema: Schema) -> bool:
    """Whether any decimal in it does."""
    parts = [field.schema for field in schema.fields] + [part for part in (schema.keys, schema.items) if part is not None]
    return PRECISION in schema.parameters or any(map(declares_precision, parts))


def has_only_wide_decimals(root: Type) -> bool:
    """Whether a schema has decimals, and none with less than the default precision. Release 0.5 registered no others."""
    precisions: list[int] = []
    # This visits each part once, even in a type that contains itself.
    conversion(root, lambda part: precisions.append(part.precision or DEFAULT_PRECISION) if part.kind == "decimal" else None)
    return min(precisions, default=0) >= DEFAULT_PRECISION


def _type_of(schema: Schema, precision_min: int, name: str = DEFAULT_NAME) -> Type:
    """`name` is used for an unnamed struct."""
    present = _present_type(schema, precision_min, schema.name or name)
    properties = {**present.properties, "connect.default": _json_default(schema)}
    return replace(present, is_nullable=schema.is_optional, properties={key: one for key, one in properties.items() if one is not None})


def _json_default(schema: Schema) -> Any:
    if schema.default is None:
        return None
    if schema.type == "bytes":
        data: bytes = as_base(schema, schema.default)
        return data.decode("iso-8859-1")
    return (writer_of(schema, PayloadRules()) or (lambda value: value))(schema.default)


def _field_default(schema: Schema) -> Any:
    """Avro has no notation for a default of NaN or infinity, so only `connect.default` has those."""
    if isinstance(schema.default, float) and not math.isfinite(schema.default):
        return None
    return _json_default(schema)


def _present_type(schema: Schema, precision_min: int, name: str) -> Type:
    def part(inner: Schema, inner_name: str = DEFAULT_NAME) -> Type:
        return _type_of(inner, precision_min, inner_name)

    if schema.type == "struct":
        fields = [model.Field(one.name, part(one.schema, f"{name}_{one.name}"), _field_default(one.schema)) for one in schema.fields]
        own = {"connect.version": schema.version, "connect.doc": schema.doc, "connect.name": schema.name}
        return Type("struct", fields=fields, name=name, properties=own)
    if schema.items is not None:
        if schema.keys is None:
            return Type("list", parts=(part(schema.items, f"{name}Item"),))
        if schema.keys.type == "string" and not schema.keys.is_optional:
            return Type("map", parts=(model.STRING, part(schema.items, f"{name}Value")))
        fields = [model.Field("key", part(schema.keys)), model.Field("value", part(schema.items))]
        return Type("list", parts=(Type("struct", fields=fields, name=avro.MAP_ENTRY, properties=_MAP_ENTRY),))
    scalar = scalar_type(schema)
    properties = {
        "connect.type": schema.type if schema.type in ("int8", "int16") else None,
        "connect.version": 1 if schema.name in LOGICAL_NAMES else None,
        "connect.parameters": None if scalar.scale is None else {SCALE: str(scalar.scale)},
        "connect.name": schema.name,
    }
    precision = None if scalar.scale is None else max(precision_min, scalar.scale, scalar.precision or DEFAULT_PRECISION)
    return replace(scalar, precision=precision, properties=properties)


def file_reader(text: str) -> tuple[Schema | None, Convert]:
    """The Connect schema of an Avro file, if it has one, and the conversion of fastavro's values. Raises InvalidSchema."""
    parsed = parse(text, {}, is_new=False)
    root = avro.type_of(parsed.root, parsed.types)
    schema = connect_schema(root, annotated)
    return schema, nullable(None if schema is None else conversion(root, map_rule))


def map_rule(type_: Type) -> Convert | None:
    """The `Rule` that restores a map with non-string keys."""
    return entries_to_map if is_map(type_) else None


def is_map(type_: Type) -> bool:
    return type_.is_entries and _MAP_ENTRY.items() <= type_.item.properties.items()


def annotated(type_: Type, schema: Schema) -> Schema:
    """See `connect_schema`."""
    properties = type_.properties
    if type_.kind == "struct":
        is_row = keeps_nulls(schema, None)
        fields = tuple(Field(one.name, _with_default(schema.by_name[one.name], one.default, is_row=is_row)) for one in type_.fields)
        name = None if type_.name == DEFAULT_NAME else properties.get("connect.name", type_.name)
        return replace_schema(schema, fields=fields, name=name, version=properties.get("connect.version"), doc=properties.get("doc"))
    if schema.items is not None and is_map(type_):
        return Schema(type="map", keys=schema.items.by_name["key"], items=schema.items.by_name["value"])
    if type_.scale is not None and (type_.precision or 0) <= DEFAULT_PRECISION:
        return decimal_schema(type_.scale)
    return replace_schema(schema, name=schema.name or properties.get("connect.name"))


def _with_default(schema: Schema, default: Any, *, is_row: bool) -> Schema:
    """Only the row of a change event gets the defaults of named types: copies need them, and there they do not replace nulls."""
    if default is None or schema.type in ("struct", "map", "array") or (schema.name is not None and not is_row):
        return schema
    try:
        return replace_schema(schema, default=as_logical(schema, default.encode("iso-8859-1") if schema.type == "bytes" else default))
    except DataError, AttributeError:
        # Avro does not check a default against its logical type, and every record has its own value.
        return schema


def change_for_writing(schema: Schema) -> Convert | None:
    """The conversion of a Connect value for fastavro, or None if none is needed. Maps with non-string keys become lists."""
    if schema.name in _TIMES:
        return checked_precision
    if schema.type == "struct":
        return _struct_change(schema)
    item = None if schema.items is None else change_for_writing(schema.items)
    if schema.keys is None:
        return None if item is None else lambda value: value and [item(one) for one in value]
    items = None if item is None else lambda value: {key: item(one) for key, one in value.items()}
    change = items if schema.keys.type == "string" and not schema.keys.is_optional else chained(items, map_to_entries)
    return change and nullable(change)


def _struct_change(schema: Schema) -> Convert | None:
    # Times are only checked, so they need no copy of the struct.
    times = [one.name for one in schema.fields if one.schema.name in _TIMES]
    changes = {one.name: change for one in schema.fields if one.name not in times and (change := change_for_writing(one.schema))}

    def change_fields(value: Any) -> Any:
        if not value:
            return value
        for name in times:
            if getattr(value.get(name), "microsecond", 0) % 1_000:
                checked_precision(value[name])
        return {**value, **{name: change(value[name]) for name, change in changes.items() if name in value}} if changes else value

    return change_fields if times or changes else None
