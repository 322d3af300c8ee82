"""The implementation of one aggregate call."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from odradek.sql.language.functions.java_numbers import fit_decimal, integer_fitter
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, DecimalType, SqlType


@dataclass(frozen=True)
class Accumulator:
    """Folds values into a state, which is a value of `state_type`.

    `add` and `undo` take the state and the arguments, and return the new state. No function mutates a state, unless the call site is
    `in_memory`; such a state may also be any Python object.
    """

    state_type: SqlType
    result_type: SqlType
    initial: Callable[[], Any]
    add: Callable[..., Any]
    merge: Callable[[Any, Any], Any]
    # None if the function cannot subtract a row, and therefore cannot aggregate a table.
    undo: Callable[..., Any] | None = None
    # None if the state is the result.
    result: Callable[[Any], Any] | None = None
    # If this is false, a row with a NULL argument is skipped.
    accepts_null: bool = False
    # Whether the state's size depends on the number of rows.
    grows: bool = False
    # A Python expression that is equivalent to `add` and saves the call: `{0}` is the state and `{1}` the argument.
    add_template: str | None = None
    # Returns why the result of a state is incomplete or inexact, or None if it is neither.
    caveat: Callable[[Any], str | None] | None = None


class ResultOverflow(OverflowError):
    """The state of an aggregate is right, but its result does not fit the result type."""


def with_checked_result(accumulator: Accumulator, wraps: bool) -> Accumulator:
    """Make a numeric result raise ResultOverflow if it exceeds its type. With `wraps`, an integer wraps around instead."""
    sql_type, unchecked = accumulator.result_type, accumulator.result
    fit: Callable[[Any], Any]
    if isinstance(sql_type, DecimalType):
        fit = partial(fit_decimal, precision=sql_type.precision, scale=sql_type.scale)
        wider = f"DECIMAL({sql_type.precision + 19}, {sql_type.scale})"
    elif sql_type in (INTEGER, BIGINT):
        fit, wider = (integer_fitter(32, wraps), "BIGINT") if sql_type == INTEGER else (integer_fitter(64, wraps), "DECIMAL(38, 0)")
    else:
        return accumulator

    def result(state: Any) -> Any:
        value = state if unchecked is None else unchecked(state)
        try:
            return None if value is None else fit(value)
        except OverflowError:
            raise ResultOverflow(
                f"Numeric field overflow: {value} is out of range for {sql_type}. Cast the argument to {wider}. "
                "For a persistent query, do that with CREATE OR REPLACE, which keeps the exact value."
            ) from None

    return replace(accumulator, result=result)
