"""Validates the defaults of Avro fields.

A reader uses the default when the writer lacks the field, so an invalid default breaks consumers long after registration. A union's default
may match any branch: the specification requires the first, but current libraries accept all.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.schema.avro.descriptions import description
from odradek.schema.avro.json_text import JsonValue, write_json
from odradek.schema.avro.nodes import (
    ArrayType,
    EnumType,
    FixedType,
    MapType,
    NamedType,
    NamedTypes,
    Node,
    Primitive,
    PrimitiveName,
    RecordType,
    UnionType,
    resolved,
)
from odradek.schema.parsed_schema import InvalidSchema

DEFAULT_SHOWN_CHARACTERS_MAX = 100


def check_defaults(defined: Iterable[NamedType], types: NamedTypes) -> None:
    """Validates the default of every field of these types.

    Raises:
        InvalidSchema: a default does not match its type.
    """
    fitting = Fitting(types, accepts_any_string=True)
    for record in defined:
        if not isinstance(record, RecordType):
            continue
        for field in record.fields:
            if field.has_default and not fitting.fits(field.default, field.type):
                shown = write_json(field.default)[:DEFAULT_SHOWN_CHARACTERS_MAX]
                raise InvalidSchema(
                    f'The field "{field.name}" of the record "{record.name}" has the default {shown}, which is not a value of its type, '
                    f"{description(resolved(field.type, types))}."
                )


class Fitting:
    """Checks values against types. Results are cached, because nested unions reach the same value on many paths.

    With `accepts_any_string`, any string is a valid enum, fixed or bytes value. Java's Avro validates defaults that way.
    """

    __slots__ = ("_accepts_any_string", "_known", "_types")

    def __init__(self, types: NamedTypes, *, accepts_any_string: bool = False) -> None:
        self._types = types
        self._accepts_any_string = accepts_any_string
        self._known: dict[tuple[int, int], bool] = {}

    def fits(self, value: JsonValue, node: Node) -> bool:
        match node:
            case Primitive(name=PrimitiveName.BYTES) if self._accepts_any_string:
                return isinstance(value, str)
            case Primitive():
                return _fits_primitive(value, node.name)
            case UnionType():
                return any(self.fits(value, branch) for branch in node.branches)
            case ArrayType():
                return isinstance(value, list) and all(self.fits(item, node.items) for item in value)
            case MapType():
                return isinstance(value, dict) and all(self.fits(item, node.values) for item in value.values())
        defined = self._types[node.name]
        if not isinstance(defined, RecordType):
            return isinstance(value, str) if self._accepts_any_string else _fits_enum_or_fixed(value, defined)
        if not isinstance(value, dict):
            return False
        question = id(value), id(defined)
        if question not in self._known:
            # An omitted field uses its own default, which is validated where the field is defined.
            self._known[question] = all(
                self.fits(value[field.name], field.type) if field.name in value else field.has_default for field in defined.fields
            )
        return self._known[question]


def _fits_enum_or_fixed(value: JsonValue, defined: EnumType | FixedType) -> bool:
    if isinstance(defined, EnumType):
        return isinstance(value, str) and value in defined.symbols
    return isinstance(value, str) and len(value) == defined.size and _is_bytes(value)


def _fits_primitive(value: JsonValue, name: PrimitiveName) -> bool:
    match name:
        case PrimitiveName.NULL:
            return value is None
        case PrimitiveName.BOOLEAN:
            return isinstance(value, bool)
        case PrimitiveName.INT:
            return _is_integer(value, 32)
        case PrimitiveName.LONG:
            return _is_integer(value, 64)
        case PrimitiveName.FLOAT | PrimitiveName.DOUBLE:
            return isinstance(value, int | float) and not isinstance(value, bool)
        case PrimitiveName.BYTES:
            return isinstance(value, str) and _is_bytes(value)
        case PrimitiveName.STRING:
            return isinstance(value, str)


def _is_integer(value: JsonValue, bits: int) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and -(2 ** (bits - 1)) <= value < 2 ** (bits - 1)


def _is_bytes(text: str) -> bool:
    """Each character represents the byte with its code point."""
    return not text or max(text) <= "\xff"
