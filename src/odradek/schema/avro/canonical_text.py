"""The canonical text in which a schema is stored. It defines schema identity, so every character is part of the storage format.

Key order and omitted keys follow `Schema.toString` in Java's Avro, which JVM registries store and hash. A named type is defined at its
first use and referred to by name afterwards.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.schema.avro.json_text import NESTING_LEVELS_MAX, JsonValue, is_deeper, write_json
from odradek.schema.avro.nodes import (
    ArrayType,
    EnumType,
    Field,
    FixedType,
    FullName,
    MapType,
    NamedTypes,
    Node,
    Primitive,
    RecordType,
    Reference,
    UnionType,
)
from odradek.schema.parsed_schema import InvalidSchema

JsonObject = dict[str, JsonValue]


def canonical_text(root: Node, types: NamedTypes, known: Iterable[FullName]) -> str:
    """Returns the canonical text. The `known` types are referred to by name only.

    Raises:
        InvalidSchema: defining each type at its first use nests the types too deeply.
    """
    written = _Writer(types, set(known)).node(root, "", NESTING_LEVELS_MAX)
    if is_deeper(written, NESTING_LEVELS_MAX):
        raise _too_deep()
    return write_json(written)


def _too_deep() -> InvalidSchema:
    return InvalidSchema(
        f"When inlined, the types of this schema are nested more than {NESTING_LEVELS_MAX} levels deep. Define widely used types first."
    )


class _Writer:
    __slots__ = ("_types", "_written")

    def __init__(self, types: NamedTypes, written: set[FullName]) -> None:
        self._types = types
        self._written = written

    def node(self, node: Node, namespace: str, levels_left: int) -> JsonValue:
        if levels_left < 0:
            raise _too_deep()
        match node:
            case Primitive():
                return {"type": node.name.value, **node.attributes} if node.attributes else node.name.value
            case UnionType():
                return [self.node(branch, namespace, levels_left - 1) for branch in node.branches]
            case ArrayType():
                return {"type": "array", "items": self.node(node.items, namespace, levels_left - 1), **node.attributes}
            case MapType():
                return {"type": "map", "values": self.node(node.values, namespace, levels_left - 1), **node.attributes}
            case Reference():
                if node.name in self._written:
                    return node.name.seen_from(namespace)
                self._written.add(node.name)
                return self._definition(node.name, namespace, levels_left)

    def _definition(self, name: FullName, enclosing_namespace: str, levels_left: int) -> JsonValue:
        defined = self._types[name]
        content: JsonObject = {"type": "record", "name": name.simple}
        if name.namespace != enclosing_namespace:
            content["namespace"] = name.namespace
        if defined.doc is not None:
            content["doc"] = defined.doc
        match defined:
            case RecordType():
                content["type"] = defined.keyword
                content["fields"] = [_field(field, self.node(field.type, name.namespace, levels_left - 3)) for field in defined.fields]
            case EnumType():
                content["type"] = "enum"
                content["symbols"] = list(defined.symbols)
                if defined.default is not None:
                    content["default"] = defined.default
            case FixedType():
                content["type"] = "fixed"
                content["size"] = defined.size
        content.update(defined.attributes)
        if defined.aliases:
            content["aliases"] = [alias.seen_from(name.namespace) for alias in defined.aliases]
        return content


def _field(field: Field, written_type: JsonValue) -> JsonObject:
    content: JsonObject = {"name": field.name, "type": written_type}
    if field.doc is not None:
        content["doc"] = field.doc
    if field.has_default:
        content["default"] = field.default
    if field.order != "ascending":
        content["order"] = field.order
    if field.aliases:
        content["aliases"] = list(field.aliases)
    return {**content, **field.attributes}
