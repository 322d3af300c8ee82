"""Prepares Avro schemas for fastavro.

The registry's own parser reads the text and inlines its references, so the serializer accepts what the registry accepts. Defaults are then
converted from their JSON form, because fastavro uses them as they are.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from fastavro.read import LOGICAL_READERS
from fastavro.schema import SchemaParseException, UnknownType, parse_schema

from odradek.schema.avro.avro_schema import parse
from odradek.schema.avro.canonical_text import canonical_text
from odradek.schema.avro.defaults import Fitting
from odradek.schema.avro.json_text import read_json
from odradek.schema.avro.nodes import (
    ArrayType,
    EnumType,
    FixedType,
    MapType,
    NamedType,
    NamedTypes,
    Node,
    Primitive,
    RecordType,
    UnionType,
    resolved,
)
from odradek.schema.parsed_schema import InvalidSchema
from odradek.serde.avro_fit import fit_check
from odradek.serde.errors import SerdeError

_JAVA_PROPERTIES: Final = frozenset({"avro.java.string", "java-class", "java-key-class", "java-element-class"})
_NAMED_TYPES: Final = "__named_schemas"
_IS_PARSED: Final = "__fastavro_parsed"


class ParsedAvro(NamedTuple):
    """What fastavro needs of a schema, and the check of values that shall be written."""

    schema: Any
    for_writing: Any
    check: Callable[[Any], None]
    name: str | None
    # A schema that is nothing but bytes has no length before them, unlike bytes in a record.
    is_bytes: bool


def parse_avro(text: str, referenced: Mapping[str, str], *, is_strict: bool) -> ParsedAvro:
    """Understand a schema; `referenced` has the texts of the types that it does not define itself.

    Raises:
        SerdeError: it is none.
    """
    try:
        schema = parse(text, referenced, is_new=False)
        fitting = Fitting(schema.types)
        types = {name: _with_usable_defaults(defined, fitting) for name, defined in schema.types.items()}
        inlined = canonical_text(schema.root, types, ())
        parsed, for_writing = (_for_fastavro(inlined, _Defaults(types, is_logical=one)) for one in (True, False))
        name = parsed.get("name") if isinstance(parsed, dict) else None
        is_bytes = parsed == "bytes" or (isinstance(parsed, dict) and parsed["type"] == "bytes" and "logicalType" not in parsed)
        return ParsedAvro(parsed, for_writing, fit_check(parsed, is_strict=is_strict), name, is_bytes)
    except (InvalidSchema, SchemaParseException, UnknownType, LookupError, TypeError, ValueError) as error:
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


def _for_fastavro(text: str, defaults: _Defaults) -> Any:
    schema = json.loads(text)
    for one in _types_in(schema):
        # The specification has readers ignore an invalid logical type, but fastavro rejects the schema.
        if one.get("logicalType") == "decimal" and not _is_valid_decimal(one):
            del one["logicalType"]
    named: dict[str, Any] = {}
    parsed = parse_schema(schema, named)
    for one in (*_types_in(parsed), *named.values()):
        for field in one.get("fields", ()):
            if "default" in field:
                field["default"] = defaults.of_field(one["name"], field["name"])
    # fastavro marks only records as parsed. It would parse an array or a map again on each use, and reject the converted defaults.
    for top in parsed if isinstance(parsed, list) else [parsed]:
        if isinstance(top, dict) and top["type"] in ("array", "map"):
            top |= {_IS_PARSED: True, _NAMED_TYPES: named}
    return parsed


def _types_in(schema: Any) -> Iterator[dict[str, Any]]:
    """Every type in a schema that is written as an object."""
    if isinstance(schema, list):
        for branch in schema:
            yield from _types_in(branch)
    elif isinstance(schema, dict):
        yield schema
        yield from _types_in([schema.get("items"), schema.get("values"), *(field["type"] for field in schema.get("fields", ()))])


def _is_valid_decimal(schema: Mapping[str, Any]) -> bool:
    precision, scale = schema.get("precision"), schema.get("scale", 0)
    if not isinstance(precision, int) or not isinstance(scale, int) or not 0 <= scale <= precision or not precision:
        return False
    return str(schema["type"]) != "fixed" or precision <= (8 * int(schema["size"]) - 1) * math.log10(2)


class _Defaults:
    """The Python values of field defaults. With `is_logical` they are dates, decimals and so on, like the values that were written."""

    def __init__(self, types: NamedTypes, *, is_logical: bool) -> None:
        self._types = types
        self._is_logical = is_logical
        self._fitting = Fitting(types)
        records = (one for one in types.values() if isinstance(one, RecordType))
        self._fields = {(str(record.name), field.name): field for record in records for field in record.fields}

    def of_field(self, record: str, name: str) -> Any:
        field = self._fields[record, name]
        try:
            return self._value(field.default, field.type)
        except RecursionError:
            raise ValueError(f"the default of {record}.{name} contains itself") from None

    def _value(self, value: Any, node: Node) -> Any:
        match found := resolved(node, self._types):
            case UnionType():
                return self._value(value, next(branch for branch in found.branches if self._fitting.fits(value, branch)))
            case ArrayType():
                return [self._value(one, found.items) for one in value]
            case MapType():
                return {name: self._value(one, found.values) for name, one in value.items()}
            case RecordType():
                known = (one for one in found.fields if one.name in value or one.has_default)
                return {one.name: self._value(value.get(one.name, one.default), one.type) for one in known}
            case EnumType():
                return value
        return self._scalar(value, found)

    def _scalar(self, value: Any, found: Primitive | FixedType) -> Any:
        kind = found.name.value if isinstance(found, Primitive) else "fixed"
        if kind in ("bytes", "fixed"):
            value = value.encode("iso-8859-1")
        convert = LOGICAL_READERS.get(f"{kind}-{found.attributes.get('logicalType')}") if self._is_logical else None
        if convert is not None:
            # A default such as "" for a UUID has no logical value, and stays as it is.
            with suppress(ValueError, TypeError, LookupError, ArithmeticError):
                return convert(value, dict(found.attributes), None)
        return value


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
