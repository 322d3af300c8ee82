"""Indexes the subschemas of a schema and its referenced documents, and resolves each `$ref`.

A reference is a URI relative to the enclosing `$id`, with a JSON pointer or an anchor after `#`. Registry clients also use the bare name
from `references`. Nothing is ever fetched: a target outside these documents is unknown.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import final
from urllib.parse import unquote, urljoin

from odradek.schema.json_schema.json_text import JsonValue
from odradek.schema.json_schema.keywords import FORMS, Draft, Form, complaint, draft_of_metaschema, is_schema
from odradek.schema.json_schema.patterns import syntax_error
from odradek.schema.json_schema.subschema import Document, Resource, Subschema
from odradek.schema.parsed_schema import InvalidSchema

SCHEMAS_MAX = 200_000
"""The total number of subschemas. A megabyte of text has at most this many, and real schemas have hundreds."""


@final
class Library:
    def __init__(self) -> None:
        self._resources: dict[str, Resource] = {}
        self._places: dict[tuple[Document, tuple[str, ...]], Subschema] = {}
        self._unresolved: list[tuple[Subschema, str, str]] = []

    def add(self, value: JsonValue, name: str) -> Subschema:
        """Add a document and all schemas in it. `name` is its name in `references`, and empty for the schema itself.

        A keyword with an invalid value counts as absent.

        Raises:
            InvalidSchema: there are too many schemas.
        """
        draft = (draft_of_metaschema(value.get("$schema")) if isinstance(value, dict) else None) or Draft.DRAFT_7
        root = Subschema(value, draft, (), name)
        self._resources.setdefault(name, root.resource)
        self._walk(root)
        return root

    def resolve_references(self) -> None:
        """Find the target of every `$ref` in all documents."""
        while self._unresolved:
            schema, keyword, reference = self._unresolved.pop()
            schema.targets[keyword] = self._target(schema, reference)

    def _walk(self, root: Subschema) -> None:
        waiting = [root]
        while waiting:
            schema = waiting.pop()
            self._places[schema.resource.document, schema.pointer] = schema
            if len(self._places) > SCHEMAS_MAX:
                raise InvalidSchema(f"the schema and those it refers to consist of more than {SCHEMAS_MAX} schemas")
            self._name(schema)
            forms = FORMS[schema.draft]
            for keyword, value in schema.keywords.items():
                form = forms.get(keyword)
                if form is not None and complaint(form, value) is None:
                    waiting += self._below(schema, keyword, form, value)

    def _name(self, schema: Subschema) -> None:
        """Registers the schema's URI and anchors."""
        identifier = schema.text("id" if schema.draft == Draft.DRAFT_4 else "$id") or ""
        uri, _, anchor = identifier.partition("#")
        if uri:
            around = schema.resource
            if around.root is not schema:
                schema.resource = Resource(around.uri, around.document, schema)
            schema.resource.uri = _joined(around.uri, uri)
            self._resources.setdefault(schema.resource.uri, schema.resource)
        for name in (anchor, schema.text("$anchor"), schema.text("$dynamicAnchor")):
            if name:
                schema.resource.anchors.setdefault(name, schema)

    def _below(self, schema: Subschema, keyword: str, form: Form, value: JsonValue) -> list[Subschema]:
        """Returns the subschemas in a keyword's value, which has already been validated."""
        if form is Form.REFERENCE and isinstance(value, str):
            self._unresolved.append((schema, keyword, value))
        elif form in (Form.SCHEMAS, Form.SCHEMA_OR_SCHEMAS) and isinstance(value, list):
            schema.many[keyword] = tuple(_child(schema, inner, keyword, str(index)) for index, inner in enumerate(value))
            return list(schema.many[keyword])
        elif form in (Form.SCHEMA, Form.SCHEMA_OR_SCHEMAS):
            schema.one[keyword] = _child(schema, value, keyword)
            return [schema.one[keyword]]
        elif form in (Form.SCHEMAS_BY_NAME, Form.DEFINITIONS, Form.DEPENDENCIES) and isinstance(value, dict):
            named = {name: _child(schema, inner, keyword, name) for name, inner in value.items() if is_schema(inner)}
            schema.named[keyword] = named
            return list(named.values())
        return []

    def _target(self, schema: Subschema, reference: str) -> Subschema | None:
        uri, _, fragment = reference.partition("#")
        fragment = unquote(fragment)
        for resource in self._candidates(schema.resource, uri):
            if not fragment:
                return resource.root
            target = self._at_pointer(resource.root, fragment) if fragment.startswith("/") else resource.anchors.get(fragment)
            if target is not None:
                return target
        return None

    def _candidates(self, around: Resource, uri: str) -> list[Resource]:
        if not uri:
            # Schema generators put an `$id` on every property, but still write `#/definitions/...` relative to the document.
            return [around, around.document.root.resource]
        uris = (_joined(around.uri, uri), _joined(around.document.root.resource.uri, uri), uri)
        return [self._resources[candidate] for candidate in dict.fromkeys(uris) if candidate in self._resources]

    def _at_pointer(self, root: Subschema, pointer: str) -> Subschema | None:
        value = root.value
        steps = tuple(step.replace("~1", "/").replace("~0", "~") for step in pointer.split("/")[1:])
        for step in steps:
            if isinstance(value, dict) and step in value:
                value = value[step]
            elif isinstance(value, list) and step.isdecimal() and int(step) < len(value):
                value = value[int(step)]
            else:
                return None
        if not is_schema(value):
            return None
        place = root.pointer + steps
        known = self._places.get((root.resource.document, place))
        if known is None:
            # A schema may also be located outside any keyword, such as at `#/components/schemas/Order`.
            known = Subschema(value, root.draft, place, root.resource)
            self._walk(known)
        return known


def _child(parent: Subschema, value: JsonValue, *steps: str) -> Subschema:
    draft = (draft_of_metaschema(value.get("$schema")) if isinstance(value, dict) else None) or parent.draft
    return Subschema(value, draft, parent.pointer + steps, parent.resource)


def _joined(base: str, uri: str) -> str:
    try:
        return urljoin(base, uri)
    except ValueError:  # such as an unmatched bracket in the host
        return uri


def all_documents(root: JsonValue, references: Mapping[str, JsonValue], *, is_checked: bool) -> Subschema:
    """Returns the root of a schema, with all references resolved.

    Raises:
        InvalidSchema: a keyword has an invalid value, or a reference cannot be resolved.
    """
    library = Library()
    schema = library.add(root, "")
    for name, value in references.items():
        library.add(value, name)
    library.resolve_references()
    if is_checked:
        for used in used_schemas(schema):
            check_keywords(used)
            _check_targets(used)
    return schema


def used_schemas(root: Subschema) -> Iterator[Subschema]:
    """The schemas in the root's document that can apply to a value. Like Confluent's registry, this skips unused definitions."""
    seen, waiting = {root}, [root]
    while waiting:
        schema = waiting.pop()
        yield schema
        named = (one.values() for keyword, one in schema.named.items() if FORMS[schema.draft][keyword] is not Form.DEFINITIONS)
        for inner in chain(schema.one.values(), schema.targets.values(), *schema.many.values(), *named):
            if inner is not None and inner not in seen and inner.resource.document is root.resource.document:
                seen.add(inner)
                waiting.append(inner)


def check_keywords(schema: Subschema) -> None:
    """Raises InvalidSchema if a keyword of this one schema has an invalid value."""
    forms = FORMS[schema.draft]
    for keyword, value in schema.keywords.items():
        if keyword in forms and (wanted := complaint(forms[keyword], value)) is not None:
            raise InvalidSchema(f"{keyword!r} at {schema.place} must be {wanted}")
    for pattern in (schema.text("pattern") or "", *schema.named.get("patternProperties", ())):
        if (reason := syntax_error(pattern)) is not None:
            raise InvalidSchema(f"the pattern {pattern[:100]!r} at {schema.place} is not a regular expression: {reason}")


def _check_targets(schema: Subschema) -> None:
    for keyword, target in schema.targets.items():
        reference = schema.text(keyword)
        if target is None and draft_of_metaschema(reference) is None:
            raise InvalidSchema(
                f"{keyword} {reference!r} at {schema.place} cannot be resolved: it is neither a location in this schema nor a name in "
                "`references` (nothing is fetched from the network)"
            )
