"""The text of one DuckDB job: its inputs, its temporary tables, and its expressions, which the ad hoc translator writes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, NoReturn, final

import pyarrow as pa

from odradek.sql.engines.adhoc.program import Program, Sql
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.jobs import Input
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.maintenance.bulk.narrowing import Narrowing
from odradek.sql.engines.maintenance.columns import converted, is_wide, narrowest_type, slices_of
from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.work import Work
from odradek.sql.engines.views.relations import Variable, variables_in
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.terms import typed_term
from odradek.sql.language.expressions.checker import Checker, check_value
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import DOUBLE, Row, SqlType

# DuckDB copies a batch when it receives it.
_INPUT_BATCH_ROWS: Final = 131_072


class Value(NamedTuple):
    """A name or an expression in DuckDB's syntax. Its type can be a narrower decimal than the planned one."""

    text: str
    type: SqlType


class Rows(NamedTuple):
    """What can follow FROM. All names in a job are unique, so none needs a qualifier."""

    text: str
    values: Sequence[Value]
    # Whether it reads an input, of which DuckDB does not know the size.
    is_streamed: bool


class Query(NamedTuple):
    """The last SELECT of a job, which reads the rows of a node."""

    values: Sequence[Value]
    clauses: str = ""


def _no_subquery(query: tree.Query) -> NoReturn:
    raise AssertionError("a plan has no subqueries")


def key_text(value: Value) -> str:
    """Return the one representation of all the values that are equal to this one."""
    if value.type == DOUBLE:
        return f"CASE WHEN isnan({value.text}) THEN 'NaN'::DOUBLE WHEN {value.text} = 0 THEN 0::DOUBLE ELSE {value.text} END"
    return value.text


@final
class Statements:
    def __init__(self, work: Work) -> None:
        self.program = Program(work.functions, Run(work.limits.duckdb_memory_bytes))
        self.inputs: list[Input] = []
        self.tables: list[str] = []
        # The nodes of which an expression has failed while the job ran.
        self.failed: set[Node] = set()
        self._work = work
        self._scalars = Scalars(self.program, _no_subquery)

    def input(self, types: Sequence[SqlType], read: Callable[[Sequence[int]], Iterable[ColumnBatch]]) -> Rows:
        """`read` returns the batches of the columns with some positions."""
        values = []
        for position, sql_type in enumerate(types):
            actual: SqlType = sql_type
            if is_wide(sql_type):
                actual = narrowest_type((batch.arrays[0] for batch in self._work.pacer.paced(read([position]))), sql_type)
            values.append(Value(self.program.name(), actual))
        # A relation needs a column even if only its rows count.
        schema = pa.schema([(value.text, storage_of(value.type).arrow) for value in values] or [(self.program.name(), pa.bool_())])

        def batches() -> Iterator[pa.RecordBatch]:
            for whole in read(range(len(types))):
                for batch in slices_of(whole, _INPUT_BATCH_ROWS):
                    arrays = list(map(converted, batch.arrays, types, [value.type for value in values]))
                    yield pa.RecordBatch.from_arrays(arrays or [pa.nulls(batch.row_count, pa.bool_())], schema=schema)

        self.inputs.append(Input(self.program.name("input"), schema, batches()))
        return Rows(self.inputs[-1].name, values, is_streamed=True)

    def select(self, values: Sequence[Value], source: str, clauses: str = "", *, is_streamed: bool) -> Rows:
        named = [Value(self.program.name(), value.type) for value in values]
        items = ", ".join(f"{value.text} AS {name.text}" for value, name in zip(values, named, strict=True))
        return Rows(f"(SELECT {items or f'true AS {self.program.name()}'} FROM {source} {clauses})", named, is_streamed)

    def materialized(self, rows: Rows) -> Rows:
        """DuckDB then computes all these rows with all their columns, whatever a later part of the query needs."""
        name = self.program.name("stored")
        self.tables.append(f"CREATE TEMP TABLE {name} AS FROM {rows.text}")
        return Rows(name, rows.values, is_streamed=False)

    @property
    def call_count(self) -> int:
        """Only an expression that calls Python can fail."""
        return len(self.program.calls)

    def expression(self, node: Node, expression: Expression, values: Mapping[Variable, Value], planned: SqlType) -> Value:
        def on_error(message: str, cause: BaseException, row: Row) -> None:
            if not isinstance(cause, Warning):
                self.failed.add(node)

        self.program.on_expression_error = on_error
        used = {variable: values[variable] for variable in variables_in(expression)}
        narrowing = Narrowing({variable: value.type for variable, value in used.items()}, self._work.functions)
        expression = narrowing.narrow(expression)
        fields: dict[Expression, tree.Input] = {}
        for variable, value in used.items():
            fields[variable] = tree.Field(value.type)
            self.program.values[fields[variable]] = Sql(*value)
        checker = Checker(narrowing.scope)
        sql_type = check_value(expression, narrowing.scope, checker).type
        scalar = tree.Scalar(root=typed_term(expression, fields, checker), written=expression, inputs=fields)
        text = self._scalars.value(scalar, planned if sql_type is None else None).text
        if sql_type is None or storage_of(sql_type) == storage_of(planned):
            return Value(text, planned)
        return Value(text, sql_type)

    def converted(self, value: Value, planned: SqlType) -> Value:
        """Give a narrow decimal its planned type."""
        if value.type == planned or storage_of(value.type) == storage_of(planned):
            return Value(value.text, planned)
        return Value(self._scalars.converted(Sql(*value), planned).text, planned)
