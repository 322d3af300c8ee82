"""The base class of the Avro and JSON Schema converters. It translates each registry schema once and converts values accordingly."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, ClassVar, Final, Self

from odradek.connect.converters.registered_types import RegisteredTypes
from odradek.connect.converters.registry_settings import WITHOUT_EFFECT, RegistrySettings, registry_definitions, registry_settings
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.schema import Schema
from odradek.connect.data.value_types import read_rule
from odradek.connect.plugin.errors import RetriableError
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryUnreachable, SerdeError
from odradek.serde.formats.codec import Decoding, Serde, open_codec
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.serde.schema_choice import SchemaChoice
from odradek.values.conversion import Convert, Rule, conversion, nullable

SCHEMAS_MAX: Final = 1_000

Decoder = Callable[[bytes], tuple[Any, Schema | None]]


def connect_decoder(codec: Decoding, schema: Schema | None, rule: Rule = read_rule) -> Decoder:
    decode, change = codec.decoder(), nullable(conversion(codec.type, rule))
    return lambda payload: (change(decode(payload)), schema)


def converter_error(error: SerdeError) -> Exception:
    """An unavailable registry is no fault of the record, so `errors.retry.timeout` applies to it."""
    return RetriableError(str(error)) if isinstance(error, RegistryUnreachable) else DataError(str(error))


class RegistryConverter(ABC):
    """Infers a schema for schemaless values."""

    ignored_settings: ClassVar = dict.fromkeys(WITHOUT_EFFECT, "this converter has one fixed mapping of schemas and values")
    registry_prefix: ClassVar = ""
    definitions = staticmethod(registry_definitions)
    schema_type: ClassVar[SchemaType]

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        self._registry, self._settings = settings
        self._is_key = is_key
        self._reader = RecordReader(self._registry, self._decoder, is_key=is_key, settings=self._settings, only=self.schema_type)
        self._writers: BoundedCache[tuple[str, Schema], tuple[Serde, Convert]] = BoundedCache(SCHEMAS_MAX)
        self._last: tuple[Schema, str, Serde, Convert] | None = None
        self._choice = SchemaChoice(self._registry, self._settings, subject=None, rules=None)
        self._types = RegisteredTypes(self._choice, self._connect_schema, is_key=is_key)

    @property
    def registry(self) -> RegistryClient:
        return self._registry

    def follow_migrations(self) -> None:
        """Register new schemas that only the registry's default compatibility level rejects."""
        self._types.follows_migrations = True

    def follow_catalog(self) -> None:
        """Write the types that the source's catalog publishes, instead of those that the subject has."""
        self._types.has_catalog = True

    def may_have_kept_types(self, topic: str, schema: Schema) -> bool:
        """Whether the topic can have records of this schema with the subject's earlier types. Raises RetriableError and DataError."""
        try:
            return self._types.may_have_kept_types(topic, schema)
        except SerdeError as error:
            raise converter_error(error) from error

    @classmethod
    def from_config(cls, config: Mapping[str, str], *, is_key: bool) -> Self:
        """Raises SettingError."""
        return cls(registry_settings(config), is_key=is_key)

    @abstractmethod
    def _serde(self, topic: str, schema: Schema) -> Serde:
        """Return a serde that writes values of `schema` to the topic."""

    @abstractmethod
    def _schema_of(self, codec: Decoding) -> Schema | None:
        """Translate a registry schema, or return None if Connect cannot express it."""

    @abstractmethod
    def _decoder(self, codec: Decoding) -> Decoder:
        """Return the function that reads the payloads of a registry schema."""

    @abstractmethod
    def _change_for_writing(self, schema: Schema) -> Convert:
        """Return the function that converts Connect values to the serde's input."""

    def _connect_schema(self, registered: registered_schema.Schema, _: Schema) -> Schema | None:
        if registered.schema_type is not self.schema_type:
            return None
        return self._schema_of(open_codec(registered, self._registry.referenced(registered)))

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
        if value is None and schema is None:
            return None
        try:
            return self._types.write(topic, value, schema or inferred_schema(value), partial(self._serialize, topic, headers))
        except SerdeError as error:
            raise converter_error(error) from error

    def _serialize(self, topic: str, headers: list[Header], value: Any, schema: Schema) -> bytes | None:
        if self._last is None or self._last[0] is not schema or self._last[1] != topic:
            self._last = schema, topic, *self._writers.get((topic, schema), partial(self._writer, topic, schema))
        _, _, serde, change = self._last
        return serde.serialize(topic, change(value), is_key=self._is_key, headers=headers)

    def _writer(self, topic: str, schema: Schema) -> tuple[Serde, Convert]:
        return self._serde(topic, schema), self._change_for_writing(schema)
