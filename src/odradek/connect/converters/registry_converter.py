"""The base class of the Avro and JSON Schema converters. It translates each registry schema once and converts values accordingly."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, ClassVar, Final, NamedTuple, Protocol, Self
from uuid import UUID

from odradek.connect.converters.registry_settings import WITHOUT_EFFECT, RegistrySettings, registry_definitions, registry_settings
from odradek.connect.data.errors import DataError
from odradek.connect.data.inference import inferred_schema
from odradek.connect.data.schema import Schema
from odradek.records.record import Header
from odradek.serde import registered_schema
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import SerdeError
from odradek.serde.frame import read_frame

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


class RegistryConverter(ABC):
    """Infers a schema for schemaless values."""

    ignored_settings: ClassVar = dict.fromkeys(WITHOUT_EFFECT, "this converter has one fixed mapping of schemas and values")
    definitions = staticmethod(registry_definitions)

    def __init__(self, settings: RegistrySettings, *, is_key: bool) -> None:
        self._registry, self._settings = settings
        self._is_key = is_key
        self._reader = self._serde(None)
        self._known: BoundedCache[int | UUID, ReadSchema] = BoundedCache(SCHEMAS_MAX)
        self._writers: BoundedCache[Schema, tuple[Serde, Change]] = BoundedCache(SCHEMAS_MAX)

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

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        try:
            value = self._reader.deserialize(topic, data, is_key=self._is_key, headers=headers)
            schema_id = read_frame(data, headers, is_key=self._is_key).schema_id
            known = self._known.get(schema_id, lambda: self._read_schema(self._registry.schema(schema_id).schema))
        except SerdeError as error:
            raise DataError(str(error)) from error
        return known.change(value), known.schema

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None and schema is None:
            return None
        known = schema or inferred_schema(value)
        try:
            serde, change = self._writers.get(known, lambda: (self._serde(known), self._change_for_writing(known)))
            return serde.serialize(topic, change(value), is_key=self._is_key, headers=headers)
        except SerdeError as error:
            raise DataError(str(error)) from error
