"""Avro with a schema registry, as `io.confluent.connect.avro.AvroConverter` reads and writes it."""

from __future__ import annotations

import json
from typing import Any, final
from uuid import UUID

from odradek.connect.converters.avro_schemas import avro_of, schema_of_avro, value_changes
from odradek.connect.converters.registry_converter import Change, ReadSchema, RegistryConverter, Serde
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Schema
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.avro_serde import AvroSerde


@final
class AvroConverter(RegistryConverter):
    """If a schema has references, its values are read without a Connect schema."""

    schema_type = SchemaType.AVRO

    def _serde(self, schema: Schema | None) -> Serde:
        return AvroSerde(self._registry, None if schema is None else avro_of(schema), self._settings)

    def _read_schema(self, registered: registered_schema.Schema) -> ReadSchema:
        schema = None if registered.references else schema_of_avro(json.loads(registered.text))
        change = None if schema is None else value_changes(schema, is_reading=True)
        return ReadSchema(schema, _without_uuids if change is None else lambda value: _without_uuids(change(value)))

    def _change_for_writing(self, schema: Schema) -> Change:
        change = value_changes(schema, is_reading=False)

        def changed(value: Any) -> Any:
            if value is None and not schema.is_optional:
                raise DataError(f"a value is missing where the schema requires {schema.name or schema.type}")
            return value if change is None else change(value)

        return changed


def _without_uuids(value: Any) -> Any:
    """Convert UUIDs to strings, because Connect has no UUID type."""
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, dict) and any(isinstance(one, UUID | dict | list) for one in value.values()):
        return {name: _without_uuids(one) for name, one in value.items()}
    if isinstance(value, list) and any(isinstance(one, UUID | dict | list) for one in value):
        return [_without_uuids(one) for one in value]
    return value
