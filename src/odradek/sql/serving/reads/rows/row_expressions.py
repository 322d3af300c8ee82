"""Compiles the scalars of a row plan into functions of its rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, final

from odradek.sql.engines.adhoc.numeric_text import NumericText, advanced_sequences
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.codegen.compiler import compile_row, text_samples
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.codegen.writer import failing
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.text_order import TextSample
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression, FunctionCall, Literal
from odradek.sql.language.types.sql_types import STRING, Row, SqlType
from odradek.sql.serving.reads.arguments import Arguments
from odradek.sql.serving.reads.rows.row_runs import RowRun, report_to_current_run


class NeedsDuckDb(Exception):
    """The query has a large table that its conditions do not narrow, or a feature that row plans lack."""


class Layout(NamedTuple):
    """Where the inputs are in a row. A clause only appends values, so a row starts with the arguments and the row of each outer query."""

    positions: Mapping[tree.Input, int]
    width: int

    def extended(self, inputs: Sequence[tree.Input | None]) -> Layout:
        """None stands for a value that no expression reads."""
        added = {found: self.width + index for index, found in enumerate(inputs) if found is not None}
        return Layout({**self.positions, **added}, self.width + len(inputs))


@final
class RowCompiler:
    """The methods raise NeedsDuckDb and SqlError."""

    def __init__(self, functions: Functions, arguments: Arguments) -> None:
        self.functions = functions
        self.arguments = arguments
        self.samples: list[TextSample] = []
        self.numeric_text = NumericText()
        self._on_error = failing(report_to_current_run) if semantics_of(functions).errors_end_query else report_to_current_run

    def position(self, found: tree.Input | None, layout: Layout) -> int | None:
        if isinstance(found, tree.OuterValue) and found not in layout.positions:
            return self.position(found.value.root.input, layout)
        return None if found is None else layout.positions.get(found, self.arguments.positions.get(found))

    def prefix_scope(self, scalar: tree.Scalar, layout: Layout) -> Scope:
        """Return a scope that resolves only the inputs which the layout has."""

        def resolve(node: Expression) -> tuple[int, SqlType] | None:
            found = scalar.inputs.get(node)
            position = self.position(found, layout)
            return None if found is None or position is None else (position, found.type)

        return Scope(resolve, self.functions, standard=scalar.is_three_valued)

    def _scope(self, scalars: Sequence[tree.Scalar], layout: Layout) -> Scope:
        def index_of(found: tree.Input) -> int:
            position = self.position(found, layout)
            if position is None:
                raise NeedsDuckDb
            return position

        for scalar in scalars:
            self.arguments.note_constants(scalar.expression)
        return tree.shared_scope(scalars, self.functions, index_of)

    def row(self, values: Sequence[tree.Scalar], layout: Layout, *, is_probe: bool = False) -> Callable[[Row], Row]:
        """The failures of a probe are not those of the query."""
        positions = [self.position(value.root.input, layout) for value in values]
        if None not in positions:
            return picker([position for position in positions if position is not None])
        if len({value.is_three_valued for value in values}) > 1 or _has_conflicting_inputs(values):
            parts = [self.row([value], layout, is_probe=is_probe) for value in values]
            return lambda row: tuple([part(row)[0] for part in parts])
        on_error = (lambda *_: None) if is_probe else self._on_error
        compiled: Any = compile_row([value.expression for value in values], self._scope(values, layout), on_error)
        self.samples += text_samples(compiled)
        function: Callable[[Row], Row] = compiled
        return function

    def filter(self, conditions: Sequence[tree.Scalar], layout: Layout, clause: str) -> Callable[[Row], Row | None]:
        """Return the function that gives a row itself if it meets the conditions."""
        test = all_of([condition.expression for condition in conditions])
        matches = compile_row([], self._scope(conditions, layout), self._on_error, test, clause)
        self.samples += text_samples(matches)
        return lambda row: None if matches(row) is None else row

    def table_functions(self, calls: Sequence[tree.Computed], layout: Layout) -> Callable[[Row], list[Row]]:
        expressions = [call.value.expression for call in calls if isinstance(call.value.expression, FunctionCall)]
        compiled = compile_table_functions(expressions, self._scope([call.value for call in calls], layout), self._on_error).rows
        self.samples += text_samples(compiled)
        return compiled

    def text_probe(self, values: Sequence[tree.Scalar]) -> Callable[[RowRun, Iterable[Row]], None] | None:
        """Return the function that examines rows of these values, by which the query orders. Text that holds numbers needs a warning."""
        numbers = {
            index: self.numeric_text.number_of(value.written)
            for index, value in enumerate(values)
            if value.type == STRING and not isinstance(value.written, Literal)
        }

        def examine(run: RowRun, rows: Iterable[Row]) -> None:
            for index, number in numbers.items():
                run.text_kinds.update(advanced_sequences(number, (row[index] for row in rows)))

        return examine if numbers else None


def _has_conflicting_inputs(values: Sequence[tree.Scalar]) -> bool:
    """One expression can mean a grouping key in one scalar, and a column in another."""
    inputs: dict[Expression, tree.Input] = {}
    return any(inputs.setdefault(node, found) is not found for value in values for node, found in value.inputs.items())
