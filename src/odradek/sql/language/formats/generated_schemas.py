"""The Avro, JSON Schema and Protobuf schemas that ksqlDB registers for a SQL type, through Connect's converters."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.adaptation import MICROSECOND_TIMES
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.sql_types import STANDARD_TYPES, ArrayType, DecimalType, MapType, SqlType, StructType
from odradek.values import avro, json_schema, model, protobuf
from odradek.values.model import CONNECT_NAMES, Field, Type

AVRO_NAMESPACE: Final = "io.confluent.ksql.avro_schemas"
# The value type and the `connect.type` of each SQL type without parameters.
_SCALARS: Final = {
    "BOOLEAN": (model.BOOLEAN, None),
    "INTEGER": (model.INT32, "int32"),
    "BIGINT": (model.INT64, "int64"),
    "DOUBLE": (model.FLOAT64, "float64"),
    "STRING": (model.STRING, None),
    "BYTES": (model.BYTES, "bytes"),
    "DATE": (model.DATE, "int32"),
    "TIME": (model.TIME, "int32"),
    "TIMESTAMP": (model.TIMESTAMP, "int64"),
    **dict.fromkeys(STANDARD_TYPES, (model.STRING, None)),
}


def avro_key_name(source_name: str) -> str:
    """Return the name of the Avro record for the key of a source: `PAGE_VIEWS` gives `PageViewsKey`."""
    return f"{AVRO_NAMESPACE}.{''.join(part.capitalize() for part in re.split('[_-]', source_name))}Key"


def generated_schema(spec: FormatSpec, sql_type: SqlType) -> Schema:
    name = spec.properties.get("fullSchemaName", "").strip()
    if spec.name == "AVRO":
        document = avro.schema_of(_avro(sql_type, name or f"{AVRO_NAMESPACE}.KsqlDataSourceSchema"))
        return Schema(json.dumps(document, separators=(",", ":")), SchemaType.AVRO)
    if spec.name == "JSON_SR":
        document = json_schema.schema_of(_json(sql_type).nullable(not isinstance(sql_type, StructType)), is_index_first=True)
        return Schema(json.dumps(document, separators=(",", ":")), SchemaType.JSON)
    assert isinstance(sql_type, StructType)
    nulls = spec.properties.get("nullableRepresentation")
    message = _protobuf(sql_type, name, is_optional=nulls == "optional")
    return Schema(protobuf.schema_of(message, wraps_scalars=nulls == "wrapper"), SchemaType.PROTOBUF)


def _checked_name(name: str, language: str) -> str:
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
        reason = "Illegal character in" if re.match("[A-Za-z_]", name) else "Illegal initial character"
        raise SqlError(f"Schema is not compatible with {language}: {reason}: {name}", hint="Give the column another name with AS.")
    return name


def _scalar(sql_type: SqlType) -> Type:
    if not isinstance(sql_type, DecimalType):
        return _SCALARS[sql_type.base][0]
    parameters = {"scale": str(sql_type.scale), "connect.decimal.precision": str(sql_type.precision)}
    return Type("decimal", precision=sql_type.precision, scale=sql_type.scale, properties={"connect.parameters": parameters})


def _entry(sql_type: MapType) -> list[tuple[str, SqlType]]:
    """A SQL map can have a NULL key, so every format holds it as a list of entries."""
    return [("key", sql_type.key), ("value", sql_type.value)]


def _avro_record(name: str, fields: dict[str, Type], properties: dict[str, str]) -> Type:
    _checked_name(name.rpartition(".")[2], "Avro")
    return Type("struct", fields=[Field(field, one.nullable()) for field, one in fields.items()], name=name, properties=properties)


def _avro(sql_type: SqlType, name: str) -> Type:
    if isinstance(sql_type, StructType):
        fields = {}
        for field in sql_type.fields:
            field_name = _checked_name(field.name.replace(".", "_"), "Avro")
            if field_name in fields:
                raise SqlError(f"Schema is not compatible with Avro: two fields would be named {field_name}")
            fields[field_name] = _avro(field.type, f"{name}_{field_name}")
        return _avro_record(name, fields, {"connect.name": name})
    if isinstance(sql_type, ArrayType):
        return Type("list", parts=(_avro(sql_type.item, name).nullable(),))
    if isinstance(sql_type, MapType):
        fields = {part: _avro(one, f"{name}_MapValue") for part, one in _entry(sql_type)}
        return Type("list", parts=(_avro_record(name, fields, {"connect.internal.type": "MapEntry"}),), properties={"connect.name": name})
    if sql_type.base in MICROSECOND_TIMES:
        return MICROSECOND_TIMES[sql_type.base]
    scalar = _scalar(sql_type)
    logical = {"connect.version": 1, "connect.name": CONNECT_NAMES[scalar.kind]} if scalar.kind in CONNECT_NAMES else {}
    return replace(scalar, properties={**scalar.properties, **logical})


def _json(sql_type: SqlType) -> Type:
    if isinstance(sql_type, StructType | MapType):
        fields = sql_type.fields if isinstance(sql_type, StructType) else _entry(sql_type)
        struct = Type("struct", fields=[Field(name, _json(one).nullable()) for name, one in fields])
        return struct if isinstance(sql_type, StructType) else Type("list", parts=(struct,), is_entries=True)
    if isinstance(sql_type, ArrayType):
        return Type("list", parts=(_json(sql_type.item).nullable(),))
    scalar = _scalar(sql_type)
    logical = {"title": CONNECT_NAMES[scalar.kind], "connect.version": 1} if scalar.kind in CONNECT_NAMES else {}
    connect_type = "bytes" if scalar.kind == "decimal" else _SCALARS[sql_type.base][1]
    return replace(scalar, properties={**logical, "connect.type": connect_type, **scalar.properties})


def _protobuf(root: StructType, full_name: str, *, is_optional: bool) -> Type:
    names = (f"ConnectDefault{number}" for number in itertools.count(1))

    def message(name: str, fields: Iterable[tuple[str, SqlType]]) -> Type:
        types = {_checked_name(field, "Protobuf"): of(one) for field, one in fields}
        return Type("struct", name=name, fields=[Field(field, one.nullable(is_optional and not one.parts)) for field, one in types.items()])

    def of(sql_type: SqlType) -> Type:
        if isinstance(sql_type, ArrayType):
            if isinstance(sql_type.item, ArrayType | MapType):
                raise SqlError(f"The PROTOBUF format does not support type {sql_type}.", hint="Put the inner array or map into a STRUCT.")
            return Type("list", parts=(of(sql_type.item),))
        if isinstance(sql_type, MapType):
            return Type("list", parts=(message(f"{next(names)}Entry", _entry(sql_type)),))
        return message(next(names), sql_type.fields) if isinstance(sql_type, StructType) else _scalar(sql_type)

    package, _, name = (full_name or next(names)).rpartition(".")
    return message(".".join(_checked_name(part, "Protobuf") for part in (*filter(None, package.split(".")), name)), root.fields)
