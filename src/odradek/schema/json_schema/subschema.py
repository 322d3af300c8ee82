"""A schema at one location in a document, with its keywords, subschemas and reference targets."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from typing import final

from odradek.schema.json_schema.json_text import JsonValue, Number
from odradek.schema.json_schema.keywords import Draft


@final
class Document:
    """One schema text. `name` is its reference name, and is empty for the main schema."""

    __slots__ = ("name", "root")

    def __init__(self, name: str, root: Subschema) -> None:
        self.name = name
        self.root = root


@final
class Resource:
    """A schema with its own URI, which is the base for the references and `#/...` pointers inside it."""

    __slots__ = ("anchors", "document", "root", "uri")

    def __init__(self, uri: str, document: Document, root: Subschema) -> None:
        self.uri = uri
        self.document = document
        self.root = root
        self.anchors: dict[str, Subschema] = {}


@final
class Subschema:
    """Subschemas are equal only if they have the same location. `value` is the content.

    `one`, `many` and `named` hold the child schemas by keyword: a single schema, a list, or an object of schemas. `targets` has the target
    of `$ref`, or None if it is unknown.
    """

    __slots__ = ("draft", "keywords", "many", "named", "one", "pointer", "resource", "targets", "value")

    def __init__(self, value: JsonValue, draft: Draft, pointer: tuple[str, ...], around: Resource | str) -> None:
        """`around` is the enclosing resource, or the document's name for a root schema."""
        self.value = value
        self.keywords: Mapping[str, JsonValue] = value if isinstance(value, dict) else {}
        self.draft = draft
        self.pointer = pointer
        self.resource = around if isinstance(around, Resource) else Resource(around, Document(around, self), self)
        self.one: dict[str, Subschema] = {}
        self.many: dict[str, tuple[Subschema, ...]] = {}
        self.named: dict[str, Mapping[str, Subschema]] = {}
        self.targets: dict[str, Subschema | None] = {}

    @property
    def place(self) -> str:
        """The location for error messages."""
        return "#/" + "/".join(self.pointer)

    def number(self, keyword: str) -> Decimal | None:
        value = self.keywords.get(keyword)
        return value.value if isinstance(value, Number) else None

    def text(self, keyword: str) -> str | None:
        value = self.keywords.get(keyword)
        return value if isinstance(value, str) else None

    def names(self, keyword: str) -> frozenset[str]:
        value = self.keywords.get(keyword)
        return frozenset(name for name in value if isinstance(name, str)) if isinstance(value, list) else frozenset()
