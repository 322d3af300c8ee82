"""The base class of the Avro and JSON Schema converters. It translates each registry schema once and converts values accordingly."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, ClassVar, Final, NamedTuple, Protocol, Self
from uuid import UUID

from odradek.connect.converters.registered_types import RegisteredTypes
from odradek.connect.converters.registry_settings import WITHOUT_EFFECT, RegistrySettings, registry_definitions, registry_settings
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.schema import Schema
from odradek.connect.plugin.errors import RetriableError
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryUnreachable, SerdeError
from odradek.serde.frame import read_frame
from odradek.serde.schema_choice import SchemaChoice

SCHEMAS_MAX: Final = 1_000

Change = Callable[[Any], Any]


class ReadSchema(NamedTuple):
    """A registry schema as a Connect schema (None if inexpressible), and the function that converts deserialized values."""

    schema: Schema | None
    change: Change


class Serde(Protocol):
    """The interface of the serdes in `odradek.serde`."""

    def serialize(self, topic: str, data: Any, *, is_key: bool = False, headers: list[Header] | None = None) -> bytes | None: ...

    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool = False, headers: Iterable[Header] = ()) -> Any: ...


def converter_error(error: SerdeError) -> Exception:
    """An unavailable registry is no fault of the record, so `errors.retry.timeout` applies to it."""
    return RetriableError(str(error)) if isinstance(error, RegistryUnreachable) else DataError(str(error))


class RegistryConverter(ABC):
    """Infers a schema for schemaless values."""

    ignored_settings: ClassVar = dict.fromkeys(WITHOUT_EFFECT, "this converter has one fixed mapping of schemas and values")
    definitions = staticmethod(registry_definitions)
    schema_type: ClassVar[SchemaType]

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        self._registry, self._settings = settings
        self._is_key = is_key
        self._reader = self._serde(None)
        self._known: BoundedCache[int | UUID, ReadSchema] = BoundedCache(SCHEMAS_MAX)
        self._writers: BoundedCache[Schema, tuple[Serde, Change]] = BoundedCache(SCHEMAS_MAX)
        choice = SchemaChoice(self._registry, self._settings, subject=None, rules=None)
        self._types = RegisteredTypes(choice, self._connect_schema, is_key=is_key)

    @classmethod
    def from_config(cls, config: Mapping[str, str], *, is_key: bool) -> Self:
        """Raises SettingError."""
        return cls(registry_settings(config), is_key=is_key)

    @abstractmethod
    def _serde(self, schema: Schema | None) -> Serde:
        """Create a serde that writes values of `schema`. With None, create one that reads any schema."""

    @abstractmethod
    def _read_schema(self, registered: registered_schema.Schema) -> ReadSchema:
        """Translate a registry schema for reading."""

    @abstractmethod
    def _change_for_writing(self, schema: Schema) -> Change:
        """Return the function that converts Connect values to the serde's input."""

    def _connect_schema(self, registered: registered_schema.Schema, _: Schema) -> Schema | None:
        return self._read_schema(registered).schema if registered.schema_type is self.schema_type else None

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        try:
            value = self._reader.deserialize(topic, data, is_key=self._is_key, headers=headers)
            schema_id = read_frame(data, headers, is_key=self._is_key).schema_id
            known = self._known.get(schema_id, lambda: self._read_schema(self._registry.schema(schema_id).schema))
        except SerdeError as error:
            raise converter_error(error) from error
        return known.change(value), known.schema

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None and schema is None:
            return None

        def serialize(content: Any, known: Schema) -> bytes | None:
            serde, change = self._writers.get(known, lambda: (self._serde(known), self._change_for_writing(known)))
            return serde.serialize(topic, change(content), is_key=self._is_key, headers=headers)

        try:
            return self._types.write(topic, value, schema or inferred_schema(value), serialize)
        except SerdeError as error:
            raise converter_error(error) from error
