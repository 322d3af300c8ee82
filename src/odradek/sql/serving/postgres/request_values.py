"""Finds the literals of a plan that the values of a request have become, by their positions in the statement."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, NamedTuple, TypeAlias, final

from odradek.sql.language.syntax.expressions import Expression, Literal
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.syntax.tokens import scan
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.postgres.request_shapes import LITERAL
from odradek.sql.serving.postgres.slot_values import Reader, literal_of
from odradek.sql.serving.postgres.wire.messages import PostgresError
from odradek.sql.serving.reads.plans import Planned

# A line and a column.
_Place: TypeAlias = tuple[int, int]


class RequestValue(NamedTuple):
    """One value of the request that was bound. A parameter can be in several places."""

    data: bytes
    places: Sequence[_Place]
    read: Reader


@final
class ValueMap:
    """A value that is not simply a variable literal of the plan must stay the same. It may be in LIMIT, in a name or in a comment."""

    def __init__(self, values: Sequence[RequestValue], query: Query, planned: Planned, now_us: int) -> None:
        """`query` is what was planned, with `now_us` itself as the value of `now()`."""
        self._first = planned.literals
        self._fixed: list[tuple[int, bytes]] = []
        self._variables: list[tuple[int, Reader, int]] = []
        by_place = _literals_by_place(query)
        for position, value in enumerate(values):
            indexes = _variable_indexes(value, by_place, planned)
            if indexes:
                self._variables += [(position, value.read, index) for index in indexes]
            else:
                self._fixed.append((position, value.data))
        self.clock_indexes = [index for index, literal in enumerate(planned.literals) if literal is now_us]

    def literals(self, values: Sequence[bytes], now_us: int) -> Row | None:
        """Return None if another request needs another plan."""
        for position, data in self._fixed:
            if values[position] != data:
                return None
        literals: list[Any] = list(self._first)
        try:
            for position, read, index in self._variables:
                literals[index] = read(values[position])
        except ValueError, PostgresError:
            return None
        for index in self.clock_indexes:
            literals[index] = now_us
        return tuple(literals)


def parameter_places(text: str) -> dict[int, list[_Place]]:
    places = defaultdict(list)
    for token in scan(text):
        if token.kind == "parameter":
            places[int(token.text[1:])].append((token.position.line, token.position.column))
    return places


def literal_places(text: bytes) -> list[tuple[bytes, _Place]]:
    found = []
    for match in LITERAL.finditer(text):
        lines = text[: match.start()].decode().split("\n")
        found.append((match[0], (len(lines), len(lines[-1]) + 1)))
    return found


def _literals_by_place(query: Query) -> dict[_Place, list[Literal]]:
    by_place = defaultdict(list)
    for node in nodes_of(query):
        literal = literal_of(node) if isinstance(node, Expression) else None
        if literal is not None and node.position is not None and (literal is node or literal.position is None):
            by_place[node.position.line, node.position.column].append(literal)
    return by_place


def _variable_indexes(value: RequestValue, by_place: dict[_Place, list[Literal]], planned: Planned) -> list[int]:
    """Return none unless the value is a variable in each of its places."""
    try:
        expected = value.read(value.data)
    except ValueError, PostgresError:
        return []
    indexes = []
    for place in value.places:
        if not by_place.get(place):
            return []
        for literal in by_place[place]:
            index = planned.shape.indexes.get(id(literal))
            if index is None or index not in planned.plan.variables or repr(literal.value) != repr(expected):
                return []
            indexes.append(index)
    return indexes
