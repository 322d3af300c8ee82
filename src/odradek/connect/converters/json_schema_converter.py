"""JSON Schema with a schema registry, compatible with `io.confluent.connect.json.JsonSchemaConverter` (`JsonSchemaData.java`).

Connect types are stored in the `connect.type` and `title` properties, which other readers ignore. If Connect cannot express a schema
(unions of several types, references), its values are schemaless.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Final, Self, final

from odradek.connect.converters.json_payload import PayloadRules, reader_of, writer_of
from odradek.connect.converters.json_text import parsed_json
from odradek.connect.converters.registry_converter import Decoder, RegistryConverter
from odradek.connect.data.logical_types import LOGICAL_NAMES
from odradek.connect.data.schema import Field, Schema, replace_schema
from odradek.connect.data.value_types import Inexpressible, connect_schema, scalar_type
from odradek.connect.plugin.settings import setting, settings_from
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.formats.codec import Decoding, Serde
from odradek.serde.json_schema_serde import JsonSchemaSerde
from odradek.values import json_schema, model
from odradek.values.conversion import Convert, nullable
from odradek.values.model import Type, TypeTooLarge

_RULES: Final = PayloadRules()
_KEEP_NULLS: Final = "ignore.default.for.nullables"
_COMPOSITIONS: Final = frozenset({"$ref", "allOf", "oneOf", "anyOf", "not", "if"})


@dataclass(frozen=True, kw_only=True)
class _NullSettings:
    ignore_default_for_nullables: bool | None = setting("Keep null in an optional field that has a default value.", default=None)


def json_schema_of(schema: Schema) -> dict[str, Any]:
    return json_schema.schema_of(_type_of(schema))


def _type_of(schema: Schema) -> Type:
    if schema.type == "struct":
        present = Type("struct", fields=[model.Field(one.name, _type_of(one.schema)) for one in schema.fields])
    elif parts := tuple(_type_of(one) for one in (schema.keys, schema.items) if one is not None):
        present = Type("list" if schema.type == "array" else "map", parts=parts)
    else:
        # A decimal is written in base64.
        present = model.BYTES if schema.type == "bytes" else scalar_type(schema)
    properties = {
        "title": schema.name,
        "description": schema.doc,
        "connect.type": schema.type if schema.type in (*json_schema.CONNECT_TYPES, "map") else None,
        "connect.version": schema.version,
        "connect.parameters": dict(schema.parameters) or None,
        "default": nullable(writer_of(schema, _RULES))(schema.default),
    }
    return replace(present, is_nullable=schema.is_optional, properties=properties)


def _annotated(type_: Type, schema: Schema) -> Schema:
    """See `connect_schema`. Fields are optional unless they are required."""
    keywords, name = type_.properties, type_.properties.get("title")
    is_open = type_.kind == "struct" and "properties" not in keywords
    if keywords.keys() & _COMPOSITIONS or (keywords and "type" not in keywords) or is_open or type_.is_entries:
        raise Inexpressible
    if type_.kind != "struct" and name not in LOGICAL_NAMES and not str(name).startswith("io.debezium."):
        name = None  # a title is only a label, unless it names a logical type
    # Confluent's converter writes `connect.index` for each field and never lists fields as required.
    required = {one.name for one in type_.fields if one.is_required or "connect.index" in one.type.properties}
    found = replace_schema(
        schema,
        fields=tuple(one if one.name in required else Field(one.name, one.schema.as_optional()) for one in schema.fields),
        name=name,
        version=keywords.get("connect.version"),
        doc=keywords.get("description"),
        parameters=keywords.get("connect.parameters") or {},
    )
    return replace_schema(found, default=nullable(reader_of(found, _RULES))(keywords.get("default")))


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
        keeps = settings_from(_NullSettings, config).ignore_default_for_nullables
        converter._rules = PayloadRules(None if keeps is None else not keeps)
        return converter

    def _serde(self, topic: str, schema: Schema) -> Serde:
        return JsonSchemaSerde(self._registry, json_schema_of(schema), self._settings)

    def _schema_of(self, codec: Decoding) -> Schema | None:
        try:
            return connect_schema(codec.type, _annotated)
        except TypeTooLarge:
            return None

    def _decoder(self, codec: Decoding) -> Decoder:
        schema, serde = self._schema_of(codec), JsonSchemaSerde(self._registry, settings=self._settings)
        change = nullable(None) if schema is None else reader_of(schema, self._rules)

        def decode(payload: bytes) -> tuple[Any, Schema | None]:
            # A number may be a decimal that was written with decimal.format=NUMERIC.
            value = parsed_json(payload, keeps_digits=True)
            serde.validate(codec.schema, value)
            return change(value), schema

        return decode

    def _change_for_writing(self, schema: Schema) -> Convert:
        return writer_of(schema, self._rules) or (lambda value: value)
