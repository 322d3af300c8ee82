"""Translates between Avro and Connect schemas, with the properties that Confluent's converter writes (`AvroData.java`).

Connect cannot express unions of several types or recursive records, so such values are schemaless.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, cast, get_args

from odradek.connect.converters.json_payload import PayloadRules, writer_of
from odradek.connect.data.logical_types import (
    DATE_NAME,
    DECIMAL_NAME,
    PRECISION,
    SCALE,
    TIME_NAME,
    TIMESTAMP_NAME,
    as_base,
    decimal_schema,
    scale_of,
)
from odradek.connect.data.schema import Field, Schema, TypeName, replace_schema

NAMESPACE: Final = "io.confluent.connect.avro"
DEFAULT_NAME: Final = f"{NAMESPACE}.ConnectDefault"
# The precision that Confluent's converter writes for a decimal that declares none.
PRECISION_MIN: Final = 64
_TO_AVRO: Final[Mapping[str, str]] = {
    "boolean": "boolean", "int8": "int", "int16": "int", "int32": "int", "int64": "long", "float32": "float", "float64": "double",
    "string": "string", "bytes": "bytes",
}  # fmt: skip
_FROM_AVRO: Final[Mapping[str, TypeName]] = {
    "boolean": "boolean", "int": "int32", "long": "int64", "float": "float32", "double": "float64", "string": "string", "bytes": "bytes",
    "enum": "string", "fixed": "bytes",
}  # fmt: skip
_LOGICAL: Final = {DATE_NAME: "date", TIME_NAME: "time-millis", TIMESTAMP_NAME: "timestamp-millis"}
# The logical types that fastavro decodes to dates, times and datetimes, whatever their unit.
_LOGICAL_NAMES: Final = {
    "date": (DATE_NAME, "int32"),
    "time-millis": (TIME_NAME, "int32"),
    "time-micros": (TIME_NAME, "int32"),
    "timestamp-millis": (TIMESTAMP_NAME, "int64"),
    "timestamp-micros": (TIMESTAMP_NAME, "int64"),
    "local-timestamp-millis": (TIMESTAMP_NAME, "int64"),
    "local-timestamp-micros": (TIMESTAMP_NAME, "int64"),
}
_TYPES: Final = frozenset(get_args(TypeName))


class _Inexpressible(Exception):
    """The Avro schema has no Connect equivalent."""


def avro_of(schema: Schema, name: str = DEFAULT_NAME) -> Any:
    """Return the Avro schema as JSON data. `name` is used for unnamed structs."""
    return _defined_once(_avro_of(schema, name), {}, "")


def _defined_once(content: Any, defined: dict[str, Any], namespace: str) -> Any:
    """Replace each repeated record with a reference, since Avro allows one definition per name.

    Debezium's `before` and `after` are such records. A different record with a name that is taken gets a numeric suffix.
    """
    if isinstance(content, list):
        return [_defined_once(one, defined, namespace) for one in content]
    if not isinstance(content, dict):
        return content
    if content["type"] != "record":
        return content | {part: _defined_once(content[part], defined, namespace) for part in ("items", "values") if part in content}
    namespace = content.get("namespace", namespace)
    prefix, name, count = f"{namespace}." if namespace else "", content["name"], 1
    while defined.get(prefix + name, content) != content:
        count += 1
        name = f"{content['name']}{count}"
    if prefix + name in defined:
        return prefix + name
    defined[prefix + name] = content
    fields = [{**field, "type": _defined_once(field["type"], defined, namespace)} for field in content["fields"]]
    return {**content, "name": name, "fields": fields}


def _avro_of(schema: Schema, name: str = DEFAULT_NAME) -> Any:
    content = _present_avro(schema, schema.name or name)
    if schema.default is not None and isinstance(content, dict):
        content["connect.default"] = _json_default(schema)
    if not schema.is_optional:
        return content
    # A union's default must match its first type.
    return ["null", content] if schema.default is None else [content, "null"]


def _json_default(schema: Schema) -> Any:
    if schema.type == "bytes":
        data: bytes = as_base(schema, schema.default)
        return data.decode("iso-8859-1")
    return (writer_of(schema, PayloadRules()) or (lambda value: value))(schema.default)


def _present_avro(schema: Schema, name: str) -> Any:
    if schema.name == DECIMAL_NAME:
        scale = scale_of(schema)
        precision = max(PRECISION_MIN, scale, int(schema.parameters.get(PRECISION, 0)))
        return {
            "type": "bytes", "scale": scale, "precision": precision, "connect.version": 1, "connect.parameters": {SCALE: str(scale)},
            "connect.name": DECIMAL_NAME, "logicalType": "decimal",
        }  # fmt: skip
    if schema.name in _LOGICAL:
        return {"type": _TO_AVRO[schema.type], "connect.version": 1, "connect.name": schema.name, "logicalType": _LOGICAL[schema.name]}
    match schema.type:
        case "struct":
            return _record(schema, name)
        case "array":
            assert schema.items is not None, "an array schema has an item schema"
            return {"type": "array", "items": _avro_of(schema.items, f"{name}Item")}
        case "map":
            assert schema.keys is not None, "a map schema has a key schema"
            assert schema.items is not None, "a map schema has a value schema"
            if schema.keys.type == "string" and not schema.keys.is_optional:
                return {"type": "map", "values": _avro_of(schema.items, f"{name}Value")}
            entry = {"type": "record", "name": "MapEntry", "namespace": NAMESPACE, "connect.internal.type": "MapEntry"}
            parts = {"key": schema.keys, "value": schema.items}
            return {"type": "array", "items": {**entry, "fields": [{"name": part, "type": _avro_of(one)} for part, one in parts.items()]}}
    kind = _TO_AVRO[schema.type]
    properties: dict[str, str] = {"connect.type": schema.type} if schema.type in ("int8", "int16") else {}
    if schema.name is not None:
        properties["connect.name"] = schema.name
    return {"type": kind, **properties} if properties or schema.default is not None else kind


def _record(schema: Schema, name: str) -> dict[str, Any]:
    namespace, _, last = name.rpartition(".")
    fields = []
    for one in schema.fields:
        field = {"name": one.name, "type": _avro_of(one.schema, f"{name}_{one.name}")}
        if one.schema.default is not None:
            field["default"] = _json_default(one.schema)
        elif one.schema.is_optional:
            field["default"] = None
        fields.append(field)
    record: dict[str, Any] = {"type": "record", "name": last, "fields": fields}
    if namespace:
        record["namespace"] = namespace
    if schema.version is not None:
        record["connect.version"] = schema.version
    if schema.doc is not None:
        record["connect.doc"] = schema.doc
    if schema.name is not None:
        record["connect.name"] = schema.name
    return record


def schema_of_avro(content: Any) -> Schema | None:
    """Translate a parsed Avro schema to a Connect schema. Returns None if any part has no Connect equivalent."""
    try:
        return _from_avro(content, {}, "")
    except _Inexpressible:
        return None


def _from_avro(content: Any, named: dict[str, Schema | None], namespace: str) -> Schema:
    if isinstance(content, list):
        present = [one for one in content if one != "null"]
        if len(present) != 1:
            raise _Inexpressible
        found = _from_avro(present[0], named, namespace)
        return found.as_optional() if len(present) < len(content) else found
    if isinstance(content, str):
        content = {"type": content}
    kind = content["type"]
    if not isinstance(kind, str):
        return _from_avro(kind, named, namespace)
    if kind not in _FROM_AVRO and kind not in ("record", "array", "map"):
        known = named.get(kind) or named.get(f"{namespace}.{kind}")
        if known is None:
            raise _Inexpressible
        return known
    if kind in ("record", "enum", "fixed"):
        return _named(content, kind, named, namespace)
    if kind == "array":
        items = _from_avro(content["items"], named, namespace)
        if items.type == "struct" and isinstance(content["items"], dict) and content["items"].get("connect.internal.type") == "MapEntry":
            return Schema(type="map", keys=items.by_name["key"], items=items.by_name["value"])
        return Schema(type="array", items=items)
    if kind == "map":
        return Schema(type="map", keys=Schema(type="string"), items=_from_avro(content["values"], named, namespace))
    return _scalar(content, kind)


def _named(content: Any, kind: str, named: dict[str, Schema | None], namespace: str) -> Schema:
    namespace = content.get("namespace", namespace)
    name = content["name"] if "." in content["name"] or not namespace else f"{namespace}.{content['name']}"
    if kind != "record":
        found = _scalar(content, kind)
    else:
        named[name] = None  # detects a recursive record
        fields = tuple(Field(one["name"], _field(one, named, name.rpartition(".")[0])) for one in content["fields"])
        own = None if name == DEFAULT_NAME else content.get("connect.name", name)
        found = Schema(type="struct", fields=fields, name=own, version=content.get("connect.version"), doc=content.get("doc"))
    named[name] = found
    return found


def _field(content: Any, named: dict[str, Schema | None], namespace: str) -> Schema:
    schema = _from_avro(content["type"], named, namespace)
    default = content.get("default")
    if default is None or schema.type in ("struct", "map", "array") or schema.name is not None:
        return schema
    return replace_schema(schema, default=default.encode("iso-8859-1") if schema.type == "bytes" else default)


def _scalar(content: Mapping[str, Any], kind: str) -> Schema:
    logical = content.get("logicalType")
    if logical == "decimal":
        precision = content.get("precision", 0)
        return decimal_schema(content.get("scale", 0), precision=precision if precision > PRECISION_MIN else None)
    if logical in _LOGICAL_NAMES:
        name, type_name = _LOGICAL_NAMES[logical]
        return Schema(type=cast(TypeName, type_name), name=name, version=1)
    own = content.get("connect.type")
    return Schema(type=cast(TypeName, own) if own in _TYPES else _FROM_AVRO[kind], name=content.get("connect.name"))


def value_changes(schema: Schema, *, is_reading: bool) -> Callable[[Any], Any] | None:
    """Return a conversion between fastavro and Connect values, or None if none is needed. Only maps with non-string keys differ."""
    if schema.type == "struct":
        changes = {one.name: change for one in schema.fields if (change := value_changes(one.schema, is_reading=is_reading))}
        if not changes:
            return None
        return lambda value: value and {name: changes[name](one) if name in changes else one for name, one in value.items()}
    item = None if schema.items is None else value_changes(schema.items, is_reading=is_reading)
    if schema.type == "array":
        return None if item is None else lambda value: value and [item(one) for one in value]
    if schema.type != "map":
        return None
    assert schema.keys is not None, "a map schema has a key schema"
    change_item = item or (lambda value: value)
    if schema.keys.type == "string" and not schema.keys.is_optional:
        return None if item is None else lambda value: value and {key: change_item(one) for key, one in value.items()}
    if is_reading:
        return lambda value: None if value is None else {one["key"]: change_item(one["value"]) for one in value}
    return lambda value: None if value is None else [{"key": key, "value": change_item(one)} for key, one in value.items()]
