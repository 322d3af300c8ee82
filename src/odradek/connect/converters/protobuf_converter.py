"""Protobuf with a schema registry, as `io.confluent.connect.protobuf.ProtobufConverter` reads and writes it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, ClassVar, Final, Self, final

from odradek.config.value_text import SettingType
from odradek.connect.converters.null_collections import null_collection_check
from odradek.connect.converters.protobuf_schemas import proto_text_of, write_rule
from odradek.connect.converters.registered_types import RegisteredTypes
from odradek.connect.converters.registry_converter import RegistryConverter, connect_decoder, converter_error
from odradek.connect.converters.registry_settings import RegistrySettings, registry_definitions, registry_settings
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.schema import Schema
from odradek.connect.data.value_types import connect_schema
from odradek.connect.plugin.settings import Definition
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.schema.protobuf.message_indexes import FIRST_MESSAGE
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import Decoding, UnknownMessage
from odradek.serde.formats.protobuf import ProtobufCodec
from odradek.serde.protobuf_serde import ProtobufSerde
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.serde.schema_choice import SchemaChoice
from odradek.values.conversion import Convert, conversion, nullable

SCHEMAS_MAX: Final = 1_000
_LOSSY_WRITES: Final = Definition(
    name="lossy.writes.enabled",
    type=SettingType.BOOLEAN,
    doc="Write a null array or map as an empty one. Otherwise such a record fails.",
    default=False,
)


@final
class ProtobufConverter:
    """Infers a schema for schemaless values."""

    ignored_settings: ClassVar = RegistryConverter.ignored_settings
    registry_prefix: ClassVar = ""

    def __init__(self, settings: RegistrySettings, *, is_key: bool, is_lossy: bool) -> None:
        self._registry, self._settings = settings
        self._is_key = is_key
        self._is_lossy = is_lossy
        self._null_check = lru_cache(SCHEMAS_MAX)(null_collection_check)
        self._serde = ProtobufSerde(self._registry, settings=self._settings)
        self._reader = RecordReader(
            self._registry,
            lambda codec: connect_decoder(codec, _schema_of(codec)),
            is_key=is_key,
            settings=self._settings,
            only=SchemaType.PROTOBUF,
        )
        self._own: BoundedCache[Schema, tuple[str, Convert]] = BoundedCache(SCHEMAS_MAX)
        self._given: BoundedCache[tuple[registered_schema.Schema, Schema], Convert] = BoundedCache(SCHEMAS_MAX)
        self._choice = SchemaChoice(self._registry, self._settings, subject=None, rules=None)
        self._types = RegisteredTypes(self._choice, lambda registered, own: _schema_of(self._codec(registered, own)), is_key=is_key)

    @property
    def registry(self) -> RegistryClient:
        return self._registry

    def follow_migrations(self) -> None:
        """Register new schemas that only the registry's default compatibility level rejects."""
        self._types.follows_migrations = True

    @staticmethod
    def definitions() -> list[Definition]:
        """The settings, for the REST API."""
        return [*registry_definitions(), _LOSSY_WRITES]

    @classmethod
    def from_config(cls, config: Mapping[str, str], *, is_key: bool) -> Self:
        """Raises SettingError."""
        of_registry = {name: text for name, text in config.items() if name != _LOSSY_WRITES.name}
        return cls(registry_settings(of_registry), is_key=is_key, is_lossy=bool(_LOSSY_WRITES.value_in(config)))

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        try:
            return self._reader.read(topic, data, headers)
        except SerdeError as error:
            raise converter_error(error) from error

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None
        schema = schema or inferred_schema(value)
        if not self._is_lossy and (check_nulls := self._null_check(schema)) is not None:
            try:
                check_nulls(value)
            except (TypeError, AttributeError) as error:
                raise DataError(f"the value does not match its schema: {error}") from error

        def serialize(content: Any, known: Schema) -> bytes | None:
            return self._serde.serialize(topic, self._message(topic, content, known), is_key=self._is_key, headers=headers)

        try:
            return self._types.write(topic, value, schema, serialize)
        except SerdeError as error:
            raise converter_error(error) from error

    def _message(self, topic: str, value: Any, schema: Schema) -> Any:
        name, build = self._own.get(schema, lambda: _own_builder(schema))
        if self._choice.is_given_by_registry:
            # The record will carry the id of the registry's schema, so it must have that schema's field numbers and types.
            registered = self._choice.for_writing(self._choice.subject(topic, self._is_key, name), None).schema
            build = self._given.get((registered, schema), lambda: _builder(self._codec(registered, schema)))
        try:
            return build(value)
        except (TypeError, ValueError, AttributeError) as error:
            raise DataError(f"the value does not fit the Protobuf message: {error}") from error

    def _codec(self, registered: registered_schema.Schema, schema: Schema) -> ProtobufCodec:
        """The message with the name of `schema`, or else the first message of the file."""
        referenced = self._registry.referenced(registered)
        try:
            return ProtobufCodec(registered, referenced, proto_text_of(schema)[1])
        except UnknownMessage:
            return ProtobufCodec(registered, referenced, FIRST_MESSAGE)


def _schema_of(codec: Decoding) -> Schema | None:
    return connect_schema(codec.type, lambda _, schema: schema)


def _own_builder(schema: Schema) -> tuple[str, Convert]:
    text, name = proto_text_of(schema)
    return name, _builder(ProtobufCodec(registered_schema.Schema(text, SchemaType.PROTOBUF), {}, name))


def _builder(codec: ProtobufCodec) -> Convert:
    build, change = codec.builder(writes_precision=False), nullable(conversion(codec.type, write_rule, is_writing=True))
    return lambda value: build(change(value))
