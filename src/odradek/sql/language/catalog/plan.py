"""The plan of a streaming query: a tree of steps with the sources at its leaves.

Expressions in a plan refer to columns by unqualified names. In a join, the column `C` of the source `S` is named `S_C`. A column that
a step computes, such as an aggregate, is named by its SQL text.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from odradek.sql.language.catalog.model import Source, WindowInfo
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import Window, Within
from odradek.sql.language.types.schema import Column


@dataclass(frozen=True)
class Shape:
    """What a step produces. `columns` are those that the next step can use, and `keys` those of the record key."""

    columns: tuple[Column, ...]
    keys: tuple[Column, ...]
    key_format: FormatSpec
    window: WindowInfo | None
    is_table: bool

    def column(self, name: str) -> Column | None:
        return next((column for column in self.columns if column.name == name), None)

    def is_keyed_by(self, expressions: tuple[Expression, ...]) -> bool:
        """Whether the key is exactly this one column, so that no repartitioning is needed."""
        return len(self.keys) == 1 and expressions == (ColumnRef(self.keys[0].name),)


@dataclass(frozen=True, eq=False)
class Step:
    """`id` is unique in the plan. It follows ksqlDB's names, because stores and internal topics are named after it."""

    id: str
    shape: Shape

    @property
    def inputs(self) -> tuple[Step, ...]:
        return ()

    def describe(self) -> str:
        raise NotImplementedError

    def walk(self) -> Iterator[Step]:
        """Yield this step and all steps below it, the leftmost source first among the sources."""
        yield self
        for step in self.inputs:
            yield from step.walk()


@dataclass(frozen=True, eq=False)
class UnaryStep(Step):
    input: Step

    @property
    def inputs(self) -> tuple[Step, ...]:
        return (self.input,)


@dataclass(frozen=True, eq=False)
class Read(Step):
    """Reads a source. `prefix` precedes the names of its columns."""

    source: Source
    prefix: str

    def describe(self) -> str:
        return f"[ SOURCE ] {self.source.kind.lower()} {self.source.name} from topic {self.source.topic}"


@dataclass(frozen=True, eq=False)
class Derived(UnaryStep):
    """Presents the result of a subquery as a source: it adds the key, the window bounds and ROWTIME to the projected columns."""

    alias: str
    prefix: str

    def describe(self) -> str:
        return f"[ SUBQUERY ] {self.alias}"


@dataclass(frozen=True, eq=False)
class Filter(UnaryStep):
    predicate: Expression
    clause: Literal["WHERE", "HAVING"]

    def describe(self) -> str:
        return f"[ FILTER ] {format_expression(self.predicate)}"


@dataclass(frozen=True, eq=False)
class Rekey(UnaryStep):
    """Replaces the key, for PARTITION BY or before a join. Without expressions it removes the key."""

    expressions: tuple[Expression, ...]
    is_for_join: bool

    def describe(self) -> str:
        return f"[ REKEY ] {_listed(self.expressions) or 'NULL'}"


@dataclass(frozen=True, eq=False)
class Explode(UnaryStep):
    """Appends one column for each table function."""

    calls: tuple[FunctionCall, ...]

    def describe(self) -> str:
        return f"[ FLAT_MAP ] {_listed(self.calls)}"


@dataclass(frozen=True, eq=False)
class Aggregate(UnaryStep):
    """Its columns are the grouping expressions, the window bounds if it has a window, and the results of the calls."""

    group_by: tuple[Expression, ...]
    calls: tuple[FunctionCall, ...]
    window: Window | None
    grace_ms: int
    emits_final: bool

    @property
    def repartitions(self) -> bool:
        shape = self.input.shape
        return shape.is_table or shape.window is not None or not shape.is_keyed_by(self.group_by)

    def describe(self) -> str:
        text = f"[ AGGREGATE ] {_listed(self.calls)} by {_listed(self.group_by)}"
        if self.window is not None:
            text += f", {self.window.kind.lower()} window of {self.window.size}, grace {self.grace_ms} ms"
        return text + (", final results" if self.emits_final else "") + (", repartitioned" if self.repartitions else "")


@dataclass(frozen=True, eq=False)
class Join(Step):
    """Joins records with equal keys, or by `foreign_key`, an expression over the left columns that yields the right key."""

    left: Step
    right: Step
    kind: Literal["INNER", "LEFT", "RIGHT", "FULL"]
    condition: Expression
    within: Within | None
    foreign_key: Expression | None
    # True if the key is a new column, which follows those of both inputs.
    has_synthetic_key: bool
    # True if the stored rows use MessagePack instead of the formats of their sources.
    stores_exactly: bool = False
    # A RIGHT join swaps its sides. Plans of earlier releases do not swap the bounds of WITHIN with them, and neither does ksqlDB.
    swaps_within: bool = False
    # The grace period of a join of two streams.
    grace_ms: int = 0
    # True if a stream's records wait until the table has reached their time, because a repartition topic does not keep that order.
    is_ordered: bool = False

    @property
    def inputs(self) -> tuple[Step, ...]:
        return self.left, self.right

    def describe(self) -> str:
        sides = "-".join("table" if side.shape.is_table else "stream" for side in self.inputs)
        text = f"[ JOIN ] {self.kind.lower()} {'foreign-key' if self.foreign_key else sides} on {format_expression(self.condition)}"
        return text if self.within is None else f"{text} within ({self.within.before}, {self.within.after})"


@dataclass(frozen=True, eq=False)
class Project(UnaryStep):
    """Computes one expression for each column. The record key is unchanged, but its columns may get new names."""

    expressions: tuple[Expression, ...]

    def describe(self) -> str:
        items = [
            column.name if expression == ColumnRef(column.name) else f"{format_expression(expression)} AS {column.name}"
            for column, expression in zip(self.shape.columns, self.expressions, strict=True)
        ]
        return f"[ PROJECT ] {', '.join([*(f'{key.name} KEY' for key in self.shape.keys), *items])}"


@dataclass(frozen=True, eq=False)
class Write(UnaryStep):
    """Writes the results of a persistent query to its sink's topic."""

    sink: Source
    # How long the sink's topic keeps its records, if the query keeps its windows as long.
    window_retention_ms: int | None = None

    def describe(self) -> str:
        return f"[ SINK ] {self.sink.kind.lower()} {self.sink.name} to topic {self.sink.topic}"


@dataclass(frozen=True, eq=False)
class Push(UnaryStep):
    """Passes the results of a push query to its client."""

    def describe(self) -> str:
        return "[ PUSH ] to the client"


@dataclass(frozen=True)
class QueryPlan:
    """`columns` are those of a push query's rows, or of a persistent query's sink. The caller enforces `limit`."""

    root: Step
    columns: tuple[Column, ...]
    limit: int | None = None
    # Set if the query has replaced another definition, whose rows may still be in the sink.
    is_revised: bool = False

    @property
    def is_table(self) -> bool:
        return self.root.shape.is_table

    @property
    def has_state(self) -> bool:
        return any(isinstance(step, Join) or step.shape.is_table for step in self.root.walk())

    @property
    def window(self) -> WindowInfo | None:
        return self.root.shape.window

    @property
    def sources(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(step.source.name for step in self.root.walk() if isinstance(step, Read)))

    @property
    def topics(self) -> tuple[str, ...]:
        """The topics that the query reads."""
        return tuple(dict.fromkeys(step.source.topic for step in self.root.walk() if isinstance(step, Read)))

    def explain(self, counts: Mapping[str, int] | None = None) -> str:
        """Return the tree as text. `counts` are the numbers of rows that the steps have produced, by step id."""

        def lines(step: Step, depth: int) -> Iterator[str]:
            rows = f" | rows: {counts[step.id]}" if counts and step.id in counts else ""
            yield f"{'  ' * depth} > {step.describe()}{rows}\n"
            for below in step.inputs:
                yield from lines(below, depth + 1)

        return "".join(lines(self.root, 0))


def first_source(step: Step) -> Source:
    """Return the leftmost source, from which a query inherits its formats and its partition count."""
    return next(each.source for each in step.walk() if isinstance(each, Read))


def has_windows(root: Step) -> bool:
    """Whether a query has a windowed aggregation or a join of two streams."""
    windows = (step.window if isinstance(step, Aggregate) else step.within for step in root.walk() if isinstance(step, Aggregate | Join))
    return any(window is not None for window in windows)


def _listed(expressions: tuple[Expression, ...]) -> str:
    return ", ".join(map(format_expression, expressions))
