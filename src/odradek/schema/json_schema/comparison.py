"""Applies the rules to two schemas, and caches the result for each pair of subschemas.

Schemas can be recursive, so a pair may be reached again while it is still being compared. Such a pair is assumed to be compatible. If that
proves wrong, the comparison restarts with the new knowledge. It terminates because an incompatible pair stays incompatible, and `STEPS_MAX`
bounds the work when alternatives multiply. This module does not recurse, because a chain of references can be very long.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TypeAlias, final

from odradek.schema.json_schema.differences import KINDS
from odradek.schema.json_schema.finding import Compare, Findings, Found
from odradek.schema.json_schema.node import Node, Nodes
from odradek.schema.json_schema.rules import Rules
from odradek.schema.json_schema.subschema import Subschema

STEPS_MAX = 200_000
"""The total number of findings, which takes a second or two. A schema with a thousand properties needs a few thousand."""

PLACES_MAX = 10
"""The maximum number of locations at which one pair is reported, when many references lead to it."""

REASONS_MAX = 10
"""The maximum depth of nested reasons: a combination can differ because of another one inside it."""

Pair: TypeAlias = tuple[Node, Node]
Path: TypeAlias = tuple[str, ...]


class TooManySteps(Exception):
    """The schemas have too many combinations to compare."""


@final
class _Outcome:
    __slots__ = ("found", "is_compatible", "is_finished")

    def __init__(self) -> None:
        self.found: list[Found | tuple[Path, Pair]] = []
        self.is_compatible = True
        self.is_finished = False


@final
@dataclass(slots=True)
class _Frame:
    """A running rule, and its last request."""

    rule: Findings
    outcome: _Outcome
    asked: Compare | None = None

    def advance(self, answer: bool | None) -> Found | Compare | None:
        """The next finding; None at the end."""
        if self.asked is not None and self.asked.counts and answer is False:
            self.outcome.is_compatible = False
        self.asked = None
        try:
            return next(self.rule) if answer is None else self.rule.send(answer)
        except StopIteration:
            return None


@final
class Comparison:
    """The comparison of one pair of schemas.

    Raises:
        TooManySteps: the comparison would take too long.
    """

    def __init__(self, old: Subschema, new: Subschema, *, is_lenient: bool) -> None:
        self._is_lenient = is_lenient
        self._nodes = Nodes()
        self._rules = Rules(self._nodes)
        self._steps = 0
        self._outcomes: dict[Pair, _Outcome] = {}
        self._incompatible: set[Pair] = set()
        self._assumed: set[Pair] = set()
        self._start = (self._nodes.of(old), self._nodes.of(new))
        self._run()

    def found(self) -> Iterator[tuple[Path, Found]]:
        """All differences, each with its path from the root."""
        return self._report(self._start, is_compatible_too=True)

    def incompatible(self) -> Iterator[tuple[Path, Found]]:
        """The differences that make old data unreadable."""
        return self._report(self._start, is_compatible_too=False)

    def reason(self, path: Path, found: Found) -> tuple[Path, Found] | None:
        """The underlying difference of the nearest candidate, if `found` has one."""
        reason = None
        for _ in range(REASONS_MAX):
            if found.nearest is None:
                break
            pair = (self._nodes.of(found.nearest.old), self._nodes.of(found.nearest.new))
            inner = next(self._report(pair, is_compatible_too=False), None) if pair in self._outcomes else None
            if inner is None:
                break
            path, found = reason = (path + found.nearest.path + inner[0], inner[1])
        return reason

    def _run(self) -> None:
        while True:
            self._outcomes.clear()
            self._assumed.clear()
            self._compare_all()
            disproved = {pair for pair in self._assumed if not self._outcomes[pair].is_compatible}
            if disproved <= self._incompatible:
                return
            self._incompatible.update(pair for pair, outcome in self._outcomes.items() if not outcome.is_compatible)

    def _compare_all(self) -> None:
        stack = [self._begin(self._start)]
        answer: bool | None = None
        while stack:
            frame = stack[-1]
            finding = frame.advance(answer)
            answer = None
            self._steps += 1
            if self._steps > STEPS_MAX:
                raise TooManySteps(STEPS_MAX)
            if finding is None:
                frame.outcome.is_finished = True
                answer = frame.outcome.is_compatible
                stack.pop()
            elif isinstance(finding, Found):
                frame.outcome.found.append(finding)
                if not self._is_compatible(finding):
                    frame.outcome.is_compatible = False
            else:
                pair = (self._nodes.of(finding.old), self._nodes.of(finding.new))
                frame.asked = finding
                if finding.counts:
                    frame.outcome.found.append((finding.path, pair))
                answer = self._known(pair)
                if answer is None:
                    stack.append(self._begin(pair))

    def _begin(self, pair: Pair) -> _Frame:
        self._outcomes[pair] = _Outcome()
        return _Frame(self._rules(*pair), self._outcomes[pair])

    def _known(self, pair: Pair) -> bool | None:
        outcome = self._outcomes.get(pair)
        if outcome is None:
            return None
        if outcome.is_finished:
            return outcome.is_compatible
        self._assumed.add(pair)
        return pair not in self._incompatible

    def _is_compatible(self, found: Found) -> bool:
        return KINDS[found.kind].is_compatible(is_lenient=self._is_lenient)

    def _report(self, start: Pair, *, is_compatible_too: bool) -> Iterator[tuple[Path, Found]]:
        visits = Counter((start,))
        under_way = {start}
        stack: list[tuple[Path, Pair, Iterator[Found | tuple[Path, Pair]]]] = [((), start, iter(self._outcomes[start].found))]
        while stack:
            _, reported, findings = stack[-1]
            finding = next(findings, None)
            if finding is None:
                stack.pop()
                under_way.remove(reported)
            elif isinstance(finding, Found):
                if is_compatible_too or not self._is_compatible(finding):
                    yield tuple(step for steps, _, _ in stack for step in steps) + finding.path, finding
            else:
                further, pair = finding
                is_reported = is_compatible_too or not self._outcomes[pair].is_compatible
                if is_reported and pair not in under_way and visits[pair] < PLACES_MAX:
                    visits[pair] += 1
                    under_way.add(pair)
                    stack.append((further, pair, iter(self._outcomes[pair].found)))
