"""Describes Avro types in error messages."""

from __future__ import annotations

from odradek.schema.avro.nodes import (
    ArrayType,
    EnumType,
    FixedType,
    MapType,
    Node,
    Primitive,
    RecordType,
    Reference,
    ResolvedType,
    UnionType,
)

# A longer list of branches does not help the reader.
BRANCHES_DESCRIBED_MAX = 8


def description(type_: Node | ResolvedType) -> str:
    match type_:
        case Primitive():
            return type_.name.value
        case ArrayType():
            return "an array"
        case MapType():
            return "a map"
        case UnionType():
            branches = [description(branch) for branch in type_.branches[:BRANCHES_DESCRIBED_MAX]]
            hidden_count = len(type_.branches) - len(branches)
            return f"a union of {', '.join(branches) or 'nothing'}{f' and {hidden_count} more' if hidden_count else ''}"
        case Reference():
            return str(type_.name)
        case RecordType() | EnumType() | FixedType():
            return f"the {type_name(type_)} {type_.name}"


def type_name(type_: ResolvedType) -> str:
    """The type's keyword in the Avro specification."""
    match type_:
        case Primitive():
            return type_.name.value
        case ArrayType():
            return "array"
        case MapType():
            return "map"
        case UnionType():
            return "union"
        case EnumType():
            return "enum"
        case FixedType():
            return "fixed"
        case RecordType():
            return "record"
