"""Translates Connect schemas to Protobuf messages (`ProtobufData.java`).

Connect types that Protobuf lacks are widened to the next larger type.
"""

from __future__ import annotations

import re
from typing import Any, Final

from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import Schema
from odradek.connect.data.value_types import scalar_type
from odradek.values import protobuf
from odradek.values.conversion import Convert
from odradek.values.model import CONNECT_NAMES, Field, Type
from odradek.values.scalars import from_python

DEFAULT_NAME: Final = "ConnectDefault1"


def proto_text_of(schema: Schema) -> tuple[str, str]:
    """Return a .proto file with one message for a struct, and the message's full name.

    Raises:
        DataError: the schema is not a struct, or Protobuf cannot express it (nested arrays, for example).
    """
    if schema.type != "struct":
        raise DataError(f"Protobuf needs a struct, but this is {schema.type}; wrap it with HoistField")
    *package, name = (schema.name or DEFAULT_NAME).split(".")
    parts = [part if part.isidentifier() and part.isascii() else _identifier(part) for part in package if part]
    full_name = ".".join([*parts, _identifier(name)])
    return protobuf.schema_of(_type_of(schema, full_name), is_qualified=True), full_name


def _identifier(name: str) -> str:
    cleaned = re.sub(r"\W", "_", name, flags=re.ASCII)
    return cleaned if cleaned[:1].isalpha() else f"x{cleaned}"


def _type_of(schema: Schema, name: str) -> Type:
    if schema.type == "struct":
        return Type("struct", fields=[_field(one.name, one.schema) for one in schema.fields], name=name)
    if schema.items is None:
        return scalar_type(schema)
    if schema.items.items is not None:
        raise DataError("Protobuf has no lists of lists or maps; put the inner one into a struct")
    return Type("list" if schema.keys is None else "map", parts=tuple(_type_of(one, name) for one in (schema.keys, schema.items) if one))


def _field(name: str, schema: Schema) -> Field:
    if not (name.isidentifier() and name.isascii()):
        raise DataError(f"{name!r} is not a valid Protobuf field name; rename it with ReplaceField")
    type_ = _type_of(schema, f"{_identifier(name)}_type".capitalize())
    return Field(name, type_.nullable(schema.is_optional and type_.kind not in ("struct", "list", "map", *CONNECT_NAMES)))


def write_rule(type_: Type) -> Convert | None:
    """The `Rule` that converts Connect's values to exact ones."""
    return _without_nulls if type_.kind == "map" else from_python(type_)


def _without_nulls(entries: dict[Any, Any]) -> dict[Any, Any]:
    if None in entries.values():
        raise ValueError("a Protobuf map cannot hold null")
    return entries
