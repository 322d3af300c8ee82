"""Serializes JSON with the latest registered schema of a subject. The functions block, so they run in threads."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.base import long_numbers
from odradek.console.errors import Failure
from odradek.serde import AvroSerde, JsonSchemaSerde, ProtobufSerde, RegistryClient
from odradek.serde.avro_json import AvroFromJson
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.formats.protobuf_json import message_of
from odradek.serde.protobuf_files import FileOfMessages
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import registry_path

Encoder = Callable[[bytes], bytes | None]


def schema_encoder(registry: RegistryClient, topic: str, message: str = "", *, is_text: bool = False) -> Encoder:
    """The encoder for a topic's values. `message` selects a Protobuf type. With `is_text`, Avro fields are parsed from strings."""
    write = _writer(registry, topic, message, is_text)

    def encode(text: bytes) -> bytes | None:
        try:
            data = long_numbers.loads(text)
        except (ValueError, RecursionError) as error:
            raise Failure("The value is not valid JSON", str(error)) from None
        return write(data)

    return encode


def _writer(registry: RegistryClient, topic: str, message: str, is_text: bool) -> Callable[[Any], bytes | None]:
    subject = f"{topic}-value"
    # `RegistryClient.latest` is cached, and would miss a version that was just registered.
    latest = registry.ask("GET", registry_path("subjects", subject, "versions", "latest"))
    if isinstance(latest, Refusal):
        raise Failure(f"The subject {subject} cannot be read", latest.message)
    schema = registry.schema(latest["id"], subject=subject).schema
    settings = {"use.schema.id": latest["id"]}
    if schema.schema_type == "AVRO":
        referenced = {name: one.text for name, one in registry.referenced(schema).items()}
        reading = AvroFromJson(parse_avro(schema.text, referenced, is_strict=True).schema, is_text=is_text)
        avro = AvroSerde(registry, settings=settings)
        return lambda data: avro.serialize(topic, reading.value(data))
    if schema.schema_type == "JSON":
        json_schema = JsonSchemaSerde(registry, settings=settings, encode=long_numbers.dumps)
        return lambda data: json_schema.serialize(topic, data)
    file = FileOfMessages(schema, registry.referenced(schema))
    name = file.full_name_of(message) if message else file.names[0] if len(file.names) == 1 else None
    if name is None:
        raise Failure("Choose a Protobuf message type", f"{subject} has {', '.join(file.names) or 'none'}.")
    kind, protobuf = file.class_of(name), ProtobufSerde(registry, settings=settings)
    return lambda data: protobuf.serialize(topic, message_of(kind, data))
