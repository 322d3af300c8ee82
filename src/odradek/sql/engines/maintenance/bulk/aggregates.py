"""Writes the aggregates that DuckDB computes exactly: either their results, or the states from which Python derives those."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple, final

from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, storage_of
from odradek.sql.engines.maintenance.bulk.narrowing import stands_for
from odradek.sql.engines.maintenance.bulk.statements import Query, Value, key_text
from odradek.sql.engines.views.encoding import key_getter, pack
from odradek.sql.engines.views.operators.accumulators import DOUBLE_COUNTERS, Accumulators, Partial
from odradek.sql.engines.views.operators.standard_sums import scale_counter
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.engines.views.relations import Call, SortKey, Variable
from odradek.sql.language.binder.comparable import is_container
from odradek.sql.language.expressions.standard_casts import exact_type
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, NUMERIC, STRING, DecimalType, Row, SqlType, has_spellings

_SUMS: Final = ("SUM", "PARTIAL_SUM", "SUM_OF_COUNTS")
# A sum of fewer than ten billion rows needs this many more digits. Beyond that, a cast fails the job.
_SUM_DIGITS: Final = 10
# A double is summed as its whole part and two pieces of its fraction, each of which is an integer of this many bits.
_PIECE_BITS: Final = 60
_PIECE_UNIT: Final = Decimal(2.0**-_PIECE_BITS)


def has_one_form(sql_type: SqlType) -> bool:
    """Whether equal values are identical, and DuckDB orders them as Python does."""
    return not (sql_type == DOUBLE or has_spellings(sql_type) or is_container(sql_type))


def can_group_by(keys: Iterable[Variable]) -> bool:
    return all(key.type == DOUBLE or has_one_form(key.type) for key in keys)


def _extreme(call: Call, value: Value) -> Value | None:
    if len(call.inputs) > 1 or not call.order or not has_one_form(call.arguments[0].type):
        return None
    return Value(f"{'max' if call.order[0].descending else 'min'}({value.text})", value.type)


def _count(call: Call, arguments: Sequence[Value]) -> Value | None:
    if call.distinct:
        is_exact = len(arguments) == 1 and can_group_by(call.arguments)
        return Value(f"count(DISTINCT {key_text(arguments[0])})", BIGINT) if is_exact else None
    present = " AND ".join(f"{argument.text} IS NOT NULL" for argument in arguments)
    return Value(f"count(CASE WHEN {present} THEN 1 END)" if present else "count(*)", BIGINT)


def _sum_type(sql_type: SqlType) -> DecimalType | None:
    exact = exact_type(sql_type)
    if exact is None or exact.precision + _SUM_DIGITS >= DECIMAL_DIGITS_MAX:
        return None
    return DecimalType(exact.precision + _SUM_DIGITS, exact.scale)


def result_of(call: Call, arguments: Sequence[Value], planned: SqlType) -> Value | None:
    """Return None unless DuckDB's aggregate gives the call's result. A BIGINT that overflows fails the job."""
    if call.function == "COUNT":
        return _count(call, arguments)
    if call.function == "FIRST":
        return _extreme(call, arguments[0])
    if call.function not in _SUMS or call.distinct or (sum_type := _sum_type(arguments[0].type)) is None:
        return None
    total = f"sum({arguments[0].text})"
    if planned == BIGINT:
        return Value(f"CAST({f'coalesce({total}, 0)' if call.function == 'SUM_OF_COUNTS' else total} AS BIGINT)", BIGINT)
    return Value(f"CAST({total} AS {storage_of(sum_type).name})", sum_type) if stands_for(sum_type, planned) else None


def order_text(order: Sequence[SortKey], values: Mapping[Variable, Value]) -> str:
    """Return nothing unless DuckDB sorts by these keys as Python does."""
    if not can_group_by(key.variable for key in order):
        return ""
    items = []
    for variable, descending, nulls_first in order:
        items.append(f"{key_text(values[variable])} {'DESC' if descending else 'ASC'} NULLS {'FIRST' if nulls_first else 'LAST'}")
    return ", ".join(items)


def values_query(values: Mapping[Variable, Value], keys: Sequence[Variable], call: Call, limit: int | None) -> Query | None:
    """Select the distinct inputs of a call in each group, followed by their number of rows and their rank."""
    used = dict.fromkeys((*keys, *call.inputs))
    order = order_text(call.order, values)
    if any(is_container(column.type) for column in used) or not can_group_by(keys) or (limit is not None and not order):
        return None
    grouped_by = [key_text(values[column]) for column in used]
    # The two zeros are equal, but an extreme keeps its sign.
    grouped_by += [f"signbit({values[column].text})" for column in call.inputs if column.type == DOUBLE]
    selected = [
        Value(f"first({value.text})" if column in used else f"NULL::{storage_of(value.type).name}", value.type)
        for column, value in values.items()
    ]
    present = " AND ".join(f"{values[column].text} IS NOT NULL" for column in call.inputs)
    rank, clauses = "0", f"WHERE {present} GROUP BY {', '.join(grouped_by)}"
    if limit is not None:
        partition = ", ".join(key_text(values[key]) for key in keys)
        rank = f"dense_rank() OVER ({partition and f'PARTITION BY {partition}'} ORDER BY {order})"
        clauses += f" QUALIFY {rank} <= {limit}"
    return Query([*selected, Value("count(*)", BIGINT), Value(rank, BIGINT)], clauses)


class _Slots(NamedTuple):
    """`fill` takes a state and the results of `values`. A group can have several rows, which differ in `grouped_by`."""

    values: Sequence[Value]
    fill: Callable[..., None]
    grouped_by: Sequence[str] = ()


@final
class StateQuery:
    """The select list from which the states of an aggregate follow."""

    def __init__(self, step: AggregateStep, values: Sequence[Value], *, skips_values: bool) -> None:
        self._input = step.inputs[0]
        self._accumulators = Accumulators(step)
        self._values = values
        slots = [
            self._slots(call, slot) for call, slot in self._accumulators.slots.items() if not (skips_values and step.stores_values(call))
        ]
        self.is_possible = can_group_by(self._input.keys) and None not in slots
        self._calls = [call for call in slots if call is not None]
        self.keys = [Value(key_text(value), value.type) for value in values[: self._input.key_width]]
        self.values = [*self.keys, Value("count(*)", BIGINT), *(value for call in self._calls for value in call.values)]
        self.also_grouped_by = [text for call in self._calls for text in call.grouped_by]

    def states(self, batches: Iterable[list[Row]]) -> Iterator[list[Partial]]:
        """The rows of a group must be consecutive."""
        width, key_of, merge = len(self.keys), key_getter(self._input.keys), self._accumulators.merger()
        partials: list[Partial] = []
        for rows in batches:
            for row in rows:
                key, state = key_of(row), self._state(row, width)
                if self.also_grouped_by and partials and pack(partials[-1][0]) == pack(key):
                    state = merge(partials.pop()[1], state)
                if state[0]:
                    partials.append((key, state))
            # The last group can continue in the next batch.
            yield partials[:-1]
            partials = partials[-1:]
        yield partials

    def _state(self, row: Row, start: int) -> list[Any]:
        state = self._accumulators.empty.copy()
        state[0] = row[start]
        start += 1
        for values, fill, _ in self._calls:
            fill(state, *row[start : start + len(values)])
            start += len(values)
        return state

    def _slots(self, call: Call, slot: int) -> _Slots | None:
        arguments = [self._values[self._input.columns.index(argument)] for argument in call.arguments]
        if call.distinct:
            return None
        if call.function == "COUNT":
            return self._count_slot(call, slot, arguments)
        if call.function == "FIRST":
            return self._first_slot(call, arguments[0])
        if call.function not in (*_SUMS, "AVG"):
            return None
        if arguments[0].type == DOUBLE:
            return self._double_slots(call, slot, arguments[0].text)
        if arguments[0].type == NUMERIC:
            return self._numeric_slots(slot, arguments[0].text)
        return None if _sum_type(arguments[0].type) is None else self._exact_slots(call, slot, arguments[0].text)

    def _row_with(self, call: Call, value: Any) -> Row:
        return tuple(value if column == call.arguments[0] else None for column in self._input.columns)

    def _count_slot(self, call: Call, slot: int, arguments: Sequence[Value]) -> _Slots | None:
        def fill(state: list[Any], count: int) -> None:
            state[slot] = count

        count = _count(call, arguments)
        return None if count is None else _Slots([count], fill)

    def _first_slot(self, call: Call, value: Value) -> _Slots | None:
        add = self._accumulators.adder(call)
        extreme = _extreme(call, value)
        return None if extreme is None else _Slots([extreme], lambda state, found: add(state, self._row_with(call, found), 1))

    def _exact_slots(self, call: Call, slot: int, value: str) -> _Slots:
        planned = call.arguments[0].type
        number = Decimal if planned == NUMERIC or isinstance(planned, DecimalType) else int

        def fill(state: list[Any], count: int, total: str) -> None:
            if count:
                state[slot], state[slot + 1] = count, number(total)
                if planned == NUMERIC:
                    state[slot + 2] = EXACT.multiply(scale_counter(state[slot + 1]), count)

        return _Slots([Value(f"count({value})", BIGINT), Value(f"CAST(sum({value}) AS VARCHAR)", STRING)], fill)

    def _numeric_slots(self, slot: int, value: str) -> _Slots:
        """The values of each scale are summed as integers. One with too many digits fails the job."""
        scale = f"strlen(split_part({value}, '.', 2))"

        def fill(state: list[Any], count: int, unscaled: str, own_scale: int) -> None:
            if count:
                total = EXACT.scaleb(Decimal(unscaled), -own_scale)
                state[slot : slot + 3] = count, total, EXACT.multiply(scale_counter(total), count)

        total = Value(f"CAST(sum(CAST(replace({value}, '.', '') AS HUGEINT)) AS VARCHAR)", STRING)
        return _Slots([Value(f"count({value})", BIGINT), total, Value(scale, BIGINT)], fill, [scale])

    def _double_slots(self, call: Call, slot: int, value: str) -> _Slots:
        """Each step of the split is exact. Python adds the values that it does not cover, such as infinities."""
        unit = f"{2.0**_PIECE_BITS!r}::DOUBLE"
        is_regular = f"({value} = 0 OR abs({value}) BETWEEN 1e-18::DOUBLE AND 1e18::DOUBLE)"
        regular, other = f"(CASE WHEN {is_regular} THEN {value} END)", f"CASE WHEN NOT {is_regular} THEN {value} END"
        fraction = f"(({regular} - trunc({regular})) * {unit})"
        pieces = [f"trunc({regular})", f"trunc({fraction})", f"({fraction} - trunc({fraction})) * {unit}"]
        add = self._accumulators.adder(call)

        def fill(state: list[Any], count: int, other_value: float | None, whole: str, high: str, low: str) -> None:
            if other_value is not None:
                add(state, self._row_with(call, other_value), count)
            elif count:
                fraction = EXACT.fma(Decimal(low), _PIECE_UNIT, Decimal(high))
                state[slot], state[slot + DOUBLE_COUNTERS] = count, EXACT.fma(fraction, _PIECE_UNIT, Decimal(whole))

        sums = [Value(f"CAST(sum(CAST({piece} AS BIGINT)) AS VARCHAR)", STRING) for piece in pieces]
        return _Slots([Value(f"count({value})", BIGINT), Value(other, DOUBLE), *sums], fill, [other])
