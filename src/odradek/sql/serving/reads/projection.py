"""Compiles the bound projection and filter of a column scan or a follower into functions of a stored row."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import final

from odradek.sql.language.binder import tree
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.binder.terms import conjunction
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.codegen.compiler import ErrorHandler, compile_predicate, compile_row
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.bound_queries import stored_columns


@final
class Projection:
    """`select` only filters and projects `source`. The methods raise SqlError."""

    def __init__(self, select: tree.Select, source: Source, functions: Functions, on_error: ErrorHandler) -> None:
        (item,) = select.sources
        assert isinstance(item.relation, tree.Scan)
        self.stored_columns = stored_columns(source)
        self.outputs = select.outputs
        positions = {column.name: position for position, column in enumerate(self.stored_columns)}
        fields = zip(item.fields, item.relation.table.columns, strict=True)
        self._positions: dict[tree.Input | None, int] = {
            field: positions[column.name] for field, column in fields if column.name in positions
        }
        # For each output, the position of the stored column that it repeats.
        self.selected_positions = [self._positions.get(output.root.input) for output in select.outputs]
        self._functions = functions
        self._on_error = on_error
        scope = tree.shared_scope(select.outputs, functions, self._positions.__getitem__)
        self.project = compile_row([output.expression for output in select.outputs], scope, on_error)

    def used_names(self, values: Sequence[tree.Scalar]) -> set[str]:
        return {self.stored_columns[self._positions[found]].name for value in values for found in value.inputs.values()}

    def compile_filter(self, condition: tree.Scalar) -> Callable[[Row], bool]:
        return compile_predicate(condition.expression, self.scope_of(condition), self._on_error)

    def scope_of(self, condition: tree.Scalar) -> Scope:
        return condition.scope(self._functions, self._positions.__getitem__)


def combined(conditions: Sequence[tree.Scalar]) -> tree.Scalar | None:
    """Return one condition for those of a WHERE clause."""
    if not conditions:
        return None
    return replace(
        conditions[0],
        root=conjunction([condition.root for condition in conditions]),
        written=all_of([condition.written for condition in conditions]),
        inputs={node: found for condition in conditions for node, found in condition.inputs.items()},
    )
