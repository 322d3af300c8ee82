"""Compares any two schemas by their kinds, and combined schemas by matching their branches."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from typing import final

from odradek.schema.json_schema.array_rules import array_changes
from odradek.schema.json_schema.finding import Branch, Compare, Findings, Found
from odradek.schema.json_schema.json_text import Sameness
from odradek.schema.json_schema.matching import Matching, matched
from odradek.schema.json_schema.node import Kind, Node, Nodes
from odradek.schema.json_schema.object_rules import object_changes
from odradek.schema.json_schema.scalar_rules import annotation_changes, number_changes, string_changes, value_changes
from odradek.schema.json_schema.subschema import Subschema


@final
class Rules:
    """Takes an old and a new node, and yields their differences."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._same = Sameness()

    def __call__(self, old: Node, new: Node) -> Findings:
        if old.is_whole and new.is_whole:
            yield from annotation_changes(old.schema, new.schema)
        if old.kind is Kind.NOTHING or new.kind is Kind.ANYTHING or _are_bytes(old, new):
            return
        if old.kind is Kind.COMBINED or new.kind is Kind.COMBINED:
            yield from self._combination_changes(old, new)
        elif old.kind is not new.kind:
            yield Found("TYPE_CHANGED", (), self._nodes.describe(old), self._nodes.describe(new))
        else:
            yield from self._changes_of_kind(old, new)

    def _changes_of_kind(self, old: Node, new: Node) -> Findings:
        match old.kind:
            case Kind.STRING:
                yield from string_changes(old, new)
            case Kind.NUMBER:
                yield from number_changes(old, new)
            case Kind.OBJECT:
                yield from object_changes(old.schema, new.schema, self._nodes)
            case Kind.ARRAY:
                yield from array_changes(old.schema, new.schema, self._nodes)
            case Kind.ENUM | Kind.CONST:
                yield from value_changes(old, new, self._same)
            case Kind.NOT:
                yield from self._exclusion_changes(old.schema.one["not"], new.schema.one["not"])
            case Kind.UNKNOWN if old.unknown != new.unknown:
                yield Found("TYPE_CHANGED", (), self._nodes.describe(old), self._nodes.describe(new))

    def _exclusion_changes(self, old: Subschema, new: Subschema) -> Findings:
        """The new schema may exclude less, but not more."""
        is_narrowed = yield Compare(new, old, counts=False)
        is_extended = yield Compare(old, new, counts=False)
        if not (is_narrowed and is_extended):
            kind = "NOT_TYPE_NARROWED" if is_narrowed else "NOT_TYPE_EXTENDED"
            yield Found(kind, ("not",), self._nodes.describe(old), self._nodes.describe(new))

    def _combination_changes(self, old: Node, new: Node) -> Findings:
        before, after = self._branches(old), self._branches(new)
        if old.kind is not Kind.COMBINED:
            yield from self._combined_now(old, new, after)
        elif new.kind is not Kind.COMBINED:
            yield from self._combined_no_more(old, new, before)
        else:
            yield from self._changes_of_both(old, before, new, after)

    def _branches(self, node: Node) -> Sequence[Branch]:
        """Drops duplicate branches, which have no effect."""
        branches: dict[object, Branch] = {}
        for branch in node.branches:
            branches.setdefault(self._same.number_of(branch.value) if isinstance(branch, Subschema) else branch, branch)
        return tuple(branches.values())

    def _combined_now(self, old: Node, new: Node, branches: Sequence[Branch]) -> Findings:
        if len(branches) == 1:
            yield Compare(old, branches[0])
            return
        for branch in branches if new.operator != "allOf" else ():
            if (yield Compare(old, branch, counts=False)):
                yield Compare(old, branch)
                yield Found("SUM_TYPE_EXTENDED", (), self._nodes.describe(old), self._nodes.describe(new))
                return
        yield Found("TYPE_CHANGED", (), self._nodes.describe(old), self._nodes.describe(new))

    def _combined_no_more(self, old: Node, new: Node, branches: Sequence[Branch]) -> Findings:
        if len(branches) == 1:
            yield Compare(branches[0], new)
            return
        for branch in branches if old.operator == "allOf" else ():
            if (yield Compare(branch, new, counts=False)):
                yield Compare(branch, new)
                yield Found("PRODUCT_TYPE_NARROWED", (), self._nodes.describe(old), self._nodes.describe(new))
                return
        yield Found("TYPE_CHANGED", (), self._nodes.describe(old), self._nodes.describe(new))

    def _changes_of_both(self, old: Node, before: Sequence[Branch], new: Node, after: Sequence[Branch]) -> Findings:
        descriptions = (self._nodes.describe(old), self._nodes.describe(new))
        is_looser = old.operator == new.operator or _is_looser(old.operator, len(before), new.operator, len(after))
        matching = (yield from matched(before, after, self._equal(before, after))) if is_looser else Matching({}, 0)
        count_change = _count_change(old.operator, len(before), new.operator, len(after))
        if matching.alone is not None or count_change in ("SUM_TYPE_NARROWED", "PRODUCT_TYPE_EXTENDED"):
            # The whole schema may have moved into or out of a combination, such as an enum that became nullable or a `$ref` that got a
            # description.
            is_moved = yield from self._moved(old, before, new, after)
            if is_moved:
                return
        if old.operator != new.operator:
            yield Found(f"COMBINED_TYPE_{'EXTENDED' if is_looser else 'CHANGED'}", (), *descriptions)
            if not is_looser:
                return
        if count_change is not None:
            yield Found(count_change, (), *descriptions)
        if matching.alone is not None:
            yield self._without_partner(old, before, after, matching.alone)
            return
        for index, other in sorted(matching.partners.items()):
            yield Compare(before[index], after[other], _path(old, before[index], index))

    def _equal(self, before: Sequence[Branch], after: Sequence[Branch]) -> dict[int, int]:
        places = {self._same.number_of(branch.value): other for other, branch in enumerate(after) if isinstance(branch, Subschema)}
        numbers = ((index, self._same.number_of(branch.value)) for index, branch in enumerate(before) if isinstance(branch, Subschema))
        return {index: places[number] for index, number in numbers if number in places}

    def _moved(self, old: Node, before: Sequence[Branch], new: Node, after: Sequence[Branch]) -> Generator[Found | Compare, bool, bool]:
        """Whether the old schema fits one alternative of the new one, or one condition of the old schema is enough for the new one."""
        for branch in after if new.operator != "allOf" or len(after) == 1 else ():
            if (yield Compare(old, branch, counts=False)):
                yield Found("SUM_TYPE_EXTENDED", (), self._nodes.describe(old), self._nodes.describe(new))
                return True
        for branch in before if old.operator == "allOf" or len(before) == 1 else ():
            if (yield Compare(branch, new, counts=False)):
                yield Found("PRODUCT_TYPE_NARROWED", (), self._nodes.describe(old), self._nodes.describe(new))
                return True
        return False

    def _without_partner(self, old: Node, before: Sequence[Branch], after: Sequence[Branch], alone: int) -> Found:
        """Reports the most similar new branch, which is probably the one that changed."""
        branch = before[alone]
        kind = self._nodes.of(branch).kind
        nearest = min(range(len(after)), key=lambda other: (self._nodes.of(after[other]).kind is not kind, other != alone, other))
        return Found(
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            old=self._nodes.describe(branch),
            new=self._nodes.describe(after[nearest]),
            nearest=Compare(branch, after[nearest], _path(old, branch, alone)),
        )


def _is_looser(old: str, old_count: int, new: str, new_count: int) -> bool:
    """Whether the new operator is at most as strict, given the same branches."""
    return new == "anyOf" or (old_count == 1 and (new_count == 1 or new == "oneOf")) or (new_count == 1 and old == "allOf")


def _count_change(old: str, old_count: int, new: str, new_count: int) -> str | None:
    if new_count > old_count:
        return "PRODUCT_TYPE_EXTENDED" if new == "allOf" else "SUM_TYPE_EXTENDED"
    if new_count < old_count:
        return "PRODUCT_TYPE_NARROWED" if old == "allOf" else "SUM_TYPE_NARROWED"
    return None


def _path(node: Node, branch: Branch, index: int) -> tuple[str, ...]:
    """The parts of a single schema have no separate path."""
    return (node.operator, str(index)) if isinstance(branch, Subschema) else ()


def _are_bytes(old: Node, new: Node) -> bool:
    """Kafka Connect writes the same bytes as a string or as a number, and marks both with `connect.type`."""
    return old.schema.text("connect.type") == "bytes" == new.schema.text("connect.type")
