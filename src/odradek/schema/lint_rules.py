"""Lint rules for valid schemas that will be hard to evolve or for other programs to read.

Each rule covers something that cannot be fixed once data is written, such as a name, a missing default or an open content model.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from odradek.schema.parsed_schema import ParsedSchema, SchemaType

Path = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Flaw:
    """`rule` is a machine-readable id, and `path` is a location in the schema."""

    rule: str
    path: str
    explanation: str


def flaws(schema: ParsedSchema) -> list[Flaw]:
    """Lints Avro and JSON Schema. Protobuf needs no rules, because all its fields have numbers and defaults."""
    if schema.schema_type is SchemaType.PROTOBUF:
        return []
    found = _avro if schema.schema_type is SchemaType.AVRO else _json
    return list(found((), json.loads(schema.canonical_text)))


def _avro(path: Path, value: object) -> Iterator[Flaw]:
    if isinstance(value, list):
        for index, one in enumerate(value):
            yield from _avro((*path, str(index)), one)
    if not isinstance(value, dict):
        return
    fields = value.get("fields")
    if value.get("type") in ("record", "error") and isinstance(fields, list):
        yield from _alike(path, (field["name"] for field in fields))
        if "doc" not in value:
            yield Flaw("NO_DOC", _written(path), f"{value['name']} has no doc that explains its meaning")
        for index, field in enumerate(fields):
            yield from _field((*path, "fields", str(index)), field)
    if value.get("type") == "enum" and "default" not in value:
        explanation = f"{value['name']} has no default: a reader that does not know a new symbol fails"
        yield Flaw("ENUM_WITHOUT_DEFAULT", _written(path), explanation)
    for name in ("type", "items", "values"):
        yield from _avro((*path, name), value.get(name))


def _field(path: Path, field: Mapping[str, object]) -> Iterator[Flaw]:
    if "default" not in field:
        explanation = f"{field['name']} has no default: it can never be removed while a consumer reads with this schema"
        yield Flaw("NO_DEFAULT", _written(path), explanation)
    if "doc" not in field:
        yield Flaw("NO_DOC", _written(path), f"{field['name']} has no doc that explains its meaning")
    yield from _avro((*path, "type"), field["type"])


def _json(path: Path, value: object) -> Iterator[Flaw]:
    if not isinstance(value, dict):
        return
    properties = value.get("properties")
    if isinstance(properties, dict):
        yield from _alike(path, properties)
        required = value.get("required")
        optional = [name for name in properties if not isinstance(required, list) or name not in required]
        if optional and not {"additionalProperties", "unevaluatedProperties"} & value.keys():
            explanation = (
                f"it is open, and {', '.join(optional)} may be missing: no optional property can be added later, because data may hold "
                'anything under its name; set "additionalProperties": false'
            )
            yield Flaw("OPEN_WITH_OPTIONAL", _written(path), explanation)
    for keyword, below in value.items():
        if keyword in ("properties", "$defs", "definitions", "patternProperties") and isinstance(below, dict):
            for name, one in below.items():
                yield from _json((*path, keyword, name), one)
        elif keyword in ("allOf", "anyOf", "oneOf", "items", "prefixItems") and isinstance(below, list):
            for index, one in enumerate(below):
                yield from _json((*path, keyword, str(index)), one)
        elif keyword in ("items", "additionalProperties", "not", "if", "then", "else"):
            yield from _json((*path, keyword), below)


def _alike(path: Path, names: Iterable[str]) -> Iterator[Flaw]:
    by_folded: dict[str, list[str]] = defaultdict(list)
    for name in names:
        by_folded[name.casefold()].append(name)
    for alike in by_folded.values():
        if len(alike) > 1:
            explanation = f"{' and '.join(alike)} differ only in case: tables and many languages treat them as the same name"
            yield Flaw("NAMES_DIFFER_IN_CASE", _written(path), explanation)


def _written(path: Path) -> str:
    return "/" + "/".join(one.replace("~", "~0").replace("/", "~1") for one in path)
