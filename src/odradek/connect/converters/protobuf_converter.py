"""Protobuf with a schema registry, as `io.confluent.connect.protobuf.ProtobufConverter` reads and writes it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Self, final

from odradek.connect.converters.protobuf_schemas import fill_message, proto_text_of, schema_of_message, struct_of_message
from odradek.connect.converters.registered_types import RegisteredTypes
from odradek.connect.converters.registry_converter import converter_error
from odradek.connect.converters.registry_settings import RegistrySettings, registry_settings
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.schema import Schema
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError
from odradek.serde.protobuf_files import FileOfMessages
from odradek.serde.protobuf_serde import ProtobufSerde
from odradek.serde.schema_choice import SchemaChoice

SCHEMAS_MAX: Final = 1_000


@final
class ProtobufConverter:
    """Infers a schema for schemaless values."""

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        self._registry, self._settings = settings
        self._is_key = is_key
        self._serde = ProtobufSerde(self._registry, settings=self._settings)
        self._known: BoundedCache[Any, Schema | None] = BoundedCache(SCHEMAS_MAX)
        self._classes: BoundedCache[Schema, Any] = BoundedCache(SCHEMAS_MAX)
        self._given: BoundedCache[tuple[registered_schema.Schema, Schema], Any] = BoundedCache(SCHEMAS_MAX)
        self._choice = SchemaChoice(self._registry, self._settings, subject=None, rules=None)
        self._types = RegisteredTypes(
            self._choice, lambda registered, own: schema_of_message(self._registered_class(registered, own).DESCRIPTOR), is_key=is_key
        )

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
            raise converter_error(error) from error
        descriptor = message.DESCRIPTOR
        return struct_of_message(message), self._known.get(descriptor, lambda: schema_of_message(descriptor))

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None

        def serialize(content: Any, known: Schema) -> bytes | None:
            return self._serde.serialize(topic, self._message(topic, content, known), is_key=self._is_key, headers=headers)

        try:
            return self._types.write(topic, value, schema or inferred_schema(value), serialize)
        except SerdeError as error:
            raise converter_error(error) from error

    def _message(self, topic: str, value: Any, schema: Schema) -> Any:
        own = self._classes.get(schema, lambda: _class_of(schema))
        if not self._choice.is_given_by_registry:
            return fill_message(own(), schema, value)
        # The record will carry the id of the registry's schema, so it must have that schema's field numbers and types.
        registered = self._choice.for_writing(self._choice.subject(topic, self._is_key, own.DESCRIPTOR.full_name), None).schema
        return fill_message(self._given.get((registered, schema), lambda: self._registered_class(registered, schema))(), schema, value)

    def _registered_class(self, registered: registered_schema.Schema, schema: Schema) -> Any:
        """The message with the name of `schema`, or else the first message of the file."""
        file = FileOfMessages(registered, self._registry.referenced(registered))
        return file.class_of(file.full_name_of(proto_text_of(schema)[1]) or file.message_at((0,)))


def _class_of(schema: Schema) -> type:
    text, name = proto_text_of(schema)
    return FileOfMessages(registered_schema.Schema(text, SchemaType.PROTOBUF), {}).class_of(name)
