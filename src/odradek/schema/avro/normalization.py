"""Normalizes Avro schemas for `normalize=true`, so that the order of attributes and aliases does not matter.

Fields, symbols and union branches keep their order, because readers depend on it. Docs are kept too.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Mapping
from dataclasses import replace

from odradek.schema.avro.defaults import Fitting
from odradek.schema.avro.json_text import JsonValue
from odradek.schema.avro.nodes import (
    ArrayType,
    Attributes,
    EnumType,
    Field,
    FixedType,
    FullName,
    MapType,
    NamedType,
    NamedTypes,
    Node,
    Primitive,
    RecordType,
    Reference,
    UnionType,
)

# The types that each logical type may annotate. An unknown or misplaced logical type is an ordinary attribute.
_LOGICAL_TYPES: Mapping[str, frozenset[str]] = {
    "decimal": frozenset({"bytes", "fixed"}),
    "big-decimal": frozenset({"bytes"}),
    "uuid": frozenset({"string", "fixed"}),
    "date": frozenset({"int"}),
    "time-millis": frozenset({"int"}),
    "time-micros": frozenset({"long"}),
    "timestamp-millis": frozenset({"long"}),
    "timestamp-micros": frozenset({"long"}),
    "timestamp-nanos": frozenset({"long"}),
    "local-timestamp-millis": frozenset({"long"}),
    "local-timestamp-micros": frozenset({"long"}),
    "local-timestamp-nanos": frozenset({"long"}),
    "duration": frozenset({"fixed"}),
}
_FIXED_SIZES = {"uuid": 16, "duration": 12}


def normalized_types(types: NamedTypes) -> NamedTypes:
    defaults = _Defaults(types)
    return {name: _named(defined, defaults) for name, defined in types.items()}


def normalized_node(node: Node) -> Node:
    match node:
        case Primitive():
            return replace(node, attributes=_attributes(node.attributes, node.name.value))
        case ArrayType():
            return ArrayType(normalized_node(node.items), _attributes(node.attributes, "array"))
        case MapType():
            return MapType(normalized_node(node.values), _attributes(node.attributes, "map"))
        case UnionType():
            return UnionType(tuple(normalized_node(branch) for branch in node.branches))
        case Reference():
            return node


def _named(defined: NamedType, defaults: _Defaults) -> NamedType:
    doc = defined.doc or None
    aliases = tuple(sorted(defined.aliases, key=_full_name_order))
    match defined:
        case RecordType():
            fields = tuple(_field(field, defaults) for field in defined.fields)
            return replace(defined, doc=doc, aliases=aliases, attributes=_attributes(defined.attributes, "record"), fields=fields)
        case EnumType():
            return replace(defined, doc=doc, aliases=aliases, attributes=_attributes(defined.attributes, "enum"))
        case FixedType():
            return replace(defined, doc=doc, aliases=aliases, attributes=_attributes(defined.attributes, "fixed", defined.size))


def _field(field: Field, defaults: _Defaults) -> Field:
    return replace(
        field,
        type=normalized_node(field.type),
        default=defaults.written(field.default, field.type),
        aliases=tuple(sorted(field.aliases, key=_text_order)),
        attributes=_sorted_object(field.attributes),
    )


def _attributes(attributes: Attributes, type_name: str, fixed_size: int = 0) -> Attributes:
    """Puts the logical type and its parameters first, and sorts the other attributes."""
    if not _is_logical(attributes, type_name, fixed_size):
        return _sorted_object(attributes)
    first = ["logicalType"]
    if attributes["logicalType"] == "decimal":
        first += ["precision", "scale"] if attributes.get("scale") else ["precision"]
    return {**{key: attributes[key] for key in first}, **_sorted_object({key: attributes[key] for key in attributes if key not in first})}


def _is_logical(attributes: Attributes, type_name: str, fixed_size: int) -> bool:
    name = attributes.get("logicalType")
    if not isinstance(name, str) or type_name not in _LOGICAL_TYPES.get(name, ()):
        return False
    if name != "decimal":
        return type_name != "fixed" or fixed_size == _FIXED_SIZES[name]
    precision, scale = attributes.get("precision"), attributes.get("scale", 0)
    if not isinstance(precision, int) or not isinstance(scale, int) or not 0 <= scale <= precision or precision == 0:
        return False
    # The number of decimal digits that always fit into the fixed size.
    return type_name == "bytes" or precision <= math.floor(math.log10(2) * (8 * fixed_size - 1))


class _Defaults:
    """Normalizes defaults by their type: 1 becomes 1.0 for a double."""

    __slots__ = ("_fitting", "_types")

    def __init__(self, types: NamedTypes) -> None:
        self._types = types
        self._fitting = Fitting(types)

    def written(self, value: JsonValue, node: Node) -> JsonValue:
        if isinstance(node, UnionType):
            branch = next((branch for branch in node.branches if self._fitting.fits(value, branch)), None)
            return _sorted(value) if branch is None else self.written(value, branch)
        if isinstance(node, Primitive) and isinstance(value, int | float) and not isinstance(value, bool):
            if node.name == "double":
                return _as_float(value)
            if node.name == "float":
                return _shortest_single(_as_float(value))
        if isinstance(node, ArrayType) and isinstance(value, list):
            return [self.written(item, node.items) for item in value]
        if isinstance(value, dict):
            nodes = self._nodes_by_key(value, node)
            ordered = sorted(value, key=_text_order)
            return {key: self.written(value[key], nodes[key]) if key in nodes else _sorted(value[key]) for key in ordered}
        return _sorted(value)

    def _nodes_by_key(self, value: Mapping[str, JsonValue], node: Node) -> Mapping[str, Node]:
        if isinstance(node, MapType):
            return dict.fromkeys(value, node.values)
        defined = self._types[node.name] if isinstance(node, Reference) else None
        return {field.name: field.type for field in defined.fields} if isinstance(defined, RecordType) else {}


def _as_float(value: int | float) -> float:
    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf


def _shortest_single(value: float) -> float:
    """The shortest decimal number with the same 32-bit float value."""
    try:
        single = struct.pack(">f", value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf
    candidates = (float(f"{value:.{digits}g}") for digits in range(1, 10))
    return next((candidate for candidate in candidates if _packs_to(candidate, single)), value)


def _packs_to(value: float, single: bytes) -> bool:
    try:
        return struct.pack(">f", value) == single
    except OverflowError:
        return False


def _sorted_object(value: Mapping[str, JsonValue]) -> dict[str, JsonValue]:
    return {key: _sorted(value[key]) for key in sorted(value, key=_text_order)}


def _sorted(value: JsonValue) -> JsonValue:
    if isinstance(value, list):
        return [_sorted(item) for item in value]
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value, key=_text_order)}
    return value


def _full_name_order(name: FullName) -> bytes:
    return _text_order(str(name))


def _text_order(text: str) -> bytes:
    """Java compares strings by UTF-16 code units."""
    return text.encode("utf-16-be", "surrogatepass")
