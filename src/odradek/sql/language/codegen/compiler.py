"""Compiles expressions to functions of a row.

An expression that fails for a row is reported to `on_error` and gives NULL, and a failing filter drops the row. Without `on_error`, the
function raises EvaluationError.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from odradek.sql.language.codegen.writer import ErrorHandler, EvaluationError, Writer
from odradek.sql.language.expressions.checker import check_predicate, check_value
from odradek.sql.language.expressions.coercion import coerce_value
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.standard_casts import assign
from odradek.sql.language.expressions.text_order import TextSample
from odradek.sql.language.expressions.typed import Constant, Typed, guarded
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import Row, SqlType, is_standard_only

__all__ = [
    "ErrorHandler",
    "EvaluationError",
    "compile_predicate",
    "compile_row",
    "compile_value",
    "constant_value",
    "reported",
    "text_samples",
]


def compile_value(expression: Expression, scope: Scope, on_error: ErrorHandler | None = None) -> Callable[[Row], Any]:
    return _compile_value(reported(check_value(expression, scope), expression), on_error)


def _compile_value(node: Typed, on_error: ErrorHandler | None) -> Callable[[Row], Any]:
    writer = Writer(on_error)
    with writer.function(["row"]) as name:
        writer.line(f"return {writer.value(node).full}")
    function: Callable[[Row], Any] = writer.finish(name)
    return function


def compile_predicate(
    expression: Expression, scope: Scope, on_error: ErrorHandler | None = None, clause: str = "WHERE"
) -> Callable[[Row], bool]:
    writer = Writer(on_error)
    with writer.function(["row"]) as name:
        _write_filter(writer, expression, scope, clause, rejected="False")
        writer.line("return True")
    function: Callable[[Row], bool] = writer.finish(name)
    return function


def compile_row(
    expressions: Sequence[Expression],
    scope: Scope,
    on_error: ErrorHandler | None = None,
    where: Expression | None = None,
    clause: str = "WHERE",
) -> Callable[[Row], Row | None]:
    """Compile a filter and a projection into one function, which returns None for a row that the filter drops."""
    writer = Writer(on_error)
    with writer.function(["row"]) as name:
        if where is not None:
            _write_filter(writer, where, scope, clause, rejected="None")
        values = [writer.value(reported(check_value(expression, scope), expression)) for expression in expressions]
        writer.line(f"return ({''.join(f'{value.full}, ' for value in values)})")
    function: Callable[[Row], Row | None] = writer.finish(name)
    return function


def constant_value(expression: Expression, functions: Functions, target: SqlType | None = None) -> Any:
    """Evaluate an expression without columns. Raises CoercionError if the value does not convert implicitly to `target`."""
    node = check_value(expression, Scope(lambda _: None, functions))
    if target is not None and (functions.dialect.is_standard or is_standard_only(target)):
        node = assign(node, target, functions.dialect)
    value = node.value if isinstance(node, Constant) else _compile_value(reported(node, expression), None)(())
    return value if target is None else coerce_value(value, node.type, target)


def text_samples(compiled: Callable[..., Any]) -> list[TextSample]:
    """Return all the state that a compiled function keeps between rows."""
    return [value for value in compiled.__globals__.values() if isinstance(value, TextSample)]


def reported(node: Typed, expression: Expression) -> Typed:
    """Guard a whole expression."""
    return guarded(node, f"Error computing expression {format_expression(expression)[:500]}")


def _write_filter(writer: Writer, expression: Expression, scope: Scope, clause: str, rejected: str) -> None:
    node = check_predicate(expression, scope, clause)
    with writer.block("try:"):
        writer.line(f"if not {writer.value(node, as_test=True).test}: return {rejected}")
    with writer.block("except Exception as error:"):
        writer.line(f"report({writer.constant(f'Error evaluating predicate {format_expression(expression)[:500]}')}, error, row)")
        writer.line(f"return {rejected}")
