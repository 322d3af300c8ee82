"""The syntax tree of queries."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, TypeAlias

from odradek.sql.language.syntax.expressions import ColumnRef, Expression, Node

UNIT_MS: Final = {"DAYS": 86_400_000, "HOURS": 3_600_000, "MINUTES": 60_000, "SECONDS": 1000, "MILLISECONDS": 1}


class Duration(NamedTuple):
    """A duration as it was written. `unit` is a key of `UNIT_MS`."""

    amount: int
    unit: str

    @property
    def ms(self) -> int:
        return self.amount * UNIT_MS[self.unit]

    def __str__(self) -> str:
        return f"{self.amount} {self.unit}"


@dataclass(frozen=True)
class Window(Node):
    """`size` is the inactivity gap of a session window. Only hopping windows have `advance`."""

    kind: Literal["TUMBLING", "HOPPING", "SESSION"]
    size: Duration
    advance: Duration | None = None
    retention: Duration | None = None
    grace: Duration | None = None


@dataclass(frozen=True)
class Within(Node):
    before: Duration
    after: Duration
    grace: Duration | None = None


@dataclass(frozen=True)
class SelectExpression(Node):
    expression: Expression
    alias: str | None = None
    # The column's name in the standard dialect.
    label: str | None = None


@dataclass(frozen=True)
class AllColumns(Node):
    """`*` or `source.*`."""

    source: str | None = None


@dataclass(frozen=True)
class AllFields(Node):
    """`base->*`."""

    base: Expression


SelectItem: TypeAlias = SelectExpression | AllColumns | AllFields


class BoundColumn(NamedTuple):
    """`name` and `label` are those that the query was written with. `current` is its latest name."""

    name: str
    label: str | None
    current: str
    id: str = ""
    is_dropped: bool = False


class TableBinding(NamedTuple):
    """What a table of a database source and its columns have become; see `catalog.bindings`. `table` is its latest name."""

    table: str
    columns: tuple[BoundColumn, ...]
    table_id: str = ""
    # Only for MySQL, whose own views follow names: the earlier names of the table, and the one that another table has now.
    former_names: tuple[str, ...] = ()
    reused_name: str | None = None

    @property
    def has_changed_columns(self) -> bool:
        return any(column.is_dropped or column.current != column.name for column in self.columns)

    @property
    def items(self) -> tuple[SelectExpression, ...]:
        """A select list that gives the remaining columns their former names."""
        remaining = (column for column in self.columns if not column.is_dropped)
        return tuple(SelectExpression(ColumnRef(column.current), column.name, column.label) for column in remaining)


@dataclass(frozen=True)
class SourceRef(Node):
    """A stream, table, CTE or topic in FROM. `written` keeps the case of an unquoted name, and `schema` is the `x` of `x.name`."""

    name: str
    alias: str | None = None
    written: str = ""
    # Empty in a stored query, where the name is exact and never means a CTE.
    schema: str | None = None
    # In a stored query, what `*` stood for at its creation.
    columns: tuple[str, ...] = field(default=(), compare=False, kw_only=True)
    # In a stored query, once its table has had a migration. The query then sees only these columns.
    binding: TableBinding | None = field(default=None, compare=False, kw_only=True)

    def spelled_out(self) -> SourceRef | Subquery:
        """What means the same without a binding."""
        if self.binding is None or not self.binding.has_changed_columns:
            return self
        return Subquery(Select(self.binding.items, SourceRef(self.name, schema="")), self.alias or self.name)

    @property
    def full_name(self) -> str:
        """The catalog has a database source's tables under such names."""
        return f"{self.schema}.{self.name}" if self.schema else self.name

    @property
    def is_topic(self) -> bool:
        """Whether a stored query has pinned the name to an undeclared topic."""
        return self.schema == "" and bool(self.written)


@dataclass(frozen=True)
class Subquery(Node):
    """`columns` renames the first columns. A lateral subquery can use the columns of the sources before it."""

    query: Query
    alias: str | None = None
    columns: tuple[str, ...] = ()
    is_lateral: bool = False
    # The spellings of `columns` in the standard dialect.
    labels: tuple[str, ...] = field(default=(), compare=False, kw_only=True)
    # Whether it stands for a function with one column, whose alias then means that column instead of a row.
    is_scalar_function: bool = field(default=False, compare=False, kw_only=True)
    # If it stands for TUMBLE, HOP or SESSION: its time column, and how many of its last columns that function has added.
    window_time_column: str | None = field(default=None, compare=False, kw_only=True)
    window_column_count: int = field(default=0, compare=False, kw_only=True)


@dataclass(frozen=True)
class Join(Node):
    """Joins nest to the left. A comma makes a CROSS join. `using` replaces the condition, and is empty for a NATURAL join."""

    kind: Literal["INNER", "LEFT", "RIGHT", "FULL", "CROSS"]
    left: Relation
    right: SourceRef | Subquery
    condition: Expression | None
    within: Within | None = None
    using: tuple[str, ...] | None = None
    is_asof: bool = False


Relation: TypeAlias = SourceRef | Subquery | Join


@dataclass(frozen=True)
class OrderItem(Expression):
    expression: Expression
    descending: bool = False
    nulls_first: bool | None = None


@dataclass(frozen=True)
class FrameBound(Expression):
    """`side` is PRECEDING, FOLLOWING or CURRENT ROW. The first two are UNBOUNDED without a distance."""

    side: str
    distance: Expression | None = None


@dataclass(frozen=True)
class Over(Expression):
    """The window of a window function. `base` names a definition in the WINDOW clause, and `unit` is ROWS, RANGE or GROUPS."""

    base: str | None = None
    partition_by: tuple[Expression, ...] = ()
    order_by: tuple[OrderItem, ...] = ()
    unit: str | None = None
    bounds: tuple[FrameBound, ...] = ()
    exclusion: str | None = None


@dataclass(frozen=True)
class AnalyticCall(Expression):
    """A call that only ad hoc queries support: one with ORDER BY, WITHIN GROUP, FILTER or OVER."""

    name: str
    arguments: tuple[Expression, ...]
    distinct: bool = False
    order_by: tuple[OrderItem, ...] = ()
    filter: Expression | None = None
    over: Over | None = None
    ignores_nulls: bool = False


@dataclass(frozen=True)
class FieldText(Expression):
    """`base->>'name'`."""

    base: Expression
    name: str


@dataclass(frozen=True)
class CommonTable(Node):
    """One `name AS (query)` of a WITH clause."""

    name: str
    query: Query
    # Whether the clause is WITH RECURSIVE, which lets the query read itself.
    is_recursive: bool = False


@dataclass(frozen=True)
class Select(Node):
    items: tuple[SelectItem, ...]
    source: Relation | None
    window: Window | None = None
    where: Expression | None = None
    group_by: tuple[Expression, ...] = ()
    partition_by: tuple[Expression, ...] = ()
    having: Expression | None = None
    emit: Literal["CHANGES", "FINAL"] | None = None
    distinct: bool = False
    order_by: tuple[OrderItem, ...] = ()
    limit: int | None = None
    offset: int | None = None
    ctes: tuple[CommonTable, ...] = ()
    distinct_on: tuple[Expression, ...] = ()
    # Each set has indexes into `group_by`. A plain GROUP BY has no sets.
    grouping_sets: tuple[tuple[int, ...], ...] = ()
    windows: tuple[tuple[str, Over], ...] = ()
    qualify: Expression | None = None


@dataclass(frozen=True)
class Union(Node):
    """`a UNION [ALL] b ...`, or the same with INTERSECT or EXCEPT. `distinct` is false for ALL."""

    parts: tuple[Query, ...]
    distinct: bool = False
    emit: Literal["CHANGES", "FINAL"] | None = None
    order_by: tuple[OrderItem, ...] = ()
    limit: int | None = None
    offset: int | None = None
    ctes: tuple[CommonTable, ...] = ()
    operator: str = "UNION"


Query: TypeAlias = Select | Union


@dataclass(frozen=True)
class ScalarSubquery(Expression):
    query: Query


@dataclass(frozen=True)
class InSubquery(Expression):
    """`operand IN (query)`, or `operand < ANY (query)` with another operator."""

    operand: Expression
    query: Query
    operator: str = "="


@dataclass(frozen=True)
class Exists(Expression):
    query: Query
