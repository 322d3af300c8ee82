"""JSON Schema with a schema registry, compatible with `io.confluent.connect.json.JsonSchemaConverter` (`JsonSchemaData.java`).

Connect types are stored in the `connect.type` and `title` properties, which other readers ignore. If Connect cannot express a schema
(unions of several types, references), its values are schemaless.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Final, Self, cast, final, get_args

from odradek.connect.converters.json_payload import PayloadRules, reader_of, writer_of
from odradek.connect.converters.json_text import parsed_json
from odradek.connect.converters.registry_converter import Change, ReadSchema, RegistryConverter, Serde
from odradek.connect.data.logical_types import LOGICAL_NAMES
from odradek.connect.data.schema import Field, Schema, TypeName, replace_schema
from odradek.connect.plugin.settings import setting, settings_from
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.json_schema_serde import JsonSchemaSerde

_RULES: Final = PayloadRules()
_KEEP_NULLS: Final = "ignore.default.for.nullables"
_TO_JSON: Final[Mapping[str, str]] = {
    "boolean": "boolean", "int8": "integer", "int16": "integer", "int32": "integer", "int64": "integer", "float32": "number",
    "float64": "number", "string": "string", "bytes": "string", "array": "array", "map": "object", "struct": "object",
}  # fmt: skip
_FROM_JSON: Final[Mapping[str, TypeName]] = {"boolean": "boolean", "integer": "int64", "number": "float64", "string": "string"}
# Types that the JSON Schema type alone does not identify.
_SPELT_OUT: Final = frozenset({"int8", "int16", "int32", "int64", "float32", "float64", "bytes", "map"})
_TYPES: Final = frozenset(get_args(TypeName))


@dataclass(frozen=True, kw_only=True)
class _NullSettings:
    ignore_default_for_nullables: bool = setting("Keep null in an optional field that has a default value.", default=False)


def json_schema_of(schema: Schema, index: int | None = None) -> dict[str, Any]:
    """Translate a Connect schema to a JSON Schema. `index` is the position of a field in its struct."""
    content: dict[str, Any] = {"type": _TO_JSON[schema.type]}
    if schema.type == "struct":
        content["properties"] = {one.name: json_schema_of(one.schema, place) for place, one in enumerate(schema.fields)}
    elif schema.type == "array":
        assert schema.items is not None, "an array schema has an item schema"
        content["items"] = json_schema_of(schema.items)
    elif schema.type == "map":
        assert schema.keys is not None, "a map schema has a key schema"
        assert schema.items is not None, "a map schema has a value schema"
        if schema.keys.type == "string":
            content["additionalProperties"] = json_schema_of(schema.items)
        else:
            content |= {"type": "array", "items": {"type": "array", "items": [json_schema_of(one) for one in (schema.keys, schema.items)]}}
    own = {
        "title": schema.name,
        "description": schema.doc,
        "connect.type": schema.type if schema.type in _SPELT_OUT else None,
        "connect.version": schema.version,
        "connect.parameters": dict(schema.parameters) or None,
        "default": None if schema.default is None else (writer_of(schema, _RULES) or (lambda value: value))(schema.default),
    }
    content |= {name: value for name, value in own.items() if value is not None}
    place = {} if index is None else {"connect.index": index}
    return {"oneOf": [{"type": "null"}, content], **place} if schema.is_optional else {**content, **place}


def schema_of_json(content: Any) -> Schema | None:
    """Translate a JSON Schema to a Connect schema, or return None if Connect cannot express it. Fields are optional unless required."""
    if not isinstance(content, dict) or content.keys() & {"$ref", "allOf", "not", "if"}:
        return None
    if choices := content.get("oneOf") or content.get("anyOf"):
        present = [one for one in choices if not (isinstance(one, dict) and one.get("type") == "null")]
        found = schema_of_json(present[0]) if len(present) == 1 else None
        return found if found is None or len(present) == len(choices) else found.as_optional()
    kinds = content.get("type")
    if isinstance(kinds, list):
        present = [one for one in kinds if one != "null"]
        found = schema_of_json({**content, "type": present[0]}) if len(present) == 1 else None
        return found if found is None or len(present) == len(kinds) else found.as_optional()
    own = content.get("connect.type")
    found = _container(content, str(kinds), own)
    if found is None:
        if kinds not in _FROM_JSON:
            return None
        found = Schema(type=cast(TypeName, own) if own in _TYPES else _FROM_JSON[str(kinds)])
    name = content.get("title")
    if found.type != "struct" and name not in LOGICAL_NAMES and not str(name).startswith("io.debezium."):
        name = None  # a title is only a label, unless it names a logical type
    found = replace_schema(
        found,
        name=name,
        version=content.get("connect.version"),
        doc=content.get("description"),
        parameters=content.get("connect.parameters") or {},
    )
    default = content.get("default")
    return found if default is None else replace_schema(found, default=reader_of(found, _RULES)(default))


def _container(content: dict[str, Any], kind: str, own: object) -> Schema | None:
    if kind == "array" and own == "map":
        # Confluent's converter writes such a map as an array of objects instead of pairs. Its values stay schemaless.
        parts = [schema_of_json(one) for one in content["items"].get("items", (None, None))]
        return None if None in parts else Schema(type="map", keys=parts[0], items=parts[1])
    if kind == "array":
        items = schema_of_json(content.get("items"))
        return None if items is None else Schema(type="array", items=items)
    if kind != "object":
        return None
    if own == "map" or "properties" not in content:
        items = schema_of_json(content.get("additionalProperties"))
        return None if items is None else Schema(type="map", keys=Schema(type="string"), items=items)
    required = content.get("required", ())
    fields = []
    for name, one in sorted(
        content["properties"].items(), key=lambda field: field[1].get("connect.index", 0) if isinstance(field[1], dict) else 0
    ):
        found = schema_of_json(one)
        if found is None:
            return None
        # Confluent's converter writes `connect.index` for each field and never lists fields as required.
        is_wanted = name in required or "connect.index" in one
        fields.append(Field(name, found if is_wanted else found.as_optional()))
    return Schema(type="struct", fields=tuple(fields))


def _decoded(data: bytes) -> Any:
    """Keeps all digits of a number, which may be a decimal that was written with decimal.format=NUMERIC."""
    return parsed_json(data, keeps_digits=True)


@final
class JsonSchemaConverter(RegistryConverter):
    """Values are schemaless if Connect cannot express their schema."""

    ignored_settings: ClassVar = {name: why for name, why in RegistryConverter.ignored_settings.items() if name != _KEEP_NULLS}
    schema_type = SchemaType.JSON
    _rules = _RULES

    @classmethod
    def from_config(cls, config: Mapping[str, str], *, is_key: bool) -> Self:
        """Raises SettingError."""
        converter = super().from_config({name: text for name, text in config.items() if name != _KEEP_NULLS}, is_key=is_key)
        converter._rules = PayloadRules(not settings_from(_NullSettings, config).ignore_default_for_nullables)
        return converter

    def _serde(self, schema: Schema | None) -> Serde:
        return JsonSchemaSerde(self._registry, None if schema is None else json_schema_of(schema), self._settings, decode=_decoded)

    def _read_schema(self, registered: registered_schema.Schema) -> ReadSchema:
        schema = schema_of_json(json.loads(registered.text))
        return ReadSchema(schema, (lambda value: value) if schema is None else reader_of(schema, self._rules))

    def _change_for_writing(self, schema: Schema) -> Change:
        return writer_of(schema, self._rules) or (lambda value: value)
