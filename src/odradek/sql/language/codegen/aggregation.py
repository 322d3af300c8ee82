"""Compiles the aggregate calls of a query into functions over one tuple of states.

An argument that fails is reported and treated as NULL. A failure of the aggregate itself raises EvaluationError, because continuing
would leave a wrong state. A result that overflows leaves the state intact, so the caller can choose to report it and give NULL.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from odradek.sql.errors import LimitExceeded
from odradek.sql.language.codegen.compiler import reported
from odradek.sql.language.codegen.writer import ErrorHandler, EvaluationError, Value, Writer
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.text_order import sampled_arguments
from odradek.sql.language.expressions.typed import Typed
from odradek.sql.language.functions.accumulator import Accumulator, ResultOverflow
from odradek.sql.language.syntax.expressions import FunctionCall
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import Row, SqlType


@dataclass(frozen=True)
class Aggregation:
    """Each state and result is a tuple with one element per call."""

    state_types: tuple[SqlType, ...]
    result_types: tuple[SqlType, ...]
    # The names of the functions that cannot subtract a row. If there are any, `undo` raises.
    without_undo: tuple[str, ...]
    grows: bool
    initial: Callable[[], Row]
    add: Callable[[Row, Row], Row]
    # `add` with the row first, as Streams calls it.
    add_row: Callable[[Row, Row], Row]
    undo: Callable[[Row, Row], Row]
    merge: Callable[[Row, Row], Row]
    result: Callable[[Row], Row]


@dataclass(frozen=True)
class _Call:
    accumulator: Accumulator
    arguments: Sequence[Typed]
    label: str


def compile_aggregates(
    calls: Sequence[FunctionCall],
    scope: Scope,
    on_error: ErrorHandler | None = None,
    in_memory: bool = False,
    *,
    subtracts: bool = False,
    overflows_to_null: bool = False,
    distinct_count: Callable[[SqlType], Accumulator] | None = None,
) -> Aggregation:
    """`scope` describes the input row. With `in_memory`, `add` and `merge` may mutate a state, and states are not serializable.

    `distinct_count` replaces the implementation of COUNT(DISTINCT). It receives the state type of the one that it replaces.
    """
    checker = Checker(scope)
    checked = []
    for call in calls:
        accumulator, arguments = checker.aggregate(call, in_memory, subtracts)
        if distinct_count is not None and is_distinct_count(call):
            accumulator = distinct_count(accumulator.state_type)
        text = format_expression(call)[:500]
        if on_error is not None:
            accumulator = _reporting_caveat(accumulator, text, on_error)
        sampled = sampled_arguments(call, [reported(argument, call) for argument in arguments])
        checked.append(_Call(accumulator, sampled, f"Error computing aggregate {text}"))
    without_undo = tuple(call.name for call, each in zip(calls, checked, strict=True) if each.accumulator.undo is None)

    def cannot_undo(state: Row, row: Row) -> Row:
        raise EvaluationError(f"{', '.join(without_undo)} cannot subtract a row.")

    return Aggregation(
        state_types=tuple(call.accumulator.state_type for call in checked),
        result_types=tuple(call.accumulator.result_type for call in checked),
        without_undo=without_undo,
        grows=any(call.accumulator.grows for call in checked),
        initial=_each(checked, [], lambda accumulator: accumulator.initial),
        add=_step(checked, on_error, is_undo=False),
        add_row=_step(checked, on_error, is_undo=False, parameters=("row", "state")),
        undo=cannot_undo if without_undo else _step(checked, on_error, is_undo=True),
        merge=_each(checked, ["left", "right"], lambda accumulator: accumulator.merge),
        result=_each(checked, ["state"], lambda accumulator: accumulator.result, on_error if overflows_to_null else None),
    )


def is_distinct_count(call: FunctionCall) -> bool:
    return call.name == "COUNT" and call.distinct


def _reporting_caveat(accumulator: Accumulator, call: str, on_error: ErrorHandler) -> Accumulator:
    """Report the first state with a caveat. A removal may take a state below its limit again, so it is checked before that too."""
    if (caveat := accumulator.caveat) is None:
        return accumulator
    is_reported = False

    def checking(function: Callable[..., Any]) -> Callable[..., Any]:
        def checked(state: Any, *arguments: Any) -> Any:
            nonlocal is_reported
            if not is_reported and (text := caveat(state)):
                is_reported = True
                on_error(f"{call}: {text}.", LimitExceeded(text), ())
            return function(state, *arguments)

        return checked

    undo = None if accumulator.undo is None else checking(accumulator.undo)
    return replace(accumulator, result=checking(accumulator.result or (lambda state: state)), undo=undo)


def _write_failing(writer: Writer, statement: str, call: _Call, result: str | None = None) -> None:
    with writer.block("try:"):
        writer.line(statement)
    if result is not None:
        with writer.block(f"except {writer.constant(ResultOverflow)} as error:"):
            writer.line(f"{result} = report({writer.constant(call.label)}, error, ())")
    with writer.block("except Exception as error:"):
        writer.line(f"fail({writer.constant(call.label)}, error, ())")


def _each(
    calls: Sequence[_Call],
    states: list[str],
    function_of: Callable[[Accumulator], Callable[..., Any] | None],
    on_overflow: ErrorHandler | None = None,
) -> Any:
    """Generate a function that applies each accumulator's function to its elements of the given states."""
    writer = Writer(on_overflow)
    with writer.function(states) as name:
        results = []
        for index, call in enumerate(calls):
            elements = ", ".join(f"{state}[{index}]" for state in states)
            if (function := function_of(call.accumulator)) is None:
                results.append(elements)
            else:
                results.append(writer.name())
                _write_failing(writer, f"{results[-1]} = {writer.constant(function)}({elements})", call, results[-1])
        writer.line(f"return ({''.join(f'{result}, ' for result in results)})")
    return writer.finish(name)


def _step(calls: Sequence[_Call], on_error: ErrorHandler | None, is_undo: bool, parameters: Sequence[str] = ("state", "row")) -> Any:
    writer = Writer(on_error)
    with writer.function(list(parameters)) as name:
        states = [writer.name("s") for _ in calls]
        listed = f"({''.join(f'{state}, ' for state in states)})"
        writer.line(f"{listed} = state")
        for state, call in zip(states, calls, strict=True):
            accumulator = call.accumulator
            values = [writer.atom(writer.value(argument)) for argument in call.arguments]
            codes = [state, *(value.code for value in values)]
            if accumulator.add_template is not None and not is_undo:
                code = accumulator.add_template.format(*codes)
            else:
                code = f"{writer.constant(accumulator.undo if is_undo else accumulator.add)}({', '.join(codes)})"
            step = Value(code, () if accumulator.accepts_null else tuple(value.code for value in values if value.is_nullable))
            _write_failing(writer, f"if {step.condition}: {state} = {code}" if step.requires else f"{state} = {code}", call)
        writer.line(f"return {listed}")
    return writer.finish(name)
