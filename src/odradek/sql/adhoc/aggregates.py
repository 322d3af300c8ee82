"""Translates aggregate calls, to DuckDB's own functions where those give the same result."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from decimal import Decimal
from itertools import starmap
from typing import Final, final

from odradek.sql.adhoc.conditions import is_volatile
from odradek.sql.adhoc.lowering import lowered
from odradek.sql.adhoc.program import Sql
from odradek.sql.adhoc.python_aggregates import PythonAggregate
from odradek.sql.adhoc.scalars import Scalars
from odradek.sql.adhoc.standard_native import bounding_type
from odradek.sql.adhoc.text_times import by_time
from odradek.sql.duck.storage import DECIMAL_DIGITS_MAX, literal, rows_of, storage_of
from odradek.sql.errors import SqlError
from odradek.sql.expressions.checker import Checker
from odradek.sql.expressions.coercion import widens
from odradek.sql.expressions.standard_casts import exact_type
from odradek.sql.functions.accumulator import Accumulator
from odradek.sql.functions.signatures import FunctionKind
from odradek.sql.functions.standard.aggregates import SPREADS, mean, spread
from odradek.sql.functions.standard.decimals import EXACT, rounded
from odradek.sql.syntax.batch_features import BATCH_AGGREGATES
from odradek.sql.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal
from odradek.sql.syntax.formatting import format_expression, quoted_if_needed
from odradek.sql.syntax.queries import AnalyticCall
from odradek.sql.types.sql_types import BIGINT, DOUBLE, NUMERIC, STRING, DecimalType, SqlType, has_spellings

_SAME_IN_DUCKDB: Final = {
    **{name: name for name in ("COUNT", "MIN", "MAX", "BOOL_AND", "BOOL_OR", "MEDIAN", "STDDEV_POP", "VAR_POP", "VAR_SAMP", "VARIANCE")},
    **dict.fromkeys(("STDDEV", "STDDEV_SAMP", "STDDEV_SAMPLE"), "STDDEV_SAMP"),
}
# The results of these depend only on the set of values.
_OVER_SETS: Final = ("COUNT_DISTINCT", "APPROX_COUNT_DISTINCT", "TOPKDISTINCT", "ATTR")
# A sum of narrower decimals cannot overflow DuckDB's in fewer than ten billion rows.
_SUMMED_DIGITS_MAX: Final = 28
_NATIVE_TOP_MAX: Final = 1000


def typed_arguments(call: AnalyticCall, parameters: Sequence[SqlType | None], scalars: Scalars, optional: int = 0) -> list[Sql]:
    """Check and convert the arguments of a function that only DuckDB implements. None accepts any type."""
    if not len(parameters) - optional <= len(call.arguments) <= len(parameters):
        count = f"{len(parameters) - optional} to " * bool(optional) + str(len(parameters))
        raise SqlError(f"The number of arguments of {call.name} must be {count}, but is {len(call.arguments)}.", call.position)
    return [_argument(call, one, wanted, scalars) for one, wanted in zip(call.arguments, parameters, strict=False)]


def _argument(call: AnalyticCall, argument: Expression, wanted: SqlType | None, scalars: Scalars) -> Sql:
    found = scalars.type(argument)
    if wanted is not None and found is not None and not widens(found, wanted):
        raise SqlError(f"{call.name} needs a {wanted} here, not {found}.", argument.position, _cast_hint(argument, wanted))
    return scalars.value(argument, wanted or found or STRING)


def _cast_hint(argument: Expression, target: SqlType) -> str:
    shown = ColumnRef(argument.name) if isinstance(argument, ColumnRef) else argument
    return f"To convert the argument, write CAST({format_expression(shown, quoted_if_needed)} AS {target})."


@final
class AggregateWriter:
    """`input_order` returns the sort keys that restore the order of the records. `over` is empty, or the text of a window."""

    def __init__(self, call: AnalyticCall, scalars: Scalars, input_order: Callable[[], list[str]], over: str = "") -> None:
        self._call = call
        self._scalars = scalars
        self._input_order = input_order
        self._over = over
        self._filters = [] if call.filter is None else [scalars.condition(call.filter, "FILTER")]
        self._order = scalars.sort_keys(call.order_by)

    def write(self, keys: Sequence[Sql] | None = None) -> Sql:
        """Pass the `keys` of the groups if each row arrives once, in the order of the records."""
        call, scalars, functions = self._call, self._scalars, self._scalars.program.functions
        if functions.kind(call.name) is None and call.name in BATCH_AGGREGATES:
            return self._batch_aggregate()
        scope, _ = scalars.scope()
        checker = Checker(scope)
        plain = FunctionCall(call.name, tuple(lowered(one, scope) for one in call.arguments), call.distinct, position=call.position)
        try:
            accumulator, checked = checker.aggregate(plain, in_memory=True)
        except SqlError as error:
            if (
                len(call.arguments) == 1
                and functions.kind(call.name) is FunctionKind.AGGREGATE
                and scalars.type(call.arguments[0]) == STRING
            ):
                error.hint = _cast_hint(call.arguments[0], DOUBLE)
            raise
        parameters = checker.resolve_call(plain, FunctionKind.AGGREGATE).parameters
        varying = [one for one, parameter in zip(call.arguments, parameters, strict=True) if not parameter.is_literal]
        arguments = [self._filtered(scalars.value(one, node.type or STRING)) for one, node in zip(varying, checked, strict=True)]
        is_built_in = functions.get(call.name).path == "internal"
        if call.name in ("MIN", "MAX", "TOPK", "TOPKDISTINCT"):
            arguments[0] = scalars.ordered(varying[0], arguments[0])
        if call.name in ("SUM", "AVG") and not call.distinct and (text := self._mixed_scales(arguments[0], bounding_type(checked[0]))):
            return Sql(text, NUMERIC)
        if is_built_in and (text := self._native(arguments, accumulator)) is not None:
            return Sql(text, accumulator.result_type)
        python = PythonAggregate(format_expression(call)[:500], accumulator, arguments, scalars.program)
        if keys is not None and not (self._filters or self._order):
            return python.incremental(keys)
        is_over_set = is_built_in and call.name in _OVER_SETS
        return python.over_lists(lambda row: self._apply("list", "DISTINCT " * is_over_set + row, is_ordered=not is_over_set))

    def _filtered(self, argument: Sql) -> Sql:
        """DuckDB evaluates an argument also for the rows that FILTER rejects, for which it may fail."""
        condition, program = self._call.filter, self._scalars.program
        if condition is None or not program.is_standard or argument.text.isidentifier() or is_volatile(condition, program.functions):
            return argument
        return Sql(f"CASE WHEN {self._filters[0]} THEN {argument.text} END", argument.type)

    def _apply(self, function: str, arguments: str, *, is_ordered: bool = False, where: Sequence[str] = ()) -> str:
        order = [*self._order, *self._input_order()] if is_ordered else []
        filters = " AND ".join([*self._filters, *where])
        return (
            f"{function}({arguments}{' ORDER BY ' * bool(order)}{', '.join(order)}){filters and f' FILTER (WHERE {filters})'}{self._over}"
        )

    def _listed(self, arguments: Sequence[Sql]) -> str:
        if self._call.distinct:
            self._scalars.program.has_distinct_aggregates = True
            return "DISTINCT " + ", ".join(self._scalars.key(one).text for one in arguments)
        return ", ".join(one.text for one in arguments) or "*"

    def _native(self, arguments: Sequence[Sql], accumulator: Accumulator) -> str | None:
        call, listed, result = self._call, self._listed(arguments), accumulator.result_type
        is_standard = self._scalars.program.is_standard
        match call.name, [one.type for one in arguments]:
            case name, [kind] if has_spellings(kind) and name not in ("COUNT", "LATEST_BY_OFFSET", "EARLIEST_BY_OFFSET"):
                return None
            case name, [kind] if is_standard and name in ("SUM", "AVG", *SPREADS) and kind != DOUBLE:
                return self._exact(arguments[0], result)
            case "SUM" | "AVG", _ if is_standard:
                total, largest = self._apply(call.name, listed), self._apply("max", f"abs({arguments[0].text})")
                return f"CASE WHEN isfinite({largest}) AND NOT isfinite({total}) THEN error('value out of range') ELSE {total} END"
            case name, _ if is_standard and name in ("CORR", *SPREADS):
                return self._defined(self._apply(name, listed), arguments)
            case "MIN" | "MAX", [_] if self._scalars.may_be_time(arguments[0]):
                return by_time(arguments[0].text, lambda pair: self._apply(call.name, pair))
            case "COUNT", [_] if call.distinct and self._scalars.may_be_time(arguments[0]):
                return self._apply("count", f"DISTINCT {self._scalars.comparable(arguments[0])}")
            case name, _ if name in _SAME_IN_DUCKDB:
                return self._apply(_SAME_IN_DUCKDB[name], listed)
            case "SUM", [DecimalType(precision, scale)]:
                if precision <= _SUMMED_DIGITS_MAX:
                    return self._scalars.converted(Sql(self._apply("sum", listed), DecimalType(DECIMAL_DIGITS_MAX, scale)), result).text
            case "SUM", _:
                return f"CAST({self._apply('sum', listed)} AS {'DOUBLE' if result == DOUBLE else 'BIGINT'})"
            case "AVG", _:
                return self._apply("avg", listed)
            case "CORR" | "CORRELATION", _:
                return f"coalesce({self._apply('corr', listed)}, 'NaN'::DOUBLE)"
            case "LATEST_BY_OFFSET" | "EARLIEST_BY_OFFSET", [kind] if kind == result and not call.distinct:
                where = [] if accumulator.accepts_null else [f"{listed} IS NOT NULL"]
                return self._apply("last" if call.name == "LATEST_BY_OFFSET" else "first", listed, is_ordered=True, where=where)
            case "TOPK", [_] if isinstance(k := call.arguments[1], Literal) and type(k.value) is int and k.value <= _NATIVE_TOP_MAX:
                return f"coalesce({self._apply('max', f'{listed}, {k.value}')}, [])"
        return None

    def _exact(self, value: Sql, result: SqlType) -> str | None:
        """DuckDB adds exact numbers, and Python derives PostgreSQL's result from the sums."""
        name, listed, exact = self._call.name, self._listed([value]), exact_type(value.type)
        if exact is None or not self._is_repeatable() or exact.precision > _SUMMED_DIGITS_MAX:
            return None
        if name == "SUM":
            return f"CAST({self._apply('sum', listed)} AS {storage_of(result).name})"
        total, count = (
            Sql(self._apply("sum", listed), DecimalType(DECIMAL_DIGITS_MAX, exact.scale)),
            Sql(self._apply("count", listed), BIGINT),
        )
        if name == "AVG":
            return self._finished(mean, total, count)
        if self._call.distinct or not value.text.isidentifier() or (value.type != BIGINT and exact.precision > 18):
            return None
        # The sum of the squares can exceed 128 bits, so their upper and lower halves are added separately.
        unscaled = f"CAST(CAST({value.text} AS DECIMAL(38, {exact.scale})) * {10**exact.scale} AS HUGEINT)"
        halves = [Sql(self._apply("sum", f"({unscaled} * {unscaled}) {part}"), DecimalType(38, 0)) for part in (">> 63", f"& {2**63 - 1}")]

        def finish(total: Decimal, count: int, upper: Decimal, lower: Decimal) -> Decimal | None:
            return spread(name, count, total, EXACT.scaleb(EXACT.fma(upper, 2**63, lower), -2 * exact.scale)) if count else None

        return self._finished(finish, total, count, *halves)

    def _mixed_scales(self, value: Sql, bound: SqlType | None) -> str | None:
        """A sum has the largest scale of its values."""
        if not isinstance(bound, DecimalType) or bound.precision > _SUMMED_DIGITS_MAX or not self._is_repeatable():
            return None
        total = Sql(self._apply("sum", f"CAST({value.text} AS {storage_of(bound).name})"), DecimalType(DECIMAL_DIGITS_MAX, bound.scale))
        scale, count = self._apply("max", f"strlen(split_part({value.text}, '.', 2))"), self._apply("count", value.text)

        def finish(total: Decimal, scale: int, count: int) -> Decimal | None:
            return None if not count else rounded(total, scale) if self._call.name == "SUM" else mean(rounded(total, scale), count)

        return self._finished(finish, total, Sql(scale, BIGINT), Sql(count, BIGINT))

    def _is_repeatable(self) -> bool:
        return not is_volatile(self._call, self._scalars.program.functions)

    def _finished(self, finish: Callable[..., Decimal | None], *sums: Sql) -> str:
        return self._scalars.program.call(lambda table: starmap(finish, rows_of(table, [one.type for one in sums])), sums, NUMERIC).text

    def _defined(self, statistic: str, arguments: Sequence[Sql]) -> str:
        """An undefined statistic of finite values is NaN in DuckDB, and NULL in PostgreSQL."""
        are_finite = self._apply("bool_and", " + ".join(f"abs({one.text})" for one in arguments) + " < 1e75")
        return f"CASE WHEN NOT {are_finite} THEN error('values must be below 1e75') WHEN isfinite({statistic}) THEN {statistic} END"

    def _batch_aggregate(self) -> Sql:
        call = self._call
        if call.name.startswith(("PERCENTILE", "QUANTILE")):
            return self._percentile()
        if call.name == "MODE" and not call.arguments and len(call.order_by) == 1:
            value = self._scalars.value(call.order_by[0].expression)
            if has_spellings(value.type):
                raise SqlError(f"MODE does not support the type {value.type}.", call.position, "Cast the values.")
            return Sql(self._apply("mode", value.text, is_ordered=True), value.type)
        *parameters, result = BATCH_AGGREGATES[call.name]
        arguments = typed_arguments(call, parameters, self._scalars)
        if call.name in ("ARG_MAX", "ARG_MIN", "MAX_BY", "MIN_BY"):
            arguments[1] = Sql(self._scalars.comparable(self._scalars.ordered(call.arguments[1], arguments[1])), arguments[1].type)
        if call.name.startswith(("REGR", "COVAR")) and self._scalars.program.is_standard:
            return Sql(self._defined(self._apply(call.name, self._listed(arguments)), arguments), DOUBLE)
        if call.name == "COUNT_IF":
            return Sql(self._apply("count", self._listed(arguments), where=[arguments[0].text]), BIGINT)
        return Sql(self._apply(call.name, self._listed(arguments), is_ordered=bool(call.order_by)), result or arguments[0].type)

    def _percentile(self) -> Sql:
        call, is_standard = self._call, self._call.name.startswith("PERCENTILE")
        match [*(item.expression for item in call.order_by), *call.arguments]:
            case [value, Literal(int() | float() | Decimal() as fraction)] if 0 <= fraction <= 1 and len(call.order_by) == is_standard:
                argument = _argument(call, value, BATCH_AGGREGATES[call.name][0], self._scalars)
                if is_standard and self._scalars.program.is_standard:
                    return Sql(self._postgres_percentile(argument.text, literal(float(fraction), DOUBLE)), argument.type)
                # DuckDB counts a negative fraction from the end.
                position = (-float(fraction) or 1.0) if is_standard and call.order_by[0].descending else float(fraction)
                return Sql(self._quantile(self._scalars.ordered(value, argument), position), argument.type)
        usage = "(0.5) WITHIN GROUP (ORDER BY x)" if is_standard else "(x, 0.5)"
        raise SqlError(f"{call.name} needs one value and a literal fraction from 0 to 1.", call.position, f"Write {call.name}{usage}.")

    def _postgres_percentile(self, value: str, fraction: str) -> str:
        """PostgreSQL computes the position in floating point, where 100 * 0.07 exceeds 7."""
        (item,) = self._call.order_by
        needs_keys = has_spellings(self._scalars.type(item.expression))
        present = self._apply("list", value, is_ordered=needs_keys, where=[f"{value} IS NOT NULL"])
        values = present if needs_keys else f"list_sort({present}, '{'DESC' if item.descending else 'ASC'}')"
        count = self._apply("count", value)
        if self._call.name == "PERCENTILE_DISC":
            return f"({values})[greatest(ceil({count} * {fraction})::BIGINT, 1)]"
        position = f"({fraction} * ({count} - 1))"
        low, high = (f"({values})[{side}({position})::BIGINT + 1]" for side in ("floor", "ceil"))
        return f"CASE WHEN {position} % 1 = 0 THEN {low} ELSE {low} + {position} % 1 * ({high} - {low}) END"

    def _quantile(self, argument: Sql, position: float) -> str:
        def of(text: str) -> str:
            return self._apply(
                f"quantile{self._call.name[-5:]}", f"{self._listed([Sql(text, argument.type)])}, {literal(position, DOUBLE)}"
            )

        return (
            by_time(argument.text, of, lambda one: self._scalars.comparable(Sql(one, argument.type)))
            if self._scalars.may_be_time(argument)
            else of(argument.text)
        )
