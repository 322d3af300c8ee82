"""The typed relational tree of a valid query.

A *field* is a typed column that a source or a clause produces, and a *scalar* is a checked expression over fields, as a tree of typed
*terms*. An executor keeps a map from each field to its own representation, such as a column name in DuckDB or a variable of a view, so it
never resolves a name. Nodes compare by identity. Each use of a CTE has its own subtree.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, Protocol, TypeAlias

from odradek.changes.source_types import SourceType
from odradek.sql.errors import Position
from odradek.sql.language.database_types.columns import SourceDatabases
from odradek.sql.language.database_types.labels import Labels
from odradek.sql.language.database_types.operands import with_children
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.typed import Typed
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.aggregate_forms import AggregateForm
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import SqlType


class Table(Protocol):
    """A topic, stream, table or view. A declared one also has `is_table`, `primary_key` and `upstream`, as in the catalog."""

    @property
    def columns(self) -> Sequence[Column]: ...

    @property
    def hidden(self) -> frozenset[str]:
        """The names of the columns that `*` omits."""

    @property
    def is_declared(self) -> bool:
        """Whether a CREATE statement defined the source. Its columns were otherwise inferred."""


# Expressions


@dataclass(frozen=True, eq=False)
class Input:
    """A value that an executor provides to a scalar. Only the binder uses the other attributes."""

    type: SqlType
    source_type: SourceType | None = field(default=None, kw_only=True)
    # That of a COLLATE clause within a call or a grouping key. It does not reach beyond its SELECT.
    explicit_collation: str = field(default="", kw_only=True)
    # Whether it is text that `SOURCE_RANKED` has made from the value.
    is_ranked: bool = field(default=False, kw_only=True)
    # Its possible values, if it is text to which MySQL gives the collation of the connection.
    labels: Labels | None = field(default=None, kw_only=True)


class Field(Input):
    """A column of a source, a grouping key, or the result of a call."""


@dataclass(frozen=True, eq=False)
class OuterValue(Input):
    """A value of the current row of an enclosing SELECT."""

    value: Scalar


@dataclass(frozen=True, eq=False)
class Subquery(Input):
    query: Query
    position: Position | None
    # Whether the query uses a value of the current row. If not, it has the same result for all rows of its SELECT.
    depends_on_row: bool = field(default=True, kw_only=True)


class ScalarSubquery(Subquery):
    """The only value of a query, or NULL if it has no row."""


class Exists(Subquery):
    """Whether a query has a row."""


@dataclass(frozen=True, eq=False)
class AnySubquery(Subquery):
    """`operand = ANY (query)`, or the same with another operator. Both sides are converted to `compared_type`."""

    operand: Scalar
    operator: str
    compared_type: SqlType | None
    is_three_valued: bool


class Origin(NamedTuple):
    """A condition before its source types were lowered. How they are lowered can depend on any of its literals."""

    resolved: Expression
    databases: SourceDatabases | None
    # If so, other literals may also need a warning.
    compares_labels: bool


@dataclass(frozen=True, eq=False, slots=True)
class Term:
    """A typed node of an expression: a constant, an input, or an operation with its operands."""

    # The same as syntax, which is what the plan of a view stores and what the code generator reads. Its children are the operands' forms.
    form: Expression
    # None for an untyped NULL, and for a node that has no value alone, such as a WHEN or a use of a lambda's variable.
    type: SqlType | None
    operands: Sequence[Term] = ()
    # Set if the executor provides the value. Such a term has no operands.
    input: Input | None = None

    def walk(self) -> Iterator[Term]:
        pending = [self]
        while pending:
            term = pending.pop()
            yield term
            pending += reversed(term.operands)

    def with_operands(self, operands: Sequence[Term]) -> Term:
        """The new operands must not change the type."""
        if all(new is old for new, old in zip(operands, self.operands, strict=True)):
            return self
        return Term(with_children(self.form, [operand.form for operand in operands]), self.type, operands)

    def stored(self, replacement: Callable[[Term], Expression | None]) -> Expression:
        """Return a new form, in which `replacement` can give an executor's own form for any term."""
        replaced = replacement(self)
        if replaced is not None:
            return replaced
        return with_children(self.form, [operand.stored(replacement) for operand in self.operands]) if self.operands else self.form


@dataclass(frozen=True, eq=False, kw_only=True)
class Scalar:
    """A checked expression."""

    # What to evaluate. It includes the conversions of `lowering`.
    root: Term
    # Its form without those conversions, for messages and for finding bounds. Both have the `SOURCE_` calls that source types need.
    written: Expression
    # The type and collation in the source database, unless `type` determines how the value compares.
    source_type: SourceType | None = None
    explicit_collation: str = ""
    labels: Labels | None = None
    # The subexpressions that the executor provides: every column, grouping key, subquery, and call that is not scalar.
    inputs: Mapping[Expression, Input]
    # Whether a comparison with NULL is unknown. Under ksqlDB's rules, it is false.
    is_three_valued: bool = True
    # Whether the operators in the expression read text that holds an ISO time as that time.
    converts_text_times: bool = False
    # Set for a condition, so that it can be bound again with other literals.
    origin: Origin | None = None

    @property
    def type(self) -> SqlType | None:
        """None for an untyped NULL."""
        return self.root.type

    @property
    def expression(self) -> Expression:
        return self.root.form

    def scope(self, functions: Functions, index_of: Callable[[Input], int] = lambda _: 0) -> Scope:
        """Return the scope in which to compile the expression. `index_of` gives the position of an input in the executor's row."""
        return shared_scope([self], functions, index_of)

    def part(self, term: Term) -> Scalar:
        """Return one of its terms as a scalar, so that an executor can evaluate it alone."""
        return replace(self, root=term, written=term.form)

    @property
    def as_input(self) -> Input | None:
        """The input that is the whole expression, if there is one."""
        return self.inputs.get(self.written)


def shared_scope(scalars: Sequence[Scalar], functions: Functions, index_of: Callable[[Input], int]) -> Scope:
    """Like `Scalar.scope`, for scalars of one clause that are compiled into one function."""
    inputs: dict[Expression, Input] = {}
    for scalar in scalars:
        inputs.update(scalar.inputs)

    def resolve(node: Expression) -> tuple[int, SqlType] | None:
        found = inputs.get(node)
        if found is None:
            return None
        return index_of(found), found.type

    return Scope(resolve, functions, standard=all(scalar.is_three_valued for scalar in scalars))


class SortKey(NamedTuple):
    value: Scalar
    descending: bool
    nulls_first: bool | None


# Calls


class Operand(NamedTuple):
    """A value, and the type to which a function converts it. The type is None for an untyped NULL that any overload accepts."""

    value: Scalar
    type: SqlType | None


@dataclass(frozen=True, eq=False, kw_only=True)
class Call:
    """A call of an aggregate or of a window function."""

    written: ast.AnalyticCall
    result: Field
    arguments: Sequence[Scalar]
    # What the function reads from each row. This omits literal parameters, and includes the value of WITHIN GROUP.
    operands: Sequence[Operand]
    # Whether the call means PostgreSQL's function of this name, which differs in types, rounding and errors.
    is_postgres_overload: bool
    order_by: Sequence[SortKey] = ()
    filter: Scalar | None = None

    @property
    def name(self) -> str:
        return self.written.name

    @property
    def distinct(self) -> bool:
        return self.written.distinct

    def scalars(self) -> Iterator[Scalar]:
        yield from self.arguments
        yield from (key.value for key in self.order_by)
        if self.filter is not None:
            yield self.filter


@dataclass(frozen=True, eq=False, kw_only=True)
class AggregateCall(Call):
    form: AggregateForm
    # The overload's Python implementation and its typed operands. An aggregate whose form has a signature has neither.
    accumulator: Accumulator | None = None
    typed_operands: Sequence[Typed] = ()
    # Set for a percentile.
    fraction: float | None = None


class FrameBound(NamedTuple):
    """`side` is PRECEDING, FOLLOWING or CURRENT ROW. An interval is an integer in the unit of the sort key, and UNBOUNDED is None."""

    side: str
    distance: Scalar | int | None


@dataclass(frozen=True, eq=False, kw_only=True)
class WindowCall:
    call: Call
    partition_by: Sequence[Scalar]
    order_by: Sequence[SortKey]
    # Set if the frame needs the only sort key converted to this type.
    sort_type: SqlType | None
    # ROWS, RANGE or GROUPS. The default frame has no unit and no bounds.
    unit: str | None
    bounds: Sequence[FrameBound]
    exclusion: str | None

    def scalars(self) -> Iterator[Scalar]:
        yield from self.call.scalars()
        yield from self.partition_by
        yield from (key.value for key in self.order_by)
        yield from (bound.distance for bound in self.bounds if isinstance(bound.distance, Scalar))


@dataclass(frozen=True, eq=False)
class Computed:
    """A grouping key or a call of a table function, and the field in which later clauses find it."""

    result: Field
    value: Scalar


@dataclass(frozen=True, eq=False)
class GroupingCall:
    """`GROUPING(keys)`."""

    written: ast.AnalyticCall
    result: Field
    keys: Sequence[Computed]


# Clauses


@dataclass(frozen=True, eq=False)
class Scan:
    """One mention of a table. `used` has the indexes of the columns that the query names."""

    table: Table
    used: set[int] = field(default_factory=set)

    @property
    def is_declared(self) -> bool:
        return self.table.is_declared


@dataclass(frozen=True, eq=False, kw_only=True)
class FromItem:
    """A source with a field for each of its columns, and its join with the items before it."""

    alias: str
    relation: Scan | Query
    fields: Sequence[Field]
    is_lateral: bool = False
    # INNER, LEFT, RIGHT, FULL or CROSS. None for the first item.
    join_kind: str | None = None
    is_asof: bool = False
    conditions: Sequence[Scalar] = ()
    # The order of a subquery's rows, if the query depends on it. Each key is one of `fields`.
    order: Sequence[SortKey] = ()


@dataclass(frozen=True, eq=False)
class TimeWindow:
    """ksqlDB's WINDOW clause. The bounds of a session depend on the grouping keys, and other bounds only on `time`."""

    definition: ast.Window
    time: Scalar
    start: Field
    end: Field

    @property
    def is_session(self) -> bool:
        return self.definition.kind == "SESSION"


@dataclass(frozen=True, eq=False, kw_only=True)
class Grouping:
    """Later clauses use only the results of the keys and calls, and the `carried` fields."""

    keys: Sequence[Computed]
    # The start and the end of the time window, if there is one. They are keys of every set.
    window_keys: Sequence[Computed]
    # Empty for a plain GROUP BY.
    sets: Sequence[Sequence[Computed]]
    calls: Sequence[AggregateCall | GroupingCall]
    # The columns within the keys. A subquery may repeat a key's expression, for which any row of the group gives the same value.
    carried: Sequence[Field]
    # The table functions within the keys, which multiply the rows before they are grouped.
    table_calls: Sequence[Computed] = ()


class OrderedText(NamedTuple):
    """The text that a SELECT compares by order, as values of the rows before WHERE. Text that holds only numbers needs a warning."""

    in_where: Sequence[Scalar]
    elsewhere: Sequence[Scalar]


# Queries


class OrderColumn(NamedTuple):
    """A sort key of a subquery, as the index of a column. No two rows have the same positions."""

    column: int
    descending: bool
    nulls_first: bool | None
    is_position: bool


@dataclass(frozen=True, eq=False, kw_only=True)
class Result:
    """What all kinds of queries have."""

    columns: tuple[Column, ...]
    # As in `columns`, except that an untyped NULL is None, so that a set operation can still choose its type.
    types: Sequence[SqlType | None]
    # Only the columns of the outermost query have these as text.
    source_types: Sequence[SourceType | None]
    # The order of the rows, if their reader depends on it, and how many of the last columns exist only for that.
    order_columns: Sequence[OrderColumn] = ()
    hidden_count: int = 0
    # Whether all rows come from declared sources.
    is_declared: bool
    # Whether text that holds an ISO time is sorted, grouped and matched as that time.
    has_text_times: bool = False
    order_by: Sequence[SortKey] = ()
    limit: int | None = None
    offset: int | None = None
    position: Position | None = None


@dataclass(frozen=True, eq=False, kw_only=True)
class Select(Result):
    """The clauses are in the order of their evaluation. A key of ORDER BY or DISTINCT ON that is selected is the output's own object."""

    sources: Sequence[FromItem]
    time_window: TimeWindow | None = None
    where: Sequence[Scalar] = ()
    grouping: Grouping | None = None
    having: Sequence[Scalar] = ()
    window_calls: Sequence[WindowCall] = ()
    qualify: Sequence[Scalar] = ()
    table_calls: Sequence[Computed] = ()
    outputs: Sequence[Scalar]
    distinct: bool = False
    distinct_on: Sequence[Scalar] = ()

    # The aliases of the sources whose columns `*` selects, and of those whose whole rows are compared or converted.
    starred: Collection[str] = ()
    read_whole: Collection[str] = ()
    has_subqueries: bool = False
    ordered_text: OrderedText


@dataclass(frozen=True, eq=False, kw_only=True)
class SetOperation(Result):
    """UNION, INTERSECT or EXCEPT of parts that are converted to `types`. Each sort key is one of `fields`."""

    operator: str
    distinct: bool
    parts: Sequence[Query]
    fields: Sequence[Field]


@dataclass(frozen=True, eq=False, kw_only=True)
class PreviousRows(Result):
    """Within the step of a recursive CTE, the rows of the previous iteration."""

    labels: Sequence[Labels | None]


@dataclass(frozen=True, eq=False, kw_only=True)
class Recursion(Result):
    """The rows of `first`, and those of `step` until it adds none."""

    first: Query
    step: Query
    previous: PreviousRows
    distinct: bool


Query: TypeAlias = Select | SetOperation | Recursion | PreviousRows
