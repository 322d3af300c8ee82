"""Compares array schemas: limits, the item schema, and tuple positions.

Positions are added and removed like object properties: compatibility depends on what the other schema allows at a position that it does not
describe. Draft 2020-12 calls the positions `prefixItems`, and renames `additionalItems` to `items`. Differences use the names and paths of
the older drafts.
"""

from __future__ import annotations

from dataclasses import dataclass

from odradek.schema.json_schema.content import Content, content_changes, describe, first_content
from odradek.schema.json_schema.finding import Compare, Findings, Found
from odradek.schema.json_schema.node import Kind, Nodes
from odradek.schema.json_schema.scalar_rules import limit_changes
from odradek.schema.json_schema.subschema import Subschema


@dataclass(frozen=True, slots=True)
class _Layout:
    """`positions` is None if all items share one schema, which is then `further`."""

    positions: tuple[Subschema, ...] | None
    further: Content
    unevaluated: Content


def array_changes(old: Subschema, new: Subschema, nodes: Nodes) -> Findings:
    yield from limit_changes(old, new, "maxItems", "minItems")
    yield from limit_changes(old, new, "maxContains", "minContains")
    was_unique, is_unique = (schema.keywords.get("uniqueItems") is True for schema in (old, new))
    if was_unique != is_unique:
        yield Found(f"UNIQUE_ITEMS_{'ADDED' if is_unique else 'REMOVED'}", ("uniqueItems",))
    before, after = _layout(old, nodes), _layout(new, nodes)
    if before.positions is None and after.positions is None:
        yield from _changes_of_all(before.further, after.further, nodes)
        # The keyword has no effect without positions, but registries have always compared it.
        further = [first_content(schema, ("additionalItems",), nodes) for schema in (old, new)]
    else:
        yield from _position_changes(before, after, nodes)
        further = [before.further, after.further]
    yield from content_changes(further[0], further[1], "additionalItems", nodes)
    yield from content_changes(before.unevaluated, after.unevaluated, "unevaluatedItems", nodes)


def _layout(schema: Subschema, nodes: Nodes) -> _Layout:
    further = "additionalItems" if "items" in schema.many else "items"
    positions = schema.many.get("items", schema.many.get("prefixItems"))
    return _Layout(positions, first_content(schema, (further,), nodes), first_content(schema, ("unevaluatedItems",), nodes))


def _changes_of_all(old: Content, new: Content, nodes: Nodes) -> Findings:
    if isinstance(old, Subschema) and isinstance(new, Subschema):
        yield Compare(old, new, ("items",))
    elif old is not new:
        is_added = old is True or new is False
        yield Found("SCHEMA_ADDED" if is_added else "SCHEMA_REMOVED", ("items",), describe(old, nodes), describe(new, nodes))


def _position_changes(old: _Layout, new: _Layout, nodes: Nodes) -> Findings:
    before, after = old.positions or (), new.positions or ()
    for index in range(max(len(before), len(after))):
        path = ("items", str(index))
        if index >= len(before):
            yield from _added(_beyond(old), after[index], path, nodes)
        elif index >= len(after):
            yield from _removed(before[index], _beyond(new), path, nodes)
        else:
            yield Compare(before[index], after[index], path)


def _beyond(layout: _Layout) -> Content:
    return layout.unevaluated if layout.further is True else layout.further


def _added(content: Content, added: Subschema, path: tuple[str, ...], nodes: Nodes) -> Findings:
    what = nodes.describe(added)
    if content is True:
        is_empty = nodes.of(added).kind is Kind.ANYTHING
        yield Found(f"ITEM_{'WITH_EMPTY_SCHEMA_' if is_empty else ''}ADDED_TO_OPEN_CONTENT_MODEL", path, "anything", what)
    elif content is False:
        yield Found("ITEM_ADDED_TO_CLOSED_CONTENT_MODEL", path, "nothing", what)
    else:
        coverage = "IS_COVERED" if (yield Compare(content, added, path)) else "NOT_COVERED"
        yield Found(f"ITEM_ADDED_{coverage}_BY_PARTIALLY_OPEN_CONTENT_MODEL", path, describe(content, nodes), what)


def _removed(removed: Subschema, content: Content, path: tuple[str, ...], nodes: Nodes) -> Findings:
    what = nodes.describe(removed)
    if content is True:
        yield Found("ITEM_REMOVED_FROM_OPEN_CONTENT_MODEL", path, what, "anything")
    elif content is False:
        is_empty = nodes.of(removed).kind is Kind.NOTHING
        yield Found(f"ITEM_{'WITH_FALSE_' if is_empty else ''}REMOVED_FROM_CLOSED_CONTENT_MODEL", path, what, "nothing")
    else:
        coverage = "IS_COVERED" if (yield Compare(removed, content, path)) else "NOT_COVERED"
        yield Found(f"ITEM_REMOVED_{coverage}_BY_PARTIALLY_OPEN_CONTENT_MODEL", path, what, describe(content, nodes))
