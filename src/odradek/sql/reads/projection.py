"""Compiles the bound projection and filter of a lookup or a follower into functions of a stored row."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from odradek.sql.binder.table_reads import TableBinder
from odradek.sql.binder.tree import Scalar, shared_scope
from odradek.sql.catalog.model import Source
from odradek.sql.codegen.compiler import ErrorHandler, compile_predicate, compile_row
from odradek.sql.expressions.scope import Scope
from odradek.sql.functions.registry import Functions
from odradek.sql.syntax.queries import Select
from odradek.sql.types.sql_types import Row


@final
class Projection:
    """The constructor binds and compiles the select list, and raises SqlError. `binder` binds the filters of the same rows."""

    def __init__(self, select: Select, source: Source, alias: str, functions: Functions, on_error: ErrorHandler) -> None:
        self.source = source
        self.binder = TableBinder(source, alias, functions)
        self.bound = self.binder.projection(select)
        self.columns = self.bound.columns
        self.expressions = tuple(output.expression for output in self.bound.outputs)
        self._functions = functions
        self._on_error = on_error
        self._index_of = list(self.bound.fields.values()).index
        self.project = compile_row(self.expressions, shared_scope(self.bound.outputs, functions, self._index_of), on_error)

    def compile_filter(self, condition: Scalar) -> Callable[[Row], bool]:
        return compile_predicate(condition.expression, self.scope_of(condition), self._on_error)

    def scope_of(self, condition: Scalar) -> Scope:
        return condition.scope(self._functions, self._index_of)
