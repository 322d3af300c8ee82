"""Compiles the filters and projections between two steps into one loop over a batch of changes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from odradek.sql.engines.streaming.flow import tuple_text
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.plan import Flow, Stage, Step
from odradek.sql.engines.views.problems import RowProblems
from odradek.sql.engines.views.relations import SingleValue, Variable
from odradek.sql.language.codegen.compiler import reported
from odradek.sql.language.codegen.writer import Writer
from odradek.sql.language.expressions import typed
from odradek.sql.language.expressions.checker import check_value
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.text_order import has_chosen_order, sampled_arguments
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression, FunctionCall
from odradek.sql.language.types.sql_types import STRING
from odradek.sql.sqlstates import CARDINALITY_VIOLATION, DataError
from odradek.streams.processors.pacer import Pacer


def slots_of(columns: Sequence[Variable]) -> dict[Variable, int]:
    return {column: index for index, column in enumerate(columns)}


def scope_of(slots: Mapping[Variable, int], functions: Functions) -> Scope:
    return Scope(lambda node: (slots[node], node.type) if isinstance(node, Variable) else None, functions, standard=True)


def compile_flow(
    flow: Flow, step: Step, side: int, functions: Functions, problems: RowProblems, pacer: Pacer
) -> Callable[[list[Change]], list[Change]]:
    """Return the function from the producer's output to one input of a step."""
    return compile_stages(flow.producer.columns, flow.stages, step.inputs[side].columns, sorted_text_of(step), functions, problems, pacer)


def sorted_text_of(step: Step) -> list[Variable]:
    return [key.variable for key in step.sort_keys() if key.variable.type == STRING]


def compile_stages(
    given: Sequence[Variable],
    stages: Sequence[Stage],
    columns: Sequence[Variable],
    sorted_text: Sequence[Variable],
    functions: Functions,
    problems: RowProblems,
    pacer: Pacer,
) -> Callable[[list[Change]], list[Change]]:
    """Return the function from rows with the `given` columns to rows with `columns`."""
    if not (stages or sorted_text) and list(given) == list(columns):
        return lambda changes: changes
    slots, width = slots_of(given), len(given)
    chosen = {target for _, expression, target in stages if has_chosen_order(expression)}
    writer, scope = Writer(problems.on_error), scope_of(slots, functions)
    with writer.function(["changes"]) as name:
        writer.line("result = []")
        with writer.block("for row, weight in changes:"):
            if stages:
                writer.line(f"{writer.constant(problems)}.weight = weight")
                writer.line(f"if {writer.constant(pacer)}.is_due: {writer.constant(pacer.pause)}()")
            for kind, expression, target in stages:
                if target is not None and isinstance(expression, Variable):
                    slots[target] = slots[expression]
                    continue
                value = writer.value(reported(_checked(expression, scope), expression), as_test=kind == "filter")
                if target is not None:
                    writer.line(f"row += ({value.full},)")
                    slots[target], width = width, width + 1
                else:
                    writer.line(f"if not {value.test}: continue" if kind == "filter" else f"weight *= {value.full}")
            for column in (column for column in sorted_text if column not in chosen):
                # This writes the check for text that holds only numbers.
                writer.value(sampled_arguments(FunctionCall("MIN", (column,)), [check_value(column, scope)])[0])
            writer.line(f"result.append(({tuple_text(f'row[{slots[column]}]' for column in columns)}, weight))")
        writer.line("return result")
    function: Callable[[list[Change]], list[Change]] = writer.finish(name)
    return function


def _checked(expression: Expression, scope: Scope) -> typed.Typed:
    if isinstance(expression, SingleValue):
        count, value = (check_value(one, scope) for one in expression.arguments)
        return typed.call(value.type, _single_value, count, value, accepts_null=True, returns_null=True)
    return check_value(expression, scope)


def _single_value(count: int | None, value: Any) -> Any:
    if count is not None and count > 1:
        raise DataError("A subquery that is used as a value returned more than one row.", sqlstate=CARDINALITY_VIOLATION)
    return value
