"""Inline schema tags: the `confluent:tags` of a record or a field, addressed by a path.

An Avro path ends with a record name, optionally followed by a field: `com.example.Order.total`. A JSON Schema path names each step from the
root: `object.lines.array.object.price`. Protobuf tags are options of a Confluent type, and cannot be changed here.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, final

from odradek.base.json_value import JsonObject, JsonValue, compact_json
from odradek.registry.core.contracts import Metadata, RuleSet, merged_rules
from odradek.registry.core.json_fields import inner, objects, text, texts, truth
from odradek.registry.core.refusal import Code, Refusal, invalid_schema
from odradek.registry.core.schema_version import Content
from odradek.schema.parsed_schema import SchemaType

TAGS: Final = "confluent:tags"
_COMBINED: Final = ("allOf", "anyOf", "oneOf")


@final
@dataclass(frozen=True, slots=True)
class TagChange:
    """The existing or requested tags of a record or a field."""

    path: str
    is_record: bool
    tags: tuple[str, ...]

    @classmethod
    def read_all(cls, data: JsonObject, name: str) -> list[TagChange]:
        """Raises Refusal if an entry has no path."""
        found = []
        for one in objects(data, name):
            entity = inner(one, "schemaEntity") or {}
            path = text(entity, "entityPath")
            if not path:
                raise invalid_schema(f"one of {name} has no entityPath")
            found.append(cls(path, (text(entity, "entityType") or "").lower() == "sr_record", texts(one, "tags")))
        return found

    def json(self) -> JsonObject:
        entity: JsonObject = {"entityPath": self.path, "entityType": "sr_record" if self.is_record else "sr_field"}
        return {"schemaEntity": entity, "tags": list(self.tags)}


@final
@dataclass(frozen=True, slots=True)
class TagChanges:
    """The tag changes in a registration request. With `is_inherited`, fields also inherit the tags of the latest version."""

    added: Sequence[TagChange]
    removed: Sequence[TagChange]
    is_inherited: bool

    @classmethod
    def read(cls, data: JsonObject) -> TagChanges | None:
        added, removed = (TagChange.read_all(data, name) for name in ("schemaTagsToAdd", "schemaTagsToRemove"))
        is_inherited = truth(data, "propagateSchemaTags") or False
        return cls(added, removed, is_inherited) if added or removed or is_inherited else None

    def applied_to(self, schema: str, schema_type: str, latest: Content | None) -> str:
        """Return the schema text with the changes applied. Raises Refusal as `with_tags` does."""
        inherited: list[TagChange] = []
        if self.is_inherited and latest is not None and latest.schema_type == schema_type:
            there = {(path, is_record) for path, is_record, _ in _parts(schema_type, schema)}
            inherited = [one for one in tags_in(schema_type, latest.schema) if (one.path, one.is_record) in there]
        return with_tags(schema_type, schema, [*inherited, *self.added], self.removed)


def tagged_content(before: Content, body: JsonObject) -> Content:
    """Return the content `before` with the tag, metadata and rule changes in `body` applied.

    Raises:
        Refusal: the body contradicts itself, or a tag's path matches nothing.
    """
    metadata, rules = Metadata.read(inner(body, "metadata")), RuleSet.read(inner(body, "ruleSet"))
    merged, removed = RuleSet.read(inner(body, "rulesToMerge")), set(texts(body, "rulesToRemove"))
    if rules is not None and (merged is not None or removed):
        raise Refusal(Code.INVALID_RULES, "Invalid ruleset: ruleSet cannot be combined with rulesToMerge or rulesToRemove")
    if rules is None:
        kept = merged_rules(before.rule_set, merged)
        rules = None if kept is None else kept.without(removed)
    changes = (TagChange.read_all(body, name) for name in ("tagsToAdd", "tagsToRemove"))
    schema = with_tags(before.schema_type, before.schema, *changes)
    return replace(before, schema=schema, metadata=metadata or before.metadata, rule_set=rules)


def tags_in(schema_type: str, schema: str) -> list[TagChange]:
    """Every record and field that has tags."""
    return [
        TagChange(path, is_record, tuple(map(str, part[TAGS])))
        for path, is_record, part in _parts(schema_type, schema)
        if isinstance(part.get(TAGS), list)
    ]


def schema_tags_json(schema_type: str, schema: str, wanted: Collection[str]) -> list[JsonValue]:
    """Build a response's `schemaTags`: the entities that have one of the wanted tags, or any tag for `*`."""
    return [one.json() for one in tags_in(schema_type, schema) if "*" in wanted or not set(wanted).isdisjoint(one.tags)]


def with_tags(schema_type: str, schema: str, added: Sequence[TagChange], removed: Sequence[TagChange]) -> str:
    """Return the schema text with tags added and removed.

    Raises:
        Refusal: a path matches nothing, or the schema is Protobuf.
    """
    if not added and not removed:
        return schema
    if schema_type == SchemaType.PROTOBUF:
        raise invalid_schema("Protobuf tags are options in the .proto file: register a version that has them")
    content = json.loads(schema)
    parts = list(_parts_of(schema_type, content))
    for changes, is_added in ((removed, False), (added, True)):
        for change in changes:
            matching = [
                part for path, is_record, part in parts if is_record == change.is_record and _is_meant(change.path, path, schema_type)
            ]
            if not matching:
                raise invalid_schema(f"there is no {'record' if change.is_record else 'field'} {change.path} to tag")
            _change(matching[0], change.tags, is_added=is_added)
    return compact_json(content).decode()


def _parts(schema_type: str, schema: str) -> Iterator[tuple[str, bool, dict[str, Any]]]:
    return iter(()) if schema_type == SchemaType.PROTOBUF else _parts_of(schema_type, json.loads(schema))


def _parts_of(schema_type: str, content: Any) -> Iterator[tuple[str, bool, dict[str, Any]]]:
    """Yield each entity's path, whether it is a record, and the object that holds its tags."""
    return _avro_parts(content) if schema_type == SchemaType.AVRO else _json_parts(content, is_field=False)


def _change(part: dict[str, Any], tags: Sequence[str], *, is_added: bool) -> None:
    kept = [tag for tag in part.pop(TAGS, ()) if tag not in tags]
    if is_added:
        kept += tags
    if kept:
        part[TAGS] = kept


def _is_meant(wanted: str, path: str, schema_type: str) -> bool:
    # An Avro record has the same name wherever it is nested, so a suffix match is enough.
    return wanted == path or (schema_type == SchemaType.AVRO and (wanted.endswith(f".{path}") or path.endswith(f".{wanted}")))


def _avro_parts(node: Any, namespace: str = "") -> Iterator[tuple[str, bool, dict[str, Any]]]:
    if isinstance(node, list):
        for branch in node:
            yield from _avro_parts(branch, namespace)
    if not isinstance(node, dict):
        return
    if node.get("type") in ("record", "error"):
        name = str(node["name"])
        namespace = name.rpartition(".")[0] or str(node.get("namespace", namespace))
        full_name = name if "." in name or not namespace else f"{namespace}.{name}"
        yield full_name, True, node
        for field in node["fields"]:
            yield f"{full_name}.{field['name']}", False, field
            yield from _avro_parts(field["type"], namespace)
        return
    for inside in ("type", "items", "values"):
        if isinstance(node.get(inside), dict | list):
            yield from _avro_parts(node[inside], namespace)


def _json_parts(node: Any, path: str = "", *, is_field: bool) -> Iterator[tuple[str, bool, dict[str, Any]]]:
    if not isinstance(node, dict):
        return
    if is_field:
        yield path, False, node
    before = f"{path}." if path else ""
    if "properties" in node:
        yield f"{before}object", True, node
        for name, inside in node["properties"].items():
            yield from _json_parts(inside, f"{before}object.{name}", is_field=True)
    if isinstance(node.get("items"), dict):
        yield from _json_parts(node["items"], f"{before}array", is_field=False)
    if "not" in node:
        yield from _json_parts(node["not"], f"{before}not", is_field=False)
    for combined in _COMBINED:
        for index, inside in enumerate(node.get(combined, ())):
            yield from _json_parts(inside, f"{before}{combined.lower()}.{index}", is_field=False)
