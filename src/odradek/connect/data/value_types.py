"""The Connect schema of each value type and the reverse, and the conversion of exact values to Connect's.

Connect has no unions, no recursion and no decimals without a scale. A record with any of these is schemaless.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, cast

from odradek.connect.data import logical_types as logical
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import BOOLEAN, BYTES, INT64, STRING, Field, Schema, TypeName
from odradek.values import model
from odradek.values.conversion import Convert, branch_value
from odradek.values.json_schema import CONNECT_TYPES
from odradek.values.model import Expansion, Type, TypeTooLarge
from odradek.values.scalars import to_python, uuid_text

log = logging.getLogger("odradek.connect")

_SCHEMAS: Final[Mapping[str, Schema]] = {
    "boolean": BOOLEAN,
    "string": STRING,
    "bytes": BYTES,
    "date": logical.DATE,
    "time": logical.TIME,
    "timestamp": logical.TIMESTAMP,
}
_TYPES: Final = {"boolean": model.BOOLEAN, "string": model.STRING, **CONNECT_TYPES}
_INFINITIES: Final = {*logical.INFINITE_DAY_COUNTS, *logical.INFINITE_TIMESTAMPS.values()}


class Inexpressible(Exception):
    """A type has no Connect schema."""


def connect_schema(root: Type, annotated: Callable[[Type, Schema], Schema]) -> Schema | None:
    """`annotated` adds a format's names and defaults to the schema of each part, or raises Inexpressible."""
    expansion = Expansion()

    def of(type_: Type, depth: int) -> Schema:
        # A recursive type exceeds the depth.
        expansion.count(depth)
        match type_.kind:
            case "struct":
                fields = tuple(Field(one.name, of(one.type, depth + 1)) for one in type_.fields)
                schema = Schema(type="struct", fields=fields, name=type_.name)
            case "list":
                schema = Schema(type="array", items=of(type_.item, depth + 1))
            case "map":
                schema = Schema(type="map", keys=of(type_.key, depth + 1), items=of(type_.item, depth + 1))
            case _:
                schema = scalar_schema(type_)
        schema = annotated(type_, schema)
        return schema.as_optional() if type_.is_nullable else schema

    try:
        return of(root, 0)
    except Inexpressible, TypeTooLarge:
        return None


def scalar_schema(type_: Type) -> Schema:
    """Raises Inexpressible."""
    if type_.is_unsigned or _stays_a_number(type_):
        return INT64
    if type_.kind in ("int", "float"):
        return Schema(type=cast(TypeName, f"{type_.kind}{type_.bits}"))
    if type_.kind == "decimal" and type_.scale is not None:
        return logical.decimal_schema(type_.scale, precision=type_.precision)
    if type_.kind == "uuid":
        return STRING if type_.size is None else BYTES
    if type_.kind not in _SCHEMAS:
        raise Inexpressible
    return _SCHEMAS[type_.kind]


def scalar_type(schema: Schema) -> Type:
    """The type of the non-null values of a schema without parts."""
    if schema.name == logical.DECIMAL_NAME:
        logical.scale_of(schema)  # rejects a decimal without a scale
    return model.connect_logical_type(schema.name, {"connect.parameters": schema.parameters}) or _TYPES[schema.type]


def _stays_a_number(type_: Type) -> bool:
    """Avro's nanosecond timestamps do. Protobuf's become Timestamp, as in Confluent's converter."""
    return type_.unit == "ns" and type_.name is None


def read_rule(type_: Type) -> Convert | None:
    """The `Rule` that converts exact values to Connect's."""
    if type_.kind == "union":
        return branch_value
    if type_.kind == "uuid" and type_.size is None:
        return uuid_text
    if (convert := to_python(type_)) is None or _stays_a_number(type_):
        return None
    must_warn = type_.unit == "ns"

    def read(count: int) -> Any:
        nonlocal must_warn
        if must_warn and count % 1_000:
            must_warn = False
            log.warning("times are truncated to microseconds", extra={"type": type_.name})
        try:
            return convert(count)
        except (ValueError, OverflowError) as error:
            if count in _INFINITIES:
                return count
            raise DataError(f"Connect cannot represent this {type_.name or type_.kind}: {error}") from None

    return read
