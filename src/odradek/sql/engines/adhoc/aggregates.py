"""Writes bound aggregate calls, with the method that `functions/aggregate_forms.py` selects for each."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from itertools import starmap
from typing import Final, final

import pyarrow as pa

from odradek.sql.engines.adhoc.program import Sql
from odradek.sql.engines.adhoc.python_aggregates import PythonAggregate
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.engines.adhoc.standard_native import bounding_type
from odradek.sql.engines.adhoc.text_times import by_time
from odradek.sql.engines.duck.failures import raising
from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, literal, rows_of, storage_of
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.binder.tree import AggregateCall
from odradek.sql.language.expressions.standard_casts import exact_type
from odradek.sql.language.functions.aggregate_forms import InDuckDb
from odradek.sql.language.functions.standard import intervals
from odradek.sql.language.functions.standard.aggregates import mean, spread
from odradek.sql.language.functions.standard.decimals import EXACT, rounded
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTERVAL, NUMERIC, DecimalType, SqlType, has_spellings
from odradek.sql.sqlstates import OUT_OF_RANGE

# A sum of narrower decimals cannot overflow DuckDB's in fewer than ten billion rows.
_SUMMED_DIGITS_MAX: Final = 28
# The same for the squares of smaller integers.
_SQUARED_MAX: Final = 2**45
# The second factor moves the boundaries between reals by a quarter to a half of their distance. Very close values cannot cross both.
_PIVOT_FACTORS: Final = (1.0, 1 + 2**-25)
_NATIVE_TOP_MAX: Final = 1000


def _interpolated_intervals(table: pa.Table) -> list[str | None]:
    rows = rows_of(table, [INTERVAL, INTERVAL, DOUBLE])
    return [None if low is None else intervals.between(low, high, share) for low, high, share in rows]


@final
class AggregateWriter:
    """`input_order` returns the sort keys that restore the order of the records. `over` is empty, or the text of a window."""

    def __init__(self, call: AggregateCall, scalars: Scalars, input_order: Callable[[], list[str]], over: str = "") -> None:
        self._call = call
        self._scalars = scalars
        self._input_order = input_order
        self._over = over
        self._filters = [] if call.filter is None else [scalars.condition([call.filter], "FILTER")]
        self._order = [scalars.sort_key(key, scalars.value(key.value)) for key in call.order_by]
        self._function = call.form.duckdb_name or call.name

    def write(self, keys: Sequence[Sql] | None = None) -> Sql:
        """Pass the `keys` of the groups if each row arrives once, in the order of the records."""
        call, scalars = self._call, self._scalars
        arguments = [self._filtered(scalars.operand(operand)) for operand in call.operands]
        ordered = call.form.ordered_argument
        if ordered is not None:
            arguments[ordered] = scalars.ordered(call.operands[ordered].value.written, arguments[ordered])
        if call.distinct:
            scalars.program.has_distinct_aggregates = True
        text = self._native(arguments)
        if text is not None:
            return Sql(text, call.result.type)
        assert call.accumulator is not None
        python = PythonAggregate(format_expression(call.written)[:500], call.accumulator, arguments, scalars.program)
        if keys is not None and not (self._filters or self._order):
            return python.incremental(keys)
        if call.form.in_duckdb is InDuckDb.ACCUMULATOR_OF_SET:
            return python.over_lists(lambda row: self._apply("list", f"DISTINCT {row}"))
        return python.over_lists(lambda row: self._apply("list", row, is_ordered=True))

    def _filtered(self, argument: Sql) -> Sql:
        """DuckDB evaluates an argument also for the rows that FILTER rejects, for which it may fail."""
        condition, program = self._call.filter, self._scalars.program
        may_fail = program.semantics.errors_end_query and not argument.text.isidentifier()
        if condition is None or not may_fail or is_volatile(condition.written, program.functions):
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
            return "DISTINCT " + ", ".join(self._scalars.key(one).text for one in arguments)
        return ", ".join(one.text for one in arguments) or "*"

    def _native(self, arguments: Sequence[Sql]) -> str | None:
        """Return None if only the accumulator gives the right result."""
        call, scalars = self._call, self._scalars
        match call.form.in_duckdb:
            case InDuckDb.ACCUMULATOR | InDuckDb.ACCUMULATOR_OF_SET:
                return None
            case InDuckDb.DIRECT:
                return self._direct(arguments)
            case InDuckDb.COUNT:
                if call.distinct and scalars.may_be_time(arguments[0]):
                    return self._apply("count", f"DISTINCT {scalars.comparable(arguments[0])}")
                return self._unordered(arguments)
            case InDuckDb.COUNT_IF:
                return self._apply("count", self._listed(arguments), where=[arguments[0].text])
            case InDuckDb.SUM | InDuckDb.MEAN:
                return self._sum_or_mean(arguments[0])
            case InDuckDb.SPREAD if arguments[0].type != DOUBLE:
                return self._exact(arguments[0], call.result.type)
            case InDuckDb.SPREAD | InDuckDb.CORRELATION | InDuckDb.REGRESSION:
                return self._statistic(arguments)
            case InDuckDb.EXTREME:
                return self._extreme(arguments[0])
            case InDuckDb.VALUE_AT_EXTREME:
                value, key = arguments
                return self._direct([value, Sql(scalars.comparable(key), key.type)])
            case InDuckDb.BY_OFFSET:
                return self._by_offset(arguments[0])
            case InDuckDb.TOP:
                return self._top(arguments)
            case InDuckDb.PERCENTILE:
                return self._percentile(arguments[0])

    def _direct(self, arguments: Sequence[Sql]) -> str:
        """ORDER BY breaks the ties of the aggregates that only DuckDB has, such as MODE. The others do not depend on it."""
        is_ordered = bool(self._order) and self._call.accumulator is None
        return self._apply(self._function, self._listed(arguments), is_ordered=is_ordered)

    def _unordered(self, arguments: Sequence[Sql]) -> str:
        return self._apply(self._function, self._listed(arguments))

    def _sum_or_mean(self, value: Sql) -> str | None:
        call, result = self._call, self._call.result.type
        if has_spellings(value.type):
            return None if call.distinct else self._mixed_scales(value, bounding_type(call.typed_operands[0]))
        total = self._unordered([value])
        if call.is_postgres_overload:
            if value.type != DOUBLE:
                return self._exact(value, result)
            largest = self._apply("max", f"abs({value.text})")
            failure = raising("value out of range", OUT_OF_RANGE)
            return f"CASE WHEN isfinite({largest}) AND NOT isfinite({total}) THEN {failure} ELSE {total} END"
        if call.form.in_duckdb is InDuckDb.MEAN:
            return total
        if not isinstance(value.type, DecimalType):
            return f"CAST({total} AS {'DOUBLE' if result == DOUBLE else 'BIGINT'})"
        if value.type.precision > _SUMMED_DIGITS_MAX:
            return None
        return self._scalars.converted(Sql(total, DecimalType(DECIMAL_DIGITS_MAX, value.type.scale)), result).text

    def _statistic(self, arguments: Sequence[Sql]) -> str:
        statistic = self._unordered(arguments)
        if self._call.is_postgres_overload:
            if self._call.form.in_duckdb is InDuckDb.SPREAD and not self._call.written.distinct and self._is_repeatable():
                value = arguments[0].text
                shifted = ", ".join(self._spread_around_real(value, factor) for factor in _PIVOT_FACTORS)
                statistic = f"coalesce({self._spread_of_close_integers(value)}, {shifted}, {statistic})"
            return self._defined(statistic, arguments)
        if self._call.form.in_duckdb is InDuckDb.CORRELATION:
            return f"coalesce({statistic}, 'NaN'::DOUBLE)"
        return statistic

    def _spread_of_close_integers(self, value: str) -> str:
        """DuckDB's running mean loses digits on large, close whole numbers, and PostgreSQL's sums do not. Other values give NULL."""
        whole = f"CASE WHEN {value} = trunc({value}) AND abs({value}) < {_SQUARED_MAX} THEN TRY_CAST({value} AS BIGINT)::HUGEINT END"
        count, total, squares = self._apply("count", value), self._apply("sum", whole), self._apply("sum", f"{whole} * {whole}")
        low, high = self._apply("min", value), self._apply("max", value)
        divisor = count if self._function.endswith("POP") else f"nullif({count} - 1, 0)"
        variance = f"({count} * {squares} - {total} * {total})::DOUBLE / {count} / {divisor}"
        result = variance if self._function.startswith("VAR") else f"sqrt({variance})"
        are_close = f"abs({high}) > 1000 * ({high} - {low})"
        fits = f"{self._apply('count', whole)} = {count} AND {count} * abs({high}) < {2**63}"
        return f"CASE WHEN {are_close} AND {fits} THEN {result} END"

    def _spread_around_real(self, value: str, factor: float) -> str:
        """If all values round to one real, subtracting it is exact and leaves small numbers with the same spread. Otherwise NULL."""

        def pivot(number: str) -> str:
            return f"TRY_CAST({number} * {literal(factor, DOUBLE)} AS FLOAT)::DOUBLE"

        spread_of_rests = self._apply(self._function, f"{value} - {pivot(value)}")
        return f"CASE WHEN {pivot(self._apply('min', value))} = {pivot(self._apply('max', value))} THEN {spread_of_rests} END"

    def _extreme(self, value: Sql) -> str | None:
        if has_spellings(value.type) or is_container(value.type):
            return None
        if self._scalars.may_be_time(value):
            return by_time(value.text, lambda pair: self._apply(self._function, pair))
        return self._unordered([value])

    def _by_offset(self, value: Sql) -> str | None:
        call = self._call
        assert call.accumulator is not None
        if value.type != call.result.type or call.distinct:
            return None
        where = [] if call.accumulator.accepts_null else [f"{value.text} IS NOT NULL"]
        return self._apply(self._function, value.text, is_ordered=True, where=where)

    def _top(self, arguments: Sequence[Sql]) -> str | None:
        match self._call.written.arguments:
            case [_, Literal(int(count))] if count <= _NATIVE_TOP_MAX:
                largest = self._apply("max", f"{self._listed(arguments)}, {count}")
                return f"coalesce({largest}, [])"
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
        is_sum = self._call.name == "SUM"

        def finish(total: Decimal, scale: int, count: int) -> Decimal | None:
            return None if not count else rounded(total, scale) if is_sum else mean(rounded(total, scale), count)

        return self._finished(finish, total, Sql(scale, BIGINT), Sql(count, BIGINT))

    def _is_repeatable(self) -> bool:
        return not is_volatile(self._call.written, self._scalars.program.functions)

    def _finished(self, finish: Callable[..., Decimal | None], *sums: Sql) -> str:
        """A plan keeps `finish`, so it must not refer to this writer."""
        types = [total.type for total in sums]

        def compute(table: pa.Table) -> Iterable[object]:
            return starmap(finish, rows_of(table, types))

        return self._scalars.program.call(compute, sums, NUMERIC, build=lambda _: compute).text

    def _defined(self, statistic: str, arguments: Sequence[Sql]) -> str:
        """An undefined statistic of finite values is NaN in DuckDB, and NULL in PostgreSQL."""
        are_finite = self._apply("bool_and", " + ".join(f"abs({one.text})" for one in arguments) + " < 1e75")
        return f"CASE WHEN NOT {are_finite} THEN error('values must be below 1e75') WHEN isfinite({statistic}) THEN {statistic} END"

    def _percentile(self, value: Sql) -> str:
        call = self._call
        assert call.fraction is not None
        is_interpolated_interval = call.name == "PERCENTILE_CONT" and value.type == INTERVAL
        if call.order_by and (call.is_postgres_overload or is_interpolated_interval):
            return self._postgres_percentile(value.text, literal(call.fraction, DOUBLE))
        position = call.fraction
        if call.order_by and call.order_by[0].descending:
            # DuckDB counts a negative fraction from the end.
            position = -position or 1.0
        return self._quantile(self._scalars.ordered(call.operands[0].value.written, value), position)

    def _postgres_percentile(self, value: str, fraction: str) -> str:
        """PostgreSQL computes the position in floating point, where 100 * 0.07 exceeds 7."""
        (item,) = self._call.order_by
        needs_keys = has_spellings(item.value.type)
        present = self._apply("list", value, is_ordered=needs_keys, where=[f"{value} IS NOT NULL"])
        values = present if needs_keys else f"list_sort({present}, '{'DESC' if item.descending else 'ASC'}')"
        count = self._apply("count", value)
        if self._call.name == "PERCENTILE_DISC":
            return f"({values})[greatest(ceil({count} * {fraction})::BIGINT, 1)]"
        position = f"({fraction} * ({count} - 1))"
        low, high = (f"({values})[{side}({position})::BIGINT + 1]" for side in ("floor", "ceil"))
        if item.value.type == INTERVAL:
            operands = [Sql(low, INTERVAL), Sql(high, INTERVAL), Sql(f"{position} % 1", DOUBLE)]
            return self._scalars.program.call(_interpolated_intervals, operands, INTERVAL, build=lambda _: _interpolated_intervals).text
        return f"CASE WHEN {position} % 1 = 0 THEN {low} ELSE {low} + {position} % 1 * ({high} - {low}) END"

    def _quantile(self, argument: Sql, position: float) -> str:
        def of(text: str) -> str:
            return self._apply(self._function, f"{self._listed([Sql(text, argument.type)])}, {literal(position, DOUBLE)}")

        return (
            by_time(argument.text, of, lambda one: self._scalars.comparable(Sql(one, argument.type)))
            if self._scalars.may_be_time(argument)
            else of(argument.text)
        )
