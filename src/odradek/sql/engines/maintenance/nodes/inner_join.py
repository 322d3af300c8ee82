"""An inner join of any number of inputs on equalities. It stores nothing.

The change of the join is a sum with one term for each changed input: its changes, joined with the new rows of the earlier inputs and
the former rows of the later ones. Each term has its own *path*, which visits next the input that multiplies the rows least.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.maintenance.keys import KeyOf, Positions, by_key, key_function, matchable
from odradek.sql.engines.maintenance.nodes.base import Estimate, Node
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.types.sql_types import Row

# Reading a row that a filter drops costs less than returning one, because each returned row causes further lookups.
_COST_PER_ROW_READ: Final = 1 / 16
_COST_OF_ARRANGEMENT: Final = 50


class Equality(NamedTuple):
    left: Variable
    operator: str
    right: Variable


class Place(NamedTuple):
    """A column of one of the inputs."""

    input: int
    position: int


@dataclass(frozen=True)
class _Hop:
    """Looks up one input by the columns `by`, whose values `key_of` takes from the rows that are joined so far."""

    input: int
    by: Positions
    key_of: KeyOf
    null_rejecting: Positions


@dataclass(frozen=True)
class _Path:
    hops: Sequence[_Hop]
    output_of: Callable[[Row], Row]
    estimate: Estimate


@final
class InnerJoin(Node):
    """No two inputs have the same variable. The columns that equalities connect form a *class*, and every other column is its own."""

    def __init__(self, inputs: Sequence[Node], equalities: Sequence[Equality], columns: Sequence[Variable], step_id: str) -> None:
        super().__init__(inputs[0].work, inputs[0].bulk, columns, inputs, step_id)
        self.is_counted = True
        self.equalities = equalities
        self.places = {column: Place(number, at) for number, node in enumerate(inputs) for at, column in enumerate(node.columns)}
        self._classes = {place: frozenset([place]) for place in self.places.values()}
        for left, _, right in equalities:
            merged = self._class_of(left) | self._class_of(right)
            self._classes.update(dict.fromkeys(merged, merged))
        self._null_rejecting = {self._class_of(equality.left) for equality in equalities if equality.operator == "="}
        self._places_by_input = [[place for place in self._classes if place.input == number] for number in range(len(inputs))]
        self._own_tests = [self._own_test(number) for number in range(len(inputs))]
        self._paths_from_input: dict[int, _Path] = {}
        self._paths_from_keys: dict[Positions, _Path] = {}

    def _class_of(self, column: Variable) -> frozenset[Place]:
        return self._classes[self.places[column]]

    def _own_test(self, number: int) -> Callable[[Row], bool] | None:
        """Return the test that the columns of one input are equal if they are in one class."""
        firsts: list[int] = []
        others: list[int] = []
        for members in dict.fromkeys(self._classes.values()):
            positions = [place.position for place in members if place.input == number]
            firsts += positions[:1] * (len(positions) - 1)
            others += positions[1:]
        if not others:
            return None
        first_of, other_of = (key_function(self.inputs[number].columns, tuple(positions)) for positions in (firsts, others))
        return lambda row: first_of(row) == other_of(row)

    def describe(self) -> str:
        tests = " AND ".join(f"{left.name} {operator} {right.name}" for left, operator, right in self.equalities)
        return f"[ JOIN ] inner on {tests or 'true'} | stores: nothing"

    # Paths

    def _path_from_input(self, first: int) -> _Path:
        if first not in self._paths_from_input:
            places = [Place(first, position) for position in range(len(self.inputs[first].columns))]
            remaining = [number for number in range(len(self.inputs)) if number != first]
            self._paths_from_input[first] = self._path(places, remaining, key_width=0)
        return self._paths_from_input[first]

    def _path_from_keys(self, by: Positions) -> _Path:
        if by not in self._paths_from_keys:
            places = [self.places[self.columns[position]] for position in by]
            self._paths_from_keys[by] = self._path(places, list(range(len(self.inputs))), key_width=len(by))
        return self._paths_from_keys[by]

    def _path(self, layout: list[Place], remaining: list[int], key_width: int) -> _Path:
        """`layout` has the columns of the rows that are joined so far. The first `key_width` of them are only the keys of a lookup."""
        hops = []
        read, returned = 0.0, 1.0
        while remaining:
            bound = {self._classes[place]: slot for slot, place in enumerate(layout) if place in self._classes}
            options = {number: self._bound_columns(number, bound.keys()) for number in remaining}
            number = min(remaining, key=lambda option: self._cost(option, options[option]))
            by = options[number]
            classes = [self._classes[Place(number, position)] for position in by]
            variables = [self.inputs[place.input].columns[place.position] for place in layout]
            null_rejecting = tuple(index for index, members in enumerate(classes) if members in self._null_rejecting)
            hops.append(_Hop(number, by, key_function(variables, tuple(bound[members] for members in classes)), null_rejecting))
            estimate = self.inputs[number].estimate(by)
            read += max(returned, 1) * estimate.read
            returned *= estimate.returned
            layout = layout + [Place(number, position) for position in range(len(self.inputs[number].columns))]
            remaining.remove(number)
        output_of = picker([layout.index(self.places[column], key_width) for column in self.columns])
        return _Path(hops, output_of, Estimate(read, returned))

    def _bound_columns(self, number: int, bound: Set[frozenset[Place]]) -> Positions:
        return tuple(place.position for place in self._places_by_input[number] if self._classes[place] in bound)

    def _cost(self, number: int, by: Positions) -> tuple[bool, float]:
        """A cross join comes last."""
        read, returned = self.inputs[number].estimate(by)
        return not by, _COST_OF_ARRANGEMENT if math.isinf(read) else returned + read * _COST_PER_ROW_READ

    # Joining

    def _joined(self, rows: list[Change], path: _Path, first_former: int, depth: int = 0) -> Iterator[list[Change]]:
        """Join rows along the rest of a path. The inputs from `first_former` on have their former rows."""
        if depth == len(path.hops):
            output_of = path.output_of
            yield [(output_of(row), weight) for row, weight in rows]
            return
        hop, work = path.hops[depth], self.work
        node, row_keys = self.inputs[hop.input], [hop.key_of(row) for row, _ in rows]
        keys = self._matchable(set(row_keys), hop)
        found = node.lookup_former(hop.by, keys) if hop.input >= first_former else node.lookup(hop.by, keys)
        if not found:
            return
        matches = by_key(self._own_rows(hop.input, found), node.key_function(hop.by))
        pairs: list[Change] = []
        for (row, weight), key in zip(rows, row_keys, strict=True):
            if key in matches:
                pairs += [(row + other, weight * other_weight) for other, other_weight in matches[key]]
                if len(pairs) >= work.limits.batch_rows:
                    work.spend(len(pairs))
                    yield from self._joined(pairs, path, first_former, depth + 1)
                    pairs = []
        if pairs:
            work.spend(len(pairs))
            yield from self._joined(pairs, path, first_former, depth + 1)

    def _matchable(self, keys: set[Row], hop: _Hop) -> set[Row]:
        keys = matchable(keys, hop.null_rejecting, matches_nan=True)
        if self.work.matches_nan:
            return keys
        # The key of a lookup can also be a column that no equality uses, and NaN then finds NaN.
        compared = [index for index, position in enumerate(hop.by) if len(self._classes[Place(hop.input, position)]) > 1]
        return {key for key in keys if all(key[index] == key[index] for index in compared)}

    def _own_rows(self, number: int, rows: list[Change]) -> list[Change]:
        test = self._own_tests[number]
        return rows if test is None else [change for change in rows if test(change[0])]

    def _advance(self) -> list[Change]:
        changes: list[Change] = []
        for number, node in enumerate(self.inputs):
            if node.changes:
                for batch in self._joined(self._own_rows(number, node.changes), self._path_from_input(number), number + 1):
                    changes += batch
        return changes

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        """Read the largest input, so that each of its rows has few matches."""
        first = max(range(len(self.inputs)), key=lambda number: self.inputs[number].estimate(()).returned)
        for batch in self.bulk.rows(self.inputs[first]):
            yield from self._joined(self._own_rows(first, batch), self._path_from_input(first), len(self.inputs))
        for node in self.inputs:
            node.count_problems()

    def _usable(self, by: Positions) -> Positions:
        scalars = [position for position in by if not is_container(self.columns[position].type)]
        return tuple({self._class_of(self.columns[position]): position for position in scalars}.values())

    def _estimate(self, by: Positions) -> Estimate:
        return self._path_from_keys(by).estimate

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        batches = self._joined([(key, 1) for key in keys], self._path_from_keys(by), len(self.inputs))
        return [change for batch in batches for change in batch]
