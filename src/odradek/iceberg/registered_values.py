"""Decodes Avro, JSON Schema and Protobuf values to JSON with a schema registry, so that their fields become columns.

A value starts with its schema ID. A value without an ID, or with an unknown one, is left unchanged. Types that JSON lacks become strings:
dates and times in ISO 8601, decimals and UUIDs in their usual notation, and bytes in base64.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from typing import Any, Final, final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc

from odradek.base.errors import OdradekError
from odradek.base.install_hint import install_command
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryUnreachable, SerdeError
from odradek.serde.frame import read_frame
from odradek.serde.registry_client import RegistryClient

VALUE: Final = "value"
ORIGINALS: Final = "value_bytes"

# Decodes a value, given its topic and its bytes.
Decode = Callable[[str, bytes], object]


@final
class RegisteredValues:
    """Fetches each schema from `registry` once."""

    __slots__ = ("_decode_by_type", "_registry")

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry
        self._decode_by_type: dict[str, Decode] = {}

    def as_json(self, topic: str, raw: pa.Table) -> pa.Table:
        """Return the raw table with each registry-encoded value replaced by JSON.

        Raises:
            RegistryUnreachable: the registry does not respond.
            OdradekError: a library is missing.
        """
        values = [None if value is None else self._as_json(topic, value) for value in raw.column(VALUE).to_pylist()]
        index = raw.schema.get_field_index(VALUE)
        return raw.set_column(index, raw.schema.field(index), pa.chunked_array([values], raw.schema.field(index).type))

    def _as_json(self, topic: str, value: bytes) -> bytes:
        try:
            schema = self._registry.schema(read_frame(value, (), is_key=False).schema_id).schema
            decode = self._decode_by_type.get(schema.schema_type)
            if decode is None:
                decode = self._decode_by_type[schema.schema_type] = _decoder(schema.schema_type, self._registry)
            return json.dumps(decode(topic, value), default=_text).encode()
        except RegistryUnreachable:
            raise
        except (SerdeError, TypeError, ValueError, RecursionError):
            return value


def with_originals(arranged: pa.Table, raw: pa.Table) -> pa.Table:
    """Restore the original bytes in place of JSON: for values that do not fit their column, or for all if the column is binary."""
    index = arranged.schema.get_field_index(ORIGINALS)
    if index < 0:
        index = arranged.schema.get_field_index(VALUE)
        return arranged.set_column(index, arranged.schema.field(index), raw.column(VALUE))
    originals = pc.if_else(pc.is_valid(arranged.column(index)), raw.column(VALUE), pa.scalar(None, pa.binary()))
    return arranged.set_column(index, arranged.schema.field(index), originals)


def _decoder(schema_type: str, registry: RegistryClient) -> Decode:
    try:
        match schema_type:
            case SchemaType.AVRO:
                from odradek.serde.avro_serde import AvroSerde

                return AvroSerde(registry).deserialize
            case SchemaType.JSON:
                from odradek.serde.json_schema_serde import JsonSchemaSerde

                return JsonSchemaSerde(registry).deserialize
            case _:
                from odradek.serde.protobuf_serde import ProtobufSerde

                return partial(_fields_of_message, ProtobufSerde(registry).deserialize)
    except ImportError as error:
        raise OdradekError(f"{error}; {install_command('serde')}") from error


def _fields_of_message(decode: Decode, topic: str, value: bytes) -> object:
    from google.protobuf.json_format import MessageToDict

    message: Any = decode(topic, value)
    fields = MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
    return _with_numbers(fields, message.DESCRIPTOR)


def _with_numbers(fields: dict[str, Any], descriptor: Any) -> dict[str, Any]:
    """Convert 64-bit integers back to numbers. Protobuf's JSON mapping writes them as strings, for JavaScript."""
    for name, value in fields.items():
        field = descriptor.fields_by_name[name]
        if field.cpp_type in (field.CPPTYPE_INT64, field.CPPTYPE_UINT64):
            fields[name] = [int(one) for one in value] if isinstance(value, list) else int(value)
        elif field.message_type is not None and not field.message_type.GetOptions().map_entry:
            for one in value if isinstance(value, list) else [value]:
                # Well-known types such as Timestamp have special JSON representations.
                if isinstance(one, dict) and not field.message_type.full_name.startswith("google.protobuf."):
                    _with_numbers(one, field.message_type)
    return fields


def _text(value: object) -> str:
    match value:
        case datetime() | date() | time():
            return value.isoformat()
        case Decimal() | UUID():
            return str(value)
        case bytes():
            return b64encode(value).decode()
    raise TypeError(f"{type(value).__name__} cannot be represented in JSON")
