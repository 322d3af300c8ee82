"""Serdes backed by a schema registry: adapters for the serializers of `odradek.serde`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

import odradek.serde
from odradek.base.dependency_errors import dependency_failure
from odradek.serde import SerdeError
from odradek.serde.frame import without_schema_header
from odradek.streams.errors import FatalError, TopologyError
from odradek.streams.serdes.serde import Serde, SerdeUse

if TYPE_CHECKING:
    from odradek.serde import RegistryClient

T = TypeVar("T")

_FORMAT_NAMES = {"AvroSerde": "Avro", "JsonSchemaSerde": "JSON Schema", "ProtobufSerde": "Protobuf"}


def avro(kind: type[T], registry: RegistryClient | str, settings: Mapping[str, Any] | None = None) -> Serde[T]:
    """Avro with the schema of a class. `registry` is a URL or a client; `settings` are those of `AvroSerde`."""
    return RegistrySerde(odradek.serde.AvroSerde(registry, kind, settings))


def json_schema(kind: type[T], registry: RegistryClient | str, settings: Mapping[str, Any] | None = None) -> Serde[T]:
    """JSON Schema with the schema of a class."""
    return RegistrySerde(odradek.serde.JsonSchemaSerde(registry, kind, settings))


def protobuf(kind: type[T], registry: RegistryClient | str, settings: Mapping[str, Any] | None = None) -> Serde[T]:
    """Protobuf with a generated message class."""
    message_class: Any = kind
    return RegistrySerde(odradek.serde.ProtobufSerde(registry, message_class, settings=settings))


class RegistrySerde(Serde[T]):
    """Adapts an object with the client's `serialize` and `deserialize` methods."""

    def __init__(self, serde: Any) -> None:
        self._serde = serde
        message_classes = list(getattr(serde, "_classes", {}).values())
        self.declared_type = message_classes[0] if len(message_classes) == 1 else getattr(serde, "_model", None)
        self.format_name = _FORMAT_NAMES.get(type(serde).__name__, "custom")

    def for_clients(self, *, is_key: bool) -> tuple[Any, Any]:
        return self._serde, self._serde

    def encoder(self, use: SerdeUse) -> Callable[[T], bytes]:
        if not hasattr(self._serde, "serialize"):
            name, argument = type(self._serde).__name__, "key" if use.is_key else "value"
            raise TopologyError(f"{name} only reads, so it cannot write {use.topic}; map the records, and pass their type as {argument}=")
        serialize, (topic, is_key, context) = self._serde.serialize, use

        def encode(value: T) -> bytes:
            headers = [] if context is None else list(context.headers)
            try:
                data: bytes = serialize(topic, value, is_key=is_key, headers=headers)
            except SerdeError as error:
                _raise_if_fatal(error, topic)
                raise
            if context is not None:
                context.headers = headers
            elif headers:
                raise FatalError(f"the serde for {topic} writes headers, which a state store cannot keep; put the schema ID in the payload")
            return data

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], T]:
        deserialize, (topic, is_key, context) = self._serde.deserialize, use

        def decode(data: bytes) -> T:
            try:
                value: T = deserialize(topic, data, is_key=is_key, headers=() if context is None else context.headers)
            except SerdeError as error:
                _raise_if_fatal(error, topic)
                raise
            if context is not None and context.headers:
                context.headers = without_schema_header(context.headers, is_key=is_key)
            return value

        return decode


def _raise_if_fatal(error: Exception, topic: str) -> None:
    """An unknown or incompatible schema is the record's fault. An outage or a denied request is not, and must not drop records."""
    if dependency_failure(error):
        raise FatalError(f"the schema registry serde for topic {topic} is unavailable: {error}") from error
