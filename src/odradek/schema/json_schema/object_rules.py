"""Compares object schemas.

Whether a property may be added or removed depends on the other schema's content model (`content.py`). With an open schema, old data may
have any value under that name.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping

from odradek.schema.json_schema.content import content_changes, describe, first_content, property_content
from odradek.schema.json_schema.finding import Compare, Findings, Found
from odradek.schema.json_schema.keywords import is_names
from odradek.schema.json_schema.node import Kind, Nodes, shortened
from odradek.schema.json_schema.scalar_rules import limit_changes
from odradek.schema.json_schema.subschema import Subschema


def object_changes(old: Subschema, new: Subschema, nodes: Nodes) -> Findings:
    yield from limit_changes(old, new, "maxProperties", "minProperties")
    yield from _dependency_list_changes(old, new)
    yield from _dependency_schema_changes(old, new, nodes)
    for keyword in ("additionalProperties", "unevaluatedProperties"):
        yield from content_changes(first_content(old, (keyword,), nodes), first_content(new, (keyword,), nodes), keyword, nodes)
    before, after = old.named.get("properties", {}), new.named.get("properties", {})
    for name in after:
        if name in before:
            yield from _requirement_changes(old, new, name)
            yield Compare(before[name], after[name], ("properties", name))
        else:
            yield from _added(old, new, name, nodes)
    for name in before:
        if name not in after:
            yield from _removed(old, new, name, nodes)


def _requirement_changes(old: Subschema, new: Subschema, name: str) -> Iterator[Found]:
    was_required, is_required = name in old.names("required"), name in new.names("required")
    if was_required and not is_required:
        yield Found("REQUIRED_ATTRIBUTE_REMOVED", ("required", name))
    elif is_required and not was_required:
        has_default = "default" in new.named["properties"][name].keywords
        yield Found(f"REQUIRED_ATTRIBUTE_{'WITH_DEFAULT_' if has_default else ''}ADDED", ("required", name))


def _added(old: Subschema, new: Subschema, name: str, nodes: Nodes) -> Findings:
    added = new.named["properties"][name]
    path = ("properties", name)
    content = property_content(old, name, nodes)
    need = "OPTIONAL_PROPERTY"
    if name in new.names("required") - old.names("required"):
        need = "REQUIRED_PROPERTY_WITH_DEFAULT" if "default" in added.keywords else "REQUIRED_PROPERTY"
    what = nodes.describe(added)
    if content is True:
        if need != "REQUIRED_PROPERTY" and nodes.of(added).kind is Kind.ANYTHING:
            need = "PROPERTY_WITH_EMPTY_SCHEMA"
        yield Found(f"{need}_ADDED_TO_OPEN_CONTENT_MODEL", path, "anything", what)
        return
    if isinstance(content, Subschema):
        is_covered = yield Compare(content, added, path)
        coverage = "IS_COVERED" if is_covered else "NOT_COVERED"
        yield Found(f"PROPERTY_ADDED_{coverage}_BY_PARTIALLY_OPEN_CONTENT_MODEL", path, describe(content, nodes), what)
    yield Found(f"{need}_ADDED_TO_UNOPEN_CONTENT_MODEL", path, describe(content, nodes), what)


def _removed(old: Subschema, new: Subschema, name: str, nodes: Nodes) -> Findings:
    removed = old.named["properties"][name]
    path = ("properties", name)
    content = property_content(new, name, nodes)
    what = nodes.describe(removed)
    if content is True:
        yield Found("PROPERTY_REMOVED_FROM_OPEN_CONTENT_MODEL", path, what, "anything")
    elif content is False:
        is_empty = nodes.of(removed).kind is Kind.NOTHING
        yield Found(f"PROPERTY_{'WITH_FALSE_' if is_empty else ''}REMOVED_FROM_CLOSED_CONTENT_MODEL", path, what, "nothing")
    else:
        is_covered = yield Compare(removed, content, path)
        coverage = "IS_COVERED" if is_covered else "NOT_COVERED"
        yield Found(f"PROPERTY_REMOVED_{coverage}_BY_PARTIALLY_OPEN_CONTENT_MODEL", path, what, describe(content, nodes))


def _dependency_list_changes(old: Subschema, new: Subschema) -> Iterator[Found]:
    before, after = _dependency_lists(old), _dependency_lists(new)
    for name in dict.fromkeys((*before, *after)):
        was, now = before.get(name), after.get(name)
        if was == now:
            continue
        if was is None or now is None:
            change = "ADDED" if was is None else "REMOVED"
        else:
            change = "EXTENDED" if was < now else "NARROWED" if now < was else "CHANGED"
        yield Found(f"DEPENDENCY_ARRAY_{change}", ("dependencies", name), _listed(was), _listed(now))


def _dependency_lists(schema: Subschema) -> Mapping[str, frozenset[str]]:
    lists: dict[str, frozenset[str]] = {}
    for keyword in ("dependencies", "dependentRequired"):
        dependencies = schema.keywords.get(keyword)
        if isinstance(dependencies, dict):
            lists |= {
                name: frozenset(map(str, names)) for name, names in dependencies.items() if isinstance(names, list) and is_names(names)
            }
    return lists


def _listed(names: frozenset[str] | None) -> str:
    return shortened(json.dumps(sorted(names or ()), ensure_ascii=False))


def _dependency_schema_changes(old: Subschema, new: Subschema, nodes: Nodes) -> Findings:
    before, after = ({**schema.named.get("dependencies", {}), **schema.named.get("dependentSchemas", {})} for schema in (old, new))
    for name in dict.fromkeys((*before, *after)):
        path = ("dependencies", name)
        if name not in before:
            yield Found("DEPENDENCY_SCHEMA_ADDED", path, "anything", nodes.describe(after[name]))
        elif name not in after:
            yield Found("DEPENDENCY_SCHEMA_REMOVED", path, nodes.describe(before[name]), "anything")
        else:
            yield Compare(before[name], after[name], path)
