"""The state of a group: one flat row that starts with the number of rows, followed by the slots of each call.

A slot is an exact sum, so states can be added in any order. The exception is the slot of FIRST, which holds the smallest candidate.
The slot of a percentile or a collection has the summary of `ordered_values`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from decimal import Decimal, localcontext
from functools import partial
from typing import Any, Final, TypeAlias, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.streaming.flow import tuple_text
from odradek.sql.engines.views.encoding import (
    Change,
    are_plain,
    key_getter,
    order_encoder,
    pack,
    pack_all,
    row_decoder,
    tail_of,
    with_tail,
)
from odradek.sql.engines.views.operators import standard_sums
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.engines.views.problems import RowProblems
from odradek.sql.engines.views.relations import Call
from odradek.sql.language.codegen.writer import Writer
from odradek.sql.language.functions import exact_sums
from odradek.sql.language.functions.java_numbers import EXACT, rescale
from odradek.sql.language.types.sql_types import BIGINT, BYTES, DOUBLE, INTEGER, NUMERIC, DecimalType, Row, SqlType

# The key of a group, and what to add to its state.
Partial: TypeAlias = tuple[Row, Sequence[Any]]
# Takes groups with their states, and returns their rows with the given weight.
type Finish = Callable[[Iterable[Partial], int], list[Change]]
type _OnError = Callable[[str, BaseException, None], None]

_MOMENTS: Final = ("x", "x * x")
# The function that computes the result, and the terms whose sums it needs.
OF_DOUBLES: Final[dict[str, tuple[Any, tuple[str, ...]]]] = {
    "SUM": (exact_sums.total().result, ("x",)),
    "AVG": (exact_sums.mean(None).result, ("x",)),
    **dict.fromkeys(("STDDEV", "STDDEV_SAMP", "STDDEV_SAMPLE"), (exact_sums.spread(True, True, None).result, _MOMENTS)),
    **dict.fromkeys(("VARIANCE", "VAR_SAMP"), (exact_sums.spread(False, True, None).result, _MOMENTS)),
    "STDDEV_POP": (exact_sums.spread(True, False, None).result, _MOMENTS),
    "VAR_POP": (exact_sums.spread(False, False, None).result, _MOMENTS),
    **dict.fromkeys(("CORR", "CORRELATION"), (exact_sums.correlation(False).result, ("x", "y", "x * x", "y * y", "x * y"))),
}
# As in `exact_sums`, the sums of doubles follow the numbers of values, infinities, negative infinities and NaNs.
DOUBLE_COUNTERS: Final = 4
_ANY_DECIMAL: Final = DecimalType(1, 0)


def _slot_types(call: Call) -> list[SqlType]:
    if call.function in ("COUNT", "FIRST") or call.is_ordered:
        return [BIGINT if call.function == "COUNT" else BYTES]
    if call.arguments[0].type == DOUBLE:
        return [*[BIGINT] * DOUBLE_COUNTERS, *[_ANY_DECIMAL] * len(OF_DOUBLES[call.function][1])]
    return [BIGINT, *(_ANY_DECIMAL if one == NUMERIC else one for one in standard_sums.sum_types(call))]


@final
class Accumulators:
    def __init__(self, step: AggregateStep) -> None:
        self._step, self._input = step, step.inputs[0]
        self.types: list[SqlType] = [BIGINT]
        # The first slot of each call. Equal calls share their slots.
        self.slots: dict[Call, int] = {}
        for call in dict.fromkeys(step.calls):
            self.slots[call] = len(self.types)
            self.types += _slot_types(call)
        self.empty: list[Any] = [None if one == BYTES else Decimal(0) if isinstance(one, DecimalType) else 0 for one in self.types]

    def candidate(self, call: Call) -> Callable[[Row], bytes]:
        """Return the function that encodes a row's value for FIRST."""
        order, value_of = self._candidate_parts(call)
        return lambda row: with_tail(order(row), pack(value_of(row)))

    def candidates(self, call: Call) -> Callable[[Sequence[Row]], list[bytes]]:
        """Like `candidate`, for many rows."""
        order, value_of = self._candidate_parts(call)
        return lambda rows: list(map(with_tail, map(order, rows), pack_all(list(map(value_of, rows)))))

    def _candidate_parts(self, call: Call) -> tuple[Callable[[Row], bytes], Callable[[Row], Row]]:
        columns = self._input.columns
        return order_encoder(call.order, columns), picker([columns.index(call.arguments[0])])

    def combiner(self, only: Call | None = None) -> Callable[[Iterable[Change]], list[Partial]]:
        """Return the function that aggregates a batch: for one call, or else for the row count and all calls that store no values."""
        writer, keys = Writer(None), self._input.keys
        with writer.function(["changes"]) as name, writer.block(f"with {writer.constant(localcontext)}({writer.constant(EXACT)}):"):
            writer.line("states, result = {}, []")
            with writer.block("for row, weight in changes:"):
                key = f"{writer.constant(key_getter(keys))}(row)"
                plain = "row[0]" if len(keys) == 1 else f"row[:{len(keys)}]"
                writer.line(f"identity = {plain if are_plain(one.type for one in keys) else f'{writer.constant(pack)}({key})'}")
                with writer.block("if (state := states.get(identity)) is None:"):
                    writer.line(f"state = states[identity] = {writer.constant(self.empty)}.copy()")
                    writer.line(f"result.append(({key}, state))")
                if only is None:
                    writer.line("state[0] += weight")
                for call in [only] if only else [one for one in self.slots if not self._step.stores_values(one)]:
                    self._write_call(writer, call)
            writer.line(f"return [one for one in result if one[1] != {writer.constant(self.empty)}]")
        function: Callable[[Iterable[Change]], list[Partial]] = writer.finish(name)
        return function

    def adder(self, call: Call) -> Callable[[list[Any], Row, int], None]:
        """Return the function that adds one row with a weight to a state."""
        writer, is_exact = Writer(None), any(isinstance(one, DecimalType) for one in self.types)
        context = f"with {writer.constant(localcontext)}({writer.constant(EXACT)}):"
        with writer.function(["state", "row", "weight"]) as name, writer.block(context) if is_exact else nullcontext():
            self._write_call(writer, call)
        function: Callable[[list[Any], Row, int], None] = writer.finish(name)
        return function

    def _write_call(self, writer: Writer, call: Call) -> None:
        slot, values = self.slots[call], {one: f"row[{self._input.columns.index(one)}]" for one in call.inputs}
        arguments = [values[one] for one in call.arguments]
        with writer.block(f"if {' and '.join(f'{one} is not None' for one in values.values()) or True}:"):
            if call.function == "FIRST":
                writer.line(f"state[{slot}] = {writer.constant(least)}(state[{slot}], {writer.constant(self.candidate(call))}(row))")
                return
            writer.line(f"state[{slot}] += weight")
            if call.function == "COUNT":
                return
            if call.arguments[0].type != DOUBLE:
                for index, term in enumerate(standard_sums.terms(call, arguments[0], writer.constant), slot + 1):
                    writer.line(f"state[{index}] += {term} * weight")
                return
            with writer.block(f"if {' and '.join(f'{writer.constant(math.isfinite)}({one})' for one in arguments)}:"):
                for name, argument in zip("xy", arguments, strict=False):
                    writer.line(f"{name} = {writer.constant(Decimal)}({argument})")
                for index, term in enumerate(OF_DOUBLES[call.function][1], slot + DOUBLE_COUNTERS):
                    writer.line(f"state[{index}] += {term} * weight")
            writer.line(f"else: state[{slot} + (1 if {arguments[0]} > 0 else 2 if {arguments[0]} < 0 else 3)] += weight")

    def merger(self) -> Callable[[Sequence[Any], Sequence[Any]], list[Any]]:
        writer = Writer(None)
        templates = {"BYTES": writer.constant(least) + "(a[{0}], b[{0}])", "DECIMAL": writer.constant(EXACT.add) + "(a[{0}], b[{0}])"}
        with writer.function(["a", "b"]) as name:
            slots = (templates.get(one.base, "a[{0}] + b[{0}]").format(index) for index, one in enumerate(self.types))
            writer.line(f"return [{', '.join(slots)}]")
        function: Callable[[Sequence[Any], Sequence[Any]], list[Any]] = writer.finish(name)
        return function

    def finisher(self, problems: RowProblems, ordered: Mapping[Call, Callable[[Any], Any]]) -> Finish:
        """For a percentile or a collection, `ordered` has the function from its slot to its result."""
        writer = Writer(None)
        results = [
            f"{writer.constant(ordered[call])}(state[{self.slots[call]}])"
            if call in ordered
            else self._result_code(writer, call, problems.on_error)
            for call in self._step.calls
        ]
        with writer.function(["groups", "weight"]) as name:
            writer.line(f"{writer.constant(problems)}.weight = weight")
            writer.line(f"return [(key + {tuple_text(results)}, weight) for key, state in groups]")
        function: Finish = writer.finish(name)
        return function

    def result(self, call: Call, on_error: _OnError) -> Callable[[Sequence[Any]], Any]:
        writer = Writer(None)
        with writer.function(["state"]) as name:
            writer.line(f"return {self._result_code(writer, call, on_error)}")
        function: Callable[[Sequence[Any]], Any] = writer.finish(name)
        return function

    def _result_code(self, writer: Writer, call: Call, on_error: _OnError) -> str:
        """Return the expression that computes a call's result from `state`."""
        slot = self.slots[call]
        count, total = f"state[{slot}]", f"state[{slot + 1}]"
        if call.function == "COUNT":
            return count
        if call.function == "SUM_OF_COUNTS":
            return total
        sql_type = call.arguments[0].type
        if call.function == "FIRST":
            decode = writer.constant(row_decoder([sql_type]))
            return f"(state[{slot}] and {decode}({writer.constant(tail_of)}(state[{slot}]))[0])"
        if call.is_standard and call.function == "SUM" and sql_type in (INTEGER, BIGINT):
            return f"({writer.constant(Decimal)}({total}) if {count} > 0 else None)"
        if call.is_standard:
            return f"{writer.constant(self._standard_result(call, on_error))}(state)"
        if sql_type == DOUBLE:
            finish, end = writer.constant(OF_DOUBLES[call.function][0]), slot + len(_slot_types(call))
            empty = writer.constant(math.nan if call.function.startswith("CORR") else None)
            return f"({finish}([*state[{slot}:{end}]]) if {count} > 0 else {empty})"
        if call.function == "AVG":
            return f"({total} / {count} if {count} > 0 else None)"
        if isinstance(sql_type, DecimalType):
            return f"({writer.constant(rescale)}({total}, {sql_type.scale}) if {count} > 0 else None)"
        integer_sum = f"({total} if {count} > 0 else None)"
        if call.function == "PARTIAL_SUM":
            return integer_sum
        report_overflow = writer.constant(partial(_report_overflow, call, on_error))
        return f"({integer_sum} if -2**63 <= {total} < 2**63 else {report_overflow}({total}))"

    def _standard_result(self, call: Call, on_error: _OnError) -> Callable[[Sequence[Any]], Any]:
        slot, width, finish = self.slots[call], len(_slot_types(call)), partial(standard_sums.of_exact_values, call)
        if call.arguments[0].type == DOUBLE:
            finish = partial(standard_sums.of_doubles, call, OF_DOUBLES[call.function][0])

        def result(state: Sequence[Any]) -> Any:
            try:
                return finish(state[slot : slot + width]) if state[slot] > 0 else None
            except ArithmeticError as error:
                on_error(f"Error computing aggregate {call.function}({call.arguments[0].name}): {error}", error, None)
                return None

        return result


def _report_overflow(call: Call, on_error: _OnError, total: int) -> None:
    message = f"Error computing aggregate SUM({call.arguments[0].name}): {total} is out of range for BIGINT."
    on_error(f"{message} Cast the argument to DECIMAL(38, 0).", OverflowError(message), None)


def least(one: bytes | None, other: bytes | None) -> bytes | None:
    return one if other is None or (one is not None and one < other) else other
