"""The Avro codec. fastavro gets the schema without logical types, so it returns exact numbers and bytes."""

from __future__ import annotations

import io
from collections.abc import Mapping
from functools import cached_property
from typing import Any, final

import fastavro

from odradek.config.client.load import Given
from odradek.schema.avro import nodes
from odradek.serde.avro_decoder import avro_decoder
from odradek.serde.avro_encoder import fast_encoder
from odradek.serde.avro_json import AvroFromJson
from odradek.serde.avro_layout import layout_of
from odradek.serde.avro_parsing import ParsedAvro, parse_avro, parse_definitions
from odradek.serde.avro_serde import AvroSerde, encoded
from odradek.serde.formats.codec import Codec, MessageChoice, Serde
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.values import avro
from odradek.values.conversion import Convert, conversion, nullable
from odradek.values.defaults import default_value
from odradek.values.model import Field, Type
from odradek.values.scalars import decimal_from_bytes, decimal_to_bytes
from odradek.values.text import Style


@final
class AvroCodec(Codec):
    def __init__(self, schema: Schema, referenced: Mapping[str, Schema], message: MessageChoice) -> None:
        self.schema, self._referenced = schema, {name: one.text for name, one in referenced.items()}
        self._root, self._types = parse_definitions(schema.text, self._referenced)
        self._layout = layout_of(self._root, self._types)
        record = nodes.resolved(self._root, self._types)
        self._is_bytes = not isinstance(record, nodes.RecordType) and self._parsed.is_bytes
        self.name = str(record.name) if isinstance(record, nodes.RecordType) else self._parsed.name

    @cached_property
    def _parsed(self) -> ParsedAvro:
        """It prepares the writing of values, which takes most of the time, and which a reader of records does not need."""
        return parse_avro(self.schema.text, self._referenced, is_strict=False)

    @cached_property
    def type(self) -> Type:
        return avro.type_of(self._root, self._types)

    def decoder(self) -> Convert:
        decode_layout = avro_decoder(self._layout)
        read = conversion(self.type, _read_rule)

        def decode(payload: bytes) -> Any:
            value = decode_layout(payload)["value"]
            return value if read is None or value is None else read(value)

        return nullable(read) if self._is_bytes else decode

    def encoder(self) -> Convert:
        layout, write = self._layout, nullable(conversion(self.type, _write_rule, is_writing=True))
        fast_encode = fast_encoder(layout)

        def encode(value: Any) -> bytes:
            record = {"value": write(value)}
            if (payload := fast_encode(record)) is not None:
                return payload
            output = io.BytesIO()
            fastavro.schemaless_writer(output, layout, record)
            return output.getvalue()

        return write if self._is_bytes else encode

    def renderer(self, style: Style) -> Convert:
        return self.resolved_renderer(self, style)

    def serde(self, registry: RegistryClient, settings: Given | None) -> Serde:
        return AvroSerde(registry, settings=settings)

    def parser(self, *, is_text: bool) -> Convert:
        return AvroFromJson(self._parsed.schema, is_text=is_text).value

    def payload_of(self, value: Any) -> bytes:
        return bytes(value) if self._is_bytes else encoded(self._parsed, value)


def _read_rule(type_: Type) -> Convert | None:
    scale = type_.scale or 0
    return (lambda data: decimal_from_bytes(data, scale)) if type_.kind == "decimal" else None


def _write_rule(type_: Type) -> Convert | None:
    if type_.kind == "decimal":
        scale, size = type_.scale or 0, type_.size
        return lambda value: decimal_to_bytes(value, scale, size)
    # fastavro writes null for any other absent field.
    fields = [one for one in type_.fields if one.default is not None or not one.type.is_nullable]

    def with_defaults(record: dict[str, Any]) -> dict[str, Any]:
        absent = [one for one in fields if record.get(one.name) is None and not (one.type.is_nullable and one.name in record)]
        return record | {one.name: _field_default(one) for one in absent} if absent else record

    return with_defaults if type_.kind == "struct" and fields else None


def _field_default(field: Field) -> Any:
    if field.default is None:
        raise ValueError(
            f"Missing default value for required Avro field: [{field.name}]. This field appears in Avro schema in Schema Registry"
        )
    return default_value(field.type, field.default)
