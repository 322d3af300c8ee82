"""The Avro codec.

fastavro gets the schema without logical types, so it returns exact numbers and bytes. Each branch of a union with several non-null
branches is wrapped in a record, which adds no bytes and identifies the branch.
"""

from __future__ import annotations

import io
import itertools
from collections.abc import Mapping
from functools import cached_property
from typing import Any, final

import fastavro

from odradek.config.client.load import Given
from odradek.schema.avro import nodes
from odradek.serde.avro_json import AvroFromJson
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.avro_serde import AvroSerde, encoded
from odradek.serde.formats.codec import Codec, MessageChoice, Serde
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.values import avro
from odradek.values.conversion import Convert, conversion, nullable
from odradek.values.model import Field, Type
from odradek.values.scalars import decimal_from_bytes, decimal_to_bytes
from odradek.values.text import Style, renderer


@final
class AvroCodec(Codec):
    def __init__(self, schema: Schema, referenced: Mapping[str, Schema], message: MessageChoice) -> None:
        self._parsed = parse_avro(schema.text, {name: one.text for name, one in referenced.items()}, is_strict=False)
        self._layout = fastavro.parse_schema(_layout(self._parsed.root, self._parsed.types))
        self.schema, self.name = schema, self._parsed.name

    @cached_property
    def type(self) -> Type:
        return avro.type_of(self._parsed.root, self._parsed.types)

    def decoder(self) -> Convert:
        layout, read = self._layout, conversion(self.type, _read_rule)

        def decode(payload: bytes) -> Any:
            record: Any = fastavro.schemaless_reader(io.BytesIO(payload), layout, None)
            value = record["value"]
            return value if read is None or value is None else read(value)

        return nullable(read) if self._parsed.is_bytes else decode

    def encoder(self) -> Convert:
        layout, write = self._layout, nullable(conversion(self.type, _write_rule, is_writing=True))

        def encode(value: Any) -> bytes:
            output = io.BytesIO()
            fastavro.schemaless_writer(output, layout, {"value": write(value)})
            return output.getvalue()

        return write if self._parsed.is_bytes else encode

    def renderer(self, style: Style) -> Convert:
        decode, render = self.decoder(), renderer(self.type, style)
        return lambda payload: render(decode(payload))

    def serde(self, registry: RegistryClient, settings: Given | None) -> Serde:
        return AvroSerde(registry, settings=settings)

    def parser(self, *, is_text: bool) -> Convert:
        return AvroFromJson(self._parsed.schema, is_text=is_text).value

    def payload_of(self, value: Any) -> bytes:
        return bytes(value) if self._parsed.is_bytes else encoded(self._parsed, value)


def _layout(root: nodes.Node, definitions: nodes.NamedTypes) -> Any:
    new_names = (f"Type{number}" for number in itertools.count())
    names: dict[nodes.FullName, str] = {}

    def wrapped(field: str, node: nodes.Node) -> Any:
        return {"type": "record", "name": next(new_names), "fields": [{"name": field, "type": of(node)}]}

    def of(node: nodes.Node) -> Any:
        match found := nodes.resolved(node, definitions):
            case nodes.Primitive():
                return found.name.value
            case nodes.ArrayType():
                return {"type": "array", "items": of(found.items)}
            case nodes.MapType():
                return {"type": "map", "values": of(found.values)}
            case nodes.UnionType():
                fields = avro.branch_names(found)
                is_wrapped = len(fields) - fields.count(None) > 1
                return [wrapped(field, one) if is_wrapped and field else of(one) for field, one in zip(fields, found.branches, strict=True)]
        if found.name in names:
            return names[found.name]
        name = names[found.name] = next(new_names)
        if isinstance(found, nodes.EnumType):
            return {"type": "enum", "name": name, "symbols": list(found.symbols)}
        if isinstance(found, nodes.FixedType):
            return {"type": "fixed", "name": name, "size": found.size}
        return {"type": "record", "name": name, "fields": [{"name": one.name, "type": of(one.type)} for one in found.fields]}

    # fastavro parses anything but a record again on each use.
    return wrapped("value", root)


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
    return nullable(conversion(field.type, _default_rule, is_writing=True))(field.default)


def _default_rule(type_: Type) -> Convert | None:
    """In the JSON form of a default, bytes are Latin-1 text, and a union's value belongs to its first non-null branch."""
    if type_.kind == "union":
        return lambda value: {type_.fields[0].name: value}
    if type_.kind in ("bytes", "decimal") or type_.size is not None:
        return lambda text: nullable(_read_rule(type_))(text.encode("latin-1"))
    return None
