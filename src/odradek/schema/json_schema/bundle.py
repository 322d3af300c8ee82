"""Bundles a schema and its references into one document. The references become definitions, and every `$ref` becomes a local pointer."""

from __future__ import annotations

from typing import final
from urllib.parse import quote

from odradek.schema.json_schema.json_text import JsonValue
from odradek.schema.json_schema.keywords import Draft
from odradek.schema.json_schema.subschema import Document, Subschema


def bundled(root: Subschema) -> JsonValue:
    """Returns the bundled document, or the value of `root` if it has no external references."""
    schemas = _within_reach(root)
    others = [
        document for document in dict.fromkeys(schema.resource.document for schema in schemas) if document is not root.resource.document
    ]
    if not others or not isinstance(root.value, dict):
        return root.value
    keyword = "$defs" if root.draft >= Draft.DRAFT_2019_09 else "definitions"
    own = root.value.get(keyword)
    definitions = dict(own) if isinstance(own, dict) else {}
    places: dict[Document, tuple[str, ...]] = {root.resource.document: ()}
    for document in others:
        name = document.name
        while name in definitions:
            name += "_"
        definitions[name] = document.root.value
        places[document] = (keyword, name)
    copy = _Copy(schemas, places)
    whole = copy.of(root.value)
    assert isinstance(whole, dict)
    return {**whole, keyword: copy.of(definitions)}


def _within_reach(root: Subschema) -> list[Subschema]:
    reached = {root: None}
    waiting = [root]
    while waiting:
        schema = waiting.pop()
        further = [*schema.one.values(), *(inner for many in schema.many.values() for inner in many)]
        further += [inner for named in schema.named.values() for inner in named.values()]
        further += [outer for target in schema.targets.values() if target for outer in (target.resource.document.root, target)]
        for other in further:
            if other not in reached:
                reached[other] = None
                waiting.append(other)
    return list(reached)


@final
class _Copy:
    """Copies values and rewrites references as pointers. A nested `$id` would change their base, so only the root's is kept."""

    def __init__(self, schemas: list[Subschema], places: dict[Document, tuple[str, ...]]) -> None:
        self._places = places
        self._schema_of_value = {id(schema.value): schema for schema in schemas if isinstance(schema.value, dict)}

    def of(self, value: JsonValue) -> JsonValue:
        if isinstance(value, list):
            return [self.of(inner) for inner in value]
        if not isinstance(value, dict):
            return value
        copy = {key: self.of(inner) for key, inner in value.items()}
        schema = self._schema_of_value.get(id(value))
        if schema is None:
            return copy
        if self._places[schema.resource.document] or schema.pointer:
            for keyword in ("id" if schema.draft == Draft.DRAFT_4 else "$id", "$schema", "$anchor"):
                copy.pop(keyword, None)
        target = schema.targets.get("$ref")
        if target is not None:
            copy["$ref"] = "#" + "".join(f"/{_escaped(step)}" for step in self._places[target.resource.document] + target.pointer)
        return copy


def _escaped(step: str) -> str:
    """Escapes a step of a JSON pointer in a URI fragment."""
    return quote(step.replace("~", "~0").replace("/", "~1"), safe="!$&'()*+,;=:@~")
