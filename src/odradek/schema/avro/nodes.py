"""The syntax tree of an Avro schema. `parsing` builds it, and the rest of this package works on it.

A record, enum or fixed appears in the tree only as a `Reference`, and its definition is in a table by full name. So recursive types need no
special handling, and the position of a definition does not matter. Unknown attributes are kept in order.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from odradek.schema.avro.json_text import JsonValue


class PrimitiveName(StrEnum):
    NULL = "null"
    BOOLEAN = "boolean"
    INT = "int"
    LONG = "long"
    FLOAT = "float"
    DOUBLE = "double"
    BYTES = "bytes"
    STRING = "string"


PRIMITIVE_NAMES = frozenset(PrimitiveName)
# A type may have one of these as its simple name, and is then referred to by its full name only.
TYPE_NAMES = PRIMITIVE_NAMES | {"array", "map", "union", "record", "enum", "fixed"}

Attributes = Mapping[str, JsonValue]


@dataclass(frozen=True, slots=True)
class FullName:
    """`namespace` is empty for a type without one."""

    namespace: str
    simple: str

    def __str__(self) -> str:
        return f"{self.namespace}.{self.simple}" if self.namespace else self.simple

    @classmethod
    def of(cls, text: str, enclosing_namespace: str) -> FullName:
        """Resolves `text` in a namespace. A name with a dot is already a full name."""
        namespace, dot, simple = text.rpartition(".")
        return cls(namespace if dot else enclosing_namespace, simple)

    def seen_from(self, namespace: str) -> str:
        """The shortest spelling of this name in `namespace`."""
        return self.simple if self.namespace == namespace and self.simple not in TYPE_NAMES else str(self)


@dataclass(frozen=True, slots=True, eq=False)
class Primitive:
    name: PrimitiveName
    attributes: Attributes


@dataclass(frozen=True, slots=True, eq=False)
class ArrayType:
    items: Node
    attributes: Attributes


@dataclass(frozen=True, slots=True, eq=False)
class MapType:
    values: Node
    attributes: Attributes


@dataclass(frozen=True, slots=True, eq=False)
class UnionType:
    branches: tuple[Node, ...]


@dataclass(frozen=True, slots=True, eq=False)
class Reference:
    """A use or definition of a named type."""

    name: FullName


Node = Primitive | ArrayType | MapType | UnionType | Reference


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Field:
    """`default` is also None for a null default. `has_default` distinguishes the two cases."""

    name: str
    type: Node
    doc: str | None
    has_default: bool
    default: JsonValue
    order: str
    aliases: tuple[str, ...]
    attributes: Attributes


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class RecordType:
    name: FullName
    doc: str | None
    aliases: tuple[FullName, ...]
    attributes: Attributes
    fields: tuple[Field, ...]
    # "record", or "error" in Avro protocols.
    keyword: str


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class EnumType:
    name: FullName
    doc: str | None
    aliases: tuple[FullName, ...]
    attributes: Attributes
    symbols: tuple[str, ...]
    default: str | None


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class FixedType:
    name: FullName
    doc: str | None
    aliases: tuple[FullName, ...]
    attributes: Attributes
    size: int


NamedType = RecordType | EnumType | FixedType
NamedTypes = Mapping[FullName, NamedType]
# A node after its reference has been resolved.
ResolvedType = Primitive | ArrayType | MapType | UnionType | NamedType


def resolved(node: Node, types: NamedTypes) -> ResolvedType:
    return types[node.name] if isinstance(node, Reference) else node
