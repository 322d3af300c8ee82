"""Schemas in an envelope: `{"type": "struct", "fields": [{"field": "id", "type": "int64"}]}` (`JsonConverter.java`)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, get_args

from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Field, Schema, TypeName, replace_schema

# The two types whose names in an envelope differ from Connect's.
_TO_JSON: Final[Mapping[TypeName, str]] = {"float32": "float", "float64": "double"}
_TYPES: Final[Mapping[str, TypeName]] = {_TO_JSON.get(name, name): name for name in get_args(TypeName)}


def schema_in(content: Any) -> Schema | None:
    """Parse an envelope's schema. Null yields None, and defaults remain JSON data.

    Raises:
        DataError: the schema is invalid.
    """
    if content is None:
        return None
    if not isinstance(content, Mapping):
        raise DataError(f"a schema must be an object, not {content!r}")
    name = content.get("type")
    kind = _TYPES.get(name) if isinstance(name, str) else None
    if kind is None:
        raise DataError(f"unknown schema type {name!r}")
    fields = []
    for one in content.get("fields") or ():
        of_field = schema_in(one)
        if of_field is None or not isinstance(one.get("field"), str):
            raise DataError('a field of a struct needs its name under "field"')
        fields.append(Field(one["field"], of_field))
    return Schema(
        type=kind,
        is_optional=bool(content.get("optional", False)),
        name=content.get("name"),
        version=content.get("version"),
        doc=content.get("doc"),
        parameters={str(key): str(value) for key, value in (content.get("parameters") or {}).items()},
        default=content.get("default"),
        fields=tuple(fields),
        keys=schema_in(content.get("keys")) if kind == "map" else None,
        items=schema_in(content.get("items" if kind == "array" else "values")) if kind in ("array", "map") else None,
    )


def schema_as_json(schema: Schema, default: Any) -> dict[str, object]:
    """Serialize a schema for an envelope, with its keys in Kafka's order. `default(schema, value)` converts a default value to JSON."""
    content: dict[str, object] = {"type": _TO_JSON.get(schema.type, schema.type)}
    if schema.type == "map":
        assert schema.keys is not None, "a map schema has a key schema"
        content["keys"] = schema_as_json(schema.keys, default)
    if schema.items is not None:
        content["items" if schema.type == "array" else "values"] = schema_as_json(schema.items, default)
    if schema.type == "struct":
        content["fields"] = [{**schema_as_json(one.schema, default), "field": one.name} for one in schema.fields]
    content["optional"] = schema.is_optional
    given = {"name": schema.name, "version": schema.version, "doc": schema.doc, "parameters": dict(schema.parameters) or None}
    content |= {name: value for name, value in given.items() if value is not None}
    if schema.default is not None:
        content["default"] = default(schema, schema.default)
    return content


def with_defaults(schema: Schema, read: Any) -> Schema:
    """Return the schema with its defaults converted from JSON data by `read(schema, default)`."""
    changed = replace_schema(
        schema,
        fields=tuple(Field(one.name, with_defaults(one.schema, read)) for one in schema.fields),
        keys=schema.keys and with_defaults(schema.keys, read),
        items=schema.items and with_defaults(schema.items, read),
    )
    return changed if schema.default is None else replace_schema(changed, default=read(changed, schema.default))
