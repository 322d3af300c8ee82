"""The form in which a schema is compared: a single kind, or a combination of several.

Most schemas have one kind, such as an object with properties. A schema with several constraints (`type` and `enum`) is treated as `allOf`,
and one with several types as `anyOf`. A `$ref` is replaced by its target.
"""

from __future__ import annotations

from enum import Enum
from typing import final

from odradek.schema.json_schema.json_text import write_json
from odradek.schema.json_schema.keywords import Draft
from odradek.schema.json_schema.subschema import Subschema

SHOWN_CHARACTERS_MAX = 60
BRANCHES_SHOWN_MAX = 4


class Kind(Enum):
    STRING = "a string"
    NUMBER = "a number"
    BOOLEAN = "a boolean"
    NULL = "null"
    OBJECT = "an object"
    ARRAY = "an array"
    ENUM = "enum"
    CONST = "const"
    NOT = "not"
    COMBINED = "combined"
    ANYTHING = "anything"
    NOTHING = "nothing"
    UNKNOWN = "unknown"


_KIND_OF_TYPE = {
    "string": Kind.STRING,
    "number": Kind.NUMBER,
    "integer": Kind.NUMBER,
    "boolean": Kind.BOOLEAN,
    "null": Kind.NULL,
    "object": Kind.OBJECT,
    "array": Kind.ARRAY,
}

# Without `type`, the kind is inferred from the keywords.
_KEYWORDS_OF_KIND = {
    kind: frozenset(keywords.split())
    for kind, keywords in (
        (Kind.STRING, "minLength maxLength pattern format"),
        (Kind.NUMBER, "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf"),
        (
            Kind.OBJECT,
            "properties patternProperties additionalProperties unevaluatedProperties propertyNames minProperties maxProperties"
            " required dependencies dependentRequired dependentSchemas",
        ),
        (Kind.ARRAY, "items prefixItems additionalItems unevaluatedItems minItems maxItems uniqueItems contains minContains maxContains"),
    )
}


@final
class Node:
    """Nodes are compared by identity, so a pair of nodes identifies one comparison.

    `schema` has the keywords. If it has several constraints, `is_whole` is true for the combination and false for each part.
    """

    __slots__ = ("branches", "is_integer", "is_whole", "kind", "operator", "schema", "unknown")

    def __init__(self, kind: Kind, schema: Subschema, *, is_whole: bool = False) -> None:
        self.kind = kind
        self.schema = schema
        self.is_whole = is_whole
        self.is_integer = False
        self.operator = ""
        self.branches: tuple[Subschema | Node, ...] = ()
        self.unknown = ""

    def __str__(self) -> str:
        """A short description for explanations."""
        match self.kind:
            case Kind.ENUM | Kind.CONST:
                return f"{self.kind.value} {shown(self.schema, self.kind.value)}"
            case Kind.NUMBER if self.is_integer:
                return "an integer"
            case Kind.COMBINED:
                return f"{len(self.branches)} schemas in {self.operator}"
            case Kind.NOT:
                return "anything but one schema"
            case Kind.UNKNOWN:
                return f"the unknown schema {self.unknown}"
            case _:
                return str(self.kind.value)


def shown(schema: Subschema, keyword: str) -> str:
    return shortened(write_json(schema.keywords[keyword])) if keyword in schema.keywords else "absent"


def shortened(text: str) -> str:
    return text if len(text) <= SHOWN_CHARACTERS_MAX else f"{text[:SHOWN_CHARACTERS_MAX]}..."


@final
class Nodes:
    """Maps each schema to a single node, however many references lead to it."""

    def __init__(self) -> None:
        self._known: dict[Subschema, Node] = {}

    def of(self, schema: Subschema | Node) -> Node:
        followed: dict[Subschema, None] = {}
        while isinstance(schema, Subschema):
            known = self._known.get(schema)
            if known is not None:
                schema = known
                break
            if schema in followed:  # a reference cycle allows anything
                schema = Node(Kind.ANYTHING, schema, is_whole=True)
                break
            followed[schema] = None
            schema = _what_it_says(schema)
        for reference in followed:
            self._known[reference] = schema
        return schema

    def describe(self, schema: Subschema | Node) -> str:
        """Describes a schema in explanations, including the branches of a small combination."""
        node = self.of(schema)
        if node.kind is not Kind.COMBINED or not 0 < len(node.branches) <= BRANCHES_SHOWN_MAX:
            return str(node)
        return (" and " if node.operator == "allOf" else " or ").join(str(self.of(branch)) for branch in node.branches)


def _what_it_says(schema: Subschema) -> Subschema | Node:
    """Returns the schema's node, or the target if the schema is only a reference."""
    if isinstance(schema.value, bool):
        return Node(Kind.ANYTHING if schema.value else Kind.NOTHING, schema, is_whole=True)
    parts = _parts(schema)
    if not parts:
        return Node(Kind.ANYTHING, schema, is_whole=True)
    if len(parts) > 1:
        return _combined("allOf", tuple(parts), schema, is_whole=True)
    if isinstance(parts[0], Node):
        parts[0].is_whole = True
    return parts[0]


def _parts(schema: Subschema) -> list[Subschema | Node]:
    parts: list[Subschema | Node] = [target or _unknown(schema, keyword) for keyword, target in schema.targets.items()]
    # Drafts up to 7 ignore the siblings of a `$ref`.
    if parts and schema.draft <= Draft.DRAFT_7:
        return parts
    keywords = schema.keywords
    if isinstance(keywords.get("enum"), list):
        parts.append(Node(Kind.ENUM, schema))
    if "const" in keywords and schema.draft >= Draft.DRAFT_6:
        parts.append(Node(Kind.CONST, schema))
    if "not" in schema.one:
        parts.append(Node(Kind.NOT, schema))
    parts += [_combined(operator, schema.many[operator], schema) for operator in ("allOf", "anyOf", "oneOf") if operator in schema.many]
    types = keywords.get("type")
    names = [name for name in types if isinstance(name, str)] if isinstance(types, list) else []
    if names:
        parts.append(_combined("anyOf", tuple(_of_type(schema, name) for name in names), schema))
    elif isinstance(types, str):
        parts.append(_of_type(schema, types))
    else:
        parts += [Node(kind, schema) for kind, about in _KEYWORDS_OF_KIND.items() if not about.isdisjoint(keywords)]
    return parts


def _combined(operator: str, branches: tuple[Subschema | Node, ...], schema: Subschema, *, is_whole: bool = False) -> Node:
    node = Node(Kind.COMBINED, schema, is_whole=is_whole)
    node.operator = operator
    node.branches = branches
    return node


def _unknown(schema: Subschema, keyword: str) -> Node:
    node = Node(Kind.UNKNOWN, schema)
    node.unknown = schema.text(keyword) or ""
    return node


def _of_type(schema: Subschema, name: str) -> Node:
    node = Node(_KIND_OF_TYPE.get(name, Kind.ANYTHING), schema)
    node.is_integer = name == "integer"
    return node
