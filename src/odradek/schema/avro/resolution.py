"""Compares a reader's schema with a writer's and reports the incompatibilities.

Thousands of types may refer to each other, so this module does not recurse. It checks each pair of types once, and propagates an
incompatibility to all pairs that contain it. A recursive pair is compatible unless something else is wrong.

Each pair is reported once, at its first occurrence. A missing union branch is omitted if the same type is already being reported further
out, because one fix resolves both. If the type only contains such a type, both are reported.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from odradek.schema.avro.nodes import NamedTypes, Node
from odradek.schema.avro.resolution_rules import Choice, Mismatch, Pair, Part, Rule, Sides, rules
from odradek.schema.parsed_schema import Difference

# Two unrelated schemas of the maximum size stay far below this. A union of thousands of types with one name would not.
PAIRS_COMPARED_MAX = 500_000

_Key = tuple[int, int]


def differences(reader: Node, reader_types: NamedTypes, writer: Node, writer_types: NamedTypes) -> tuple[Difference, ...]:
    """Returns the incompatibilities in the order of the reader's schema."""
    sides = Sides(reader_types, writer_types)
    root = sides.pair(reader, writer)
    comparison = _Comparison()
    if not comparison.collect(root, sides):
        explanation = f"the schemas have more than {PAIRS_COMPARED_MAX:,} pairs of types that could be the same, too many to compare"
        return (Difference("COMPARISON_TOO_LARGE", "/", explanation),)
    comparison.spread()
    return tuple(comparison.report(root))


def _key(pair: Pair) -> _Key:
    """Types are compared by identity, because comparing their content would repeat all the work."""
    return id(pair.reader), id(pair.writer)


@dataclass(slots=True)
class _OpenChoice:
    """Fails when all of its pairs have failed."""

    owner: _Key
    left_count: int


class _Comparison:
    __slots__ = ("_containing", "_rules", "_unreadable")

    def __init__(self) -> None:
        self._rules: dict[_Key, list[Rule]] = {}
        self._unreadable: dict[_Key, None] = {}
        # For each pair, the choices that depend on it.
        self._containing: dict[_Key, list[_OpenChoice]] = {}

    def collect(self, root: Pair, sides: Sides) -> bool:
        """Applies the rules to every reachable pair. Returns False if there are too many."""
        waiting = [root]
        met_count = 1
        while waiting:
            pair = waiting.pop()
            key = _key(pair)
            if key in self._rules:
                continue
            applied = self._rules[key] = []
            for rule in rules(pair, sides):
                applied.append(rule)
                inner = self._note(key, rule)
                met_count += len(inner)
                if met_count > PAIRS_COMPARED_MAX:
                    return False
                waiting += inner
        return True

    def _note(self, owner: _Key, rule: Rule) -> tuple[Pair, ...]:
        match rule:
            case Mismatch():
                self._unreadable[owner] = None
                return ()
            case Part():
                pairs: tuple[Pair, ...] = (rule.pair,)
                left_count = 1
            case Choice():
                pairs = rule.pairs
                left_count = len(pairs)
                if not pairs:
                    self._unreadable[owner] = None
        choice = _OpenChoice(owner, left_count)
        for pair in pairs:
            self._containing.setdefault(_key(pair), []).append(choice)
        return pairs

    def spread(self) -> None:
        waiting = list(self._unreadable)
        while waiting:
            for choice in self._containing.get(waiting.pop(), ()):
                choice.left_count -= 1
                if choice.left_count == 0 and choice.owner not in self._unreadable:
                    self._unreadable[choice.owner] = None
                    waiting.append(choice.owner)

    def report(self, root: Pair) -> Iterator[Difference]:
        if _key(root) not in self._unreadable:
            return
        around = {_key(root)}
        reported = {_key(root)}
        stack = [_Visit(_key(root), "", "the schema", iter(self._rules[_key(root)]))]
        while stack:
            visit = stack[-1]
            rule = next(visit.rules, None)
            match rule:
                case None:
                    around.discard(visit.key)
                    stack.pop()
                case Mismatch():
                    yield visit.difference(rule)
                case Choice():
                    keys = [_key(pair) for pair in rule.pairs]
                    if all(key in self._unreadable and key not in around for key in keys):
                        yield visit.difference(rule.mismatch())
                case Part():
                    key = _key(rule.pair)
                    if key in self._unreadable and key not in reported:
                        around.add(key)
                        reported.add(key)
                        stack.append(_Visit(key, visit.path_to(rule.step), rule.place.replace("{}", visit.place), iter(self._rules[key])))


@dataclass(frozen=True, slots=True)
class _Visit:
    """A pair that is being reported, and its path."""

    key: _Key
    path: str
    place: str
    rules: Iterator[Rule]

    def path_to(self, step: str) -> str:
        return f"{self.path}/{step}" if step else self.path

    def difference(self, mismatch: Mismatch) -> Difference:
        return Difference(mismatch.kind, self.path_to(mismatch.step) or "/", f"In {self.place}, {mismatch.explanation}.")
