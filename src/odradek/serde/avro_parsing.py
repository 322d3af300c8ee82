"""Prepares Avro schemas for fastavro.

The registry's own parser reads the text and inlines its references, so the serializer accepts what the registry accepts.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from fastavro.schema import SchemaParseException, UnknownType, parse_schema

from odradek.schema.avro.avro_schema import parse
from odradek.schema.avro.canonical_text import canonical_text
from odradek.schema.avro.defaults import Fitting
from odradek.schema.avro.json_text import read_json
from odradek.schema.avro.nodes import EnumType, NamedType, NamedTypes, Node, RecordType
from odradek.schema.parsed_schema import InvalidSchema
from odradek.serde.avro_defaults import Defaults
from odradek.serde.avro_encoder import FastEncoder, fast_encoder
from odradek.serde.avro_fit import fit_check
from odradek.serde.avro_writing import Prepare, preparation
from odradek.serde.errors import SerdeError
from odradek.serde.losses import report_loss
from odradek.values.avro import is_invalid_decimal

_JAVA_PROPERTIES: Final = frozenset({"avro.java.string", "java-class", "java-key-class", "java-element-class"})


class ParsedAvro(NamedTuple):
    """`schema` is fastavro's form and `text` has the references inlined. A value passes `check` and `prepare` before it is written."""

    schema: Any
    text: str
    root: Node
    types: NamedTypes
    prepare: Prepare | None
    check: Callable[[Any], None]
    name: str | None
    # A schema that is nothing but bytes has no length before them, unlike bytes in a record.
    is_bytes: bool
    # Replaces `check`, `prepare` and fastavro, unless it returns None.
    fast_encode: FastEncoder


def parse_avro(text: str, referenced: Mapping[str, str], *, is_strict: bool) -> ParsedAvro:
    """Understand a schema; `referenced` has the texts of the types that it does not define itself.

    Raises:
        SerdeError: it is none.
    """
    root, types = parse_definitions(text, referenced)
    try:
        inlined = canonical_text(root, types, ())
        parsed = _for_fastavro(inlined)
        prepare = preparation(parsed, Defaults(types, is_logical=False))
        name = parsed.get("name") if isinstance(parsed, dict) else None
        is_bytes = parsed == "bytes" or (isinstance(parsed, dict) and parsed["type"] == "bytes" and "logicalType" not in parsed)
        if isinstance(parsed, dict) and (parsed["type"], parsed.get("logicalType")) == ("bytes", "decimal"):
            report_loss("a schema that is only a decimal", "it has a length prefix here, but none in Java; put it into a record")
        check = fit_check(parsed, is_strict=is_strict)
        return ParsedAvro(parsed, inlined, root, types, prepare, check, name, is_bytes, fast_encoder(parsed))
    except (InvalidSchema, SchemaParseException, UnknownType, LookupError, TypeError, ValueError) as error:
        raise SerdeError(f"invalid Avro schema: {error}") from error


def parse_definitions(text: str, referenced: Mapping[str, str]) -> tuple[Node, NamedTypes]:
    """The `root` and the `types` of `parse_avro`, which take a small part of its time. Raises SerdeError."""
    try:
        schema = parse(text, referenced, is_new=False)
        fitting = Fitting(schema.types)
        return schema.root, {name: _with_usable_defaults(defined, fitting) for name, defined in schema.types.items()}
    except (InvalidSchema, LookupError, TypeError, ValueError) as error:
        raise SerdeError(f"invalid Avro schema: {error}") from error


def without_java_properties(text: str) -> str:
    """The schema without what Java writes into it for its own classes."""
    return json.dumps(_without_java(_loaded(text)), ensure_ascii=False)


def _with_usable_defaults(defined: NamedType, fitting: Fitting) -> NamedType:
    """Drop the defaults that are not values of their types. Registries hold such schemas, and their records are readable."""
    if isinstance(defined, EnumType) and defined.default not in defined.symbols:
        return replace(defined, default=None)
    if not isinstance(defined, RecordType):
        return defined
    fields = (replace(one, has_default=one.has_default and fitting.fits(one.default, one.type)) for one in defined.fields)
    return replace(defined, fields=tuple(fields))


def _for_fastavro(text: str) -> Any:
    schema = json.loads(text)
    for one in _types_in(schema):
        # The specification has readers ignore an invalid logical type, but fastavro rejects the schema.
        if is_invalid_decimal(one, one["size"] if one["type"] == "fixed" else None):
            del one["logicalType"]
    return parse_schema(schema)


def _types_in(schema: Any) -> Iterator[dict[str, Any]]:
    """Every type in a schema that is written as an object."""
    if isinstance(schema, list):
        for branch in schema:
            yield from _types_in(branch)
    elif isinstance(schema, dict):
        yield schema
        yield from _types_in([schema.get("items"), schema.get("values"), *(field["type"] for field in schema.get("fields", ()))])


def _loaded(text: str) -> Any:
    try:
        return read_json(text)
    except InvalidSchema as error:
        raise SerdeError(f"invalid Avro schema: {error}") from error


def _without_java(schema: Any) -> Any:
    """The schema without what Java writes into it for its own classes."""
    if isinstance(schema, dict):
        kept = {
            name: value if name == "default" else _without_java(value) for name, value in schema.items() if name not in _JAVA_PROPERTIES
        }
        return kept["type"] if set(kept) == {"type"} and isinstance(kept["type"], str) else kept
    return [_without_java(one) for one in schema] if isinstance(schema, list) else schema
