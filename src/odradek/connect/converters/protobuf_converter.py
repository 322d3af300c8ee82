"""Protobuf with a schema registry, as `io.confluent.connect.protobuf.ProtobufConverter` reads and writes it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Self, final

from odradek.connect.converters.protobuf_schemas import fill_message, proto_text_of, schema_of_message, struct_of_message
from odradek.connect.converters.registry_settings import RegistrySettings, registry_settings
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.schema import Schema
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError
from odradek.serde.protobuf_files import FileOfMessages
from odradek.serde.protobuf_serde import ProtobufSerde

SCHEMAS_MAX: Final = 1_000


@final
class ProtobufConverter:
    """Infers a schema for schemaless values."""

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        self._registry, self._settings = settings
        self._is_key = is_key
        self._serde = ProtobufSerde(self._registry, settings=self._settings)
        self._known: BoundedCache[Any, Schema | None] = BoundedCache(SCHEMAS_MAX)
        self._classes: BoundedCache[Schema, type] = BoundedCache(SCHEMAS_MAX)

    @classmethod
    def from_config(cls, config: Mapping[str, str], *, is_key: bool) -> Self:
        """Raises SettingError."""
        return cls(registry_settings(config), is_key=is_key)

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        try:
            message = self._serde.deserialize(topic, data, is_key=self._is_key, headers=headers)
        except SerdeError as error:
            raise DataError(str(error)) from error
        descriptor = message.DESCRIPTOR
        return struct_of_message(message), self._known.get(descriptor, lambda: schema_of_message(descriptor))

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None
        known = schema or inferred_schema(value)
        try:
            message = fill_message(self._classes.get(known, lambda: _class_of(known))(), known, value)
            return self._serde.serialize(topic, message, is_key=self._is_key, headers=headers)
        except SerdeError as error:
            raise DataError(str(error)) from error


def _class_of(schema: Schema) -> type:
    text, name = proto_text_of(schema)
    return FileOfMessages(registered_schema.Schema(text, SchemaType.PROTOBUF), {}).class_of(name)
