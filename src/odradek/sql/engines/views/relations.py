"""The relational algebra of a view. Expressions refer to columns as variables, which keep their identity through all relations."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property
from typing import NamedTuple, TypeAlias

from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.errors import Position, SqlError
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, walk
from odradek.sql.language.types.sql_types import SqlType

Number: TypeAlias = int | float | Decimal


@dataclass(frozen=True, eq=False, kw_only=True)
class Variable(ColumnRef):
    """A column, identified by its number."""

    number: int
    type: SqlType

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Variable) and other.number == self.number

    def __hash__(self) -> int:
        return self.number


class SingleValue(FunctionCall):
    """The value of a scalar subquery. The arguments are its number of rows, which must not exceed one, and one of its values."""


class SortKey(NamedTuple):
    variable: Variable
    descending: bool = False
    nulls_first: bool = False

    def __str__(self) -> str:
        return self.variable.name + " DESC" * self.descending + " NULLS FIRST" * self.nulls_first


class Call(NamedTuple):
    """An aggregate call, which skips the rows in which an input is NULL.

    FIRST returns the first value in `order`. PARTIAL_SUM may exceed its type, and SUM_OF_COUNTS is 0 for no rows.
    FOLD applies the call `folded` to the values in `order`. It skips only the rows in which its last argument is NULL.
    USER is the same for a user function. Its `folded` has the packed result for no rows as a further, last argument.
    """

    function: str
    arguments: tuple[Variable, ...] = ()
    order: tuple[SortKey, ...] = ()
    distinct: bool = False
    # The fraction of a percentile, the most values of a FOLD, the offset of LAG, the count of NTILE, or the gap of a session.
    constant: Number | None = None
    folded: FunctionCall | None = None
    # Whether the result has PostgreSQL's type and rules, where those differ. Stored plans fix the name of this field.
    is_standard: bool = False

    @property
    def is_ordered(self) -> bool:
        return self.function in ("FOLD", "USER", "MODE", "PERCENTILE_CONT", "PERCENTILE_DISC")

    @property
    def is_fold(self) -> bool:
        return self.function in ("FOLD", "USER")

    def keeps_only_state(self, is_append_only: bool) -> bool:
        """Whether it is a user aggregate that never has to read its values again."""
        return self.function == "USER" and is_append_only and not (self.distinct or self.order)

    @property
    def inputs(self) -> tuple[Variable, ...]:
        return tuple(dict.fromkeys((*self.arguments, *(key.variable for key in self.order))))


class Frame(NamedTuple):
    """The bounds are distances from the current row in `unit`: ROWS, RANGE or GROUPS. None is unbounded."""

    unit: str = "ROWS"
    start: Number | None = 0
    end: Number | None = 0
    exclusion: str | None = None


class WindowCall(NamedTuple):
    call: Call
    frame: Frame = Frame()
    ignores_nulls: bool = False

    @property
    def is_running(self) -> bool:
        """Whether a result follows from a small summary of all earlier rows."""
        call, (unit, start, end, exclusion) = self.call, self.frame
        if call.function in ("ROW_NUMBER", "RANK", "DENSE_RANK", "SESSION"):
            return True
        is_prefix = start is None and end is not None and end >= (-1 if unit == "ROWS" else 0) and exclusion is None
        return is_prefix and not (call.distinct or call.is_ordered or call.function == "NTH_VALUE")


class Retention(NamedTuple):
    """A group is kept while its `time` is at most `span_ms` before the newest one."""

    time: Variable
    span_ms: int


@dataclass(frozen=True, eq=False)
class Relation:
    @cached_property
    def columns(self) -> frozenset[Variable]:
        match self:
            case Scan() | Concatenation():
                return frozenset(self.variables)
            case Compute() | Explode():
                return self.input.columns.union(self.values)
            case Aggregate():
                return frozenset((*self.keys, *self.calls))
            case Rank():
                return self.input.columns | {self.rank}
            case Windowed():
                return self.input.columns.union(self.calls)
            case ClockTest() if self.mark:
                return self.input.columns | {self.mark}
            case Ranks():
                return self.input.columns.union(one.rank for window in self.windows for one in window)
            case Join():
                return self.left.columns | ({self.mark} if self.mark else self.right.columns)
            case Unary():
                return self.input.columns
        return frozenset()


class OneRow(Relation):
    """The input of a SELECT without FROM."""


@dataclass(frozen=True, eq=False)
class Scan(Relation):
    source: ViewSource
    variables: Sequence[Variable]

    @property
    def key(self) -> tuple[Variable, ...]:
        by_name = {variable.name: variable for variable in self.variables}
        return tuple(by_name[name] for name in self.source.key or ())


@dataclass(frozen=True, eq=False)
class Unary(Relation):
    input: Relation


@dataclass(frozen=True, eq=False)
class Filter(Unary):
    conditions: Sequence[Expression]


@dataclass(frozen=True, eq=False)
class Compute(Unary):
    """Adds columns, which depend only on those of the input."""

    values: Mapping[Variable, Expression]


@dataclass(frozen=True, eq=False)
class Explode(Unary):
    values: Mapping[Variable, FunctionCall]


@dataclass(frozen=True, eq=False)
class Repeat(Unary):
    count: Variable


class Recomputed(Unary):
    """Rows that another part of the plan also computes. Both must get the same rows."""


@dataclass(frozen=True, eq=False)
class Aggregate(Unary):
    keys: Sequence[Variable]
    calls: Mapping[Variable, Call]
    # Whether there is a row even for empty input.
    is_total: bool = False
    retention: Retention | None = None
    # For each key that is normalized text, the call that returns its original spelling.
    spellings: Mapping[Variable, Variable] = field(default_factory=dict)


@dataclass(frozen=True, eq=False)
class Rank(Unary):
    """Keeps the rows whose ROW_NUMBER, RANK or DENSE_RANK is from `first` to `last`."""

    function: str
    partition: Sequence[Variable]
    order: Sequence[SortKey]
    rank: Variable
    first: int = 1
    last: int | None = None


@dataclass(frozen=True, eq=False)
class Ranks(Unary):
    """Several ranks of the same input, by window. ROW_NUMBER comes first, and DENSE_RANK last. `pushdown` replaces this relation."""

    windows: Sequence[Sequence[Rank]]


@dataclass(frozen=True, eq=False)
class Windowed(Unary):
    """Adds the results of window functions."""

    partition: Sequence[Variable]
    order: Sequence[SortKey]
    calls: Mapping[Variable, WindowCall]


@dataclass(frozen=True, eq=False)
class AsOfMatch(Windowed):
    """The window of `as_of`. Its input concatenates the left and the right rows, and only the left ones are read afterwards."""

    left_columns: frozenset[Variable]

    @property
    def sides(self) -> Sequence[Relation]:
        assert isinstance(self.input, Concatenation)
        return self.input.parts


class SessionEnds(Windowed):
    """Adds the last time of each row's session."""


@dataclass(frozen=True, eq=False)
class ClockTest(Unary):
    """Compares `value` with an expression of the clock. It adds the result as `mark`, or else keeps the rows for which it is true."""

    value: Variable
    operator: str
    bound: Expression
    slack_ms: int | None
    mark: Variable | None


@dataclass(frozen=True, eq=False)
class Join(Relation):
    """`kind` is INNER, LEFT, FULL or MARK. A mark join returns each left row once, and `mark` is whether it has a match."""

    kind: str
    left: Relation
    right: Relation
    conditions: Sequence[Expression] = ()
    mark: Variable | None = None


@dataclass(frozen=True, eq=False)
class Concatenation(Relation):
    """UNION ALL. Each part has all the `variables`."""

    parts: Sequence[Relation]
    variables: Sequence[Variable]


def variables_in(*expressions: Expression) -> frozenset[Variable]:
    return frozenset(node for expression in expressions for node in walk(expression) if isinstance(node, Variable))


def in_order(variables: Iterable[Variable]) -> list[Variable]:
    return sorted(variables, key=lambda variable: variable.number)


def filtered(relation: Relation, conditions: Sequence[Expression]) -> Relation:
    return Filter(relation, conditions) if conditions else relation


def unsupported(construct: str, alternative: str, position: Position | None = None) -> SqlError:
    return SqlError(f"A materialized view does not support {construct}.", position, alternative)


def unsupported_correlation(place: str, position: Position | None = None) -> SqlError:
    hint = "Compare it with = in the WHERE clause of a direct subquery, or rewrite the subquery as a join."
    return unsupported(f"a column of an outer query {place}", hint, position)
