"""Aggregates a batch of columns into the states that `Accumulators.combiner` computes from rows.

    page   /a  /b  /a      COUNT(*), SUM(cents)      /a: (2 rows, 2 counted, 2 summed, 12)
    cents   5   9   7      ------------------->      /b: (1 row,  1 counted, 1 summed,  9)

The states are stored, so they must have the same bytes. Each sum is therefore exact: a sum of integers can exceed 64 bits, and a sum of
doubles is a decimal with as many places as its finest term. The order of the rows cannot matter.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from decimal import Decimal
from itertools import batched, chain, repeat
from typing import Any, Final, TypeAlias, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.arrays import arrow_of, flags_of, numbers_of
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.views.columns.batches import columns_at, rows_at, rows_of
from odradek.sql.engines.views.columns.groups import Groups, group_rows, leading_rows
from odradek.sql.engines.views.encoding import are_plain, key_getter
from odradek.sql.engines.views.operators.accumulators import DOUBLE_COUNTERS, Accumulators, Partial, least
from odradek.sql.engines.views.operators.base import PAGE_KEYS
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.engines.views.relations import Call
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, DecimalType, Row

# For each slot of a call, its value in each group.
_Slots: TypeAlias = list[list[Any]]

_SUMS: Final = ("SUM", "AVG", "PARTIAL_SUM")
_MANTISSA_BITS: Final = 53
# Doubles are summed in pieces of this many bits, so that the sum of a batch's pieces fits 64 bits.
_PIECE_BITS: Final = 40
_PIECES_MAX: Final = 5


def has_column_states(step: AggregateStep) -> bool:
    return step.is_preaggregated and all(map(_is_supported, step.calls))


def _is_supported(call: Call) -> bool:
    if call.function in _SUMS:
        return call.arguments[0].type in (INTEGER, BIGINT, DOUBLE) or isinstance(call.arguments[0].type, DecimalType)
    return call.function in ("COUNT", "FIRST")


@final
class ColumnStates:
    """The step must satisfy `has_column_states`."""

    def __init__(self, step: AggregateStep) -> None:
        self._input = step.inputs[0]
        accumulators = Accumulators(step)
        self._calls = list(accumulators.slots)
        self._candidates = {call: accumulators.candidates(call) for call in self._calls if call.function == "FIRST"}

    def partials(self, batch: ColumnBatch) -> Iterator[Partial] | None:
        """Return None if the values of a sum are not finite, or have too many digits. A key can occur twice, as 0.0 and as -0.0."""
        keys = columns_at(batch, range(self._input.key_width))
        groups = group_rows(keys)
        slots: _Slots = [groups.sizes().tolist()]
        for call in self._calls:
            call_slots = self._slots(call, batch, groups)
            if call_slots is None:
                return None
            slots += call_slots
        key_rows = rows_of(rows_at(keys, groups.members))
        if not are_plain(key.type for key in self._input.keys):
            key_rows = map(key_getter(self._input.keys), key_rows)
        return zip(key_rows, zip(*slots, strict=True), strict=True)

    def _slots(self, call: Call, batch: ColumnBatch, groups: Groups) -> _Slots | None:
        inputs = columns_at(batch, map(self._input.columns.index, call.inputs))
        if nullable := [array for array in inputs.arrays if array.null_count]:
            present = np.flatnonzero(np.logical_and.reduce([flags_of(array.is_valid()) for array in nullable]))
            inputs = rows_at(inputs, present)
            groups = groups._replace(numbers=groups.numbers[present])
        if call.function == "FIRST":
            return [self._least_candidates(call, inputs, groups)]
        counts = groups.sizes().tolist()
        if call.function == "COUNT":
            return [counts]
        values = inputs.arrays[0]
        if pa.types.is_integer(values.type):
            return [counts, _integer_sums(numbers_of(values), groups)]
        if pa.types.is_decimal(values.type):
            decimals = _decimal_sums(values, groups, counts)
            return None if decimals is None else [counts, decimals]
        doubles = _double_sums(numbers_of(values, np.float64), groups)
        not_finite = [[0] * len(counts)] * (DOUBLE_COUNTERS - 1)
        return None if doubles is None else [counts, *not_finite, doubles]

    def _least_candidates(self, call: Call, inputs: ColumnBatch, groups: Groups) -> list[bytes | None]:
        """The bytes of the values break ties, so each distinct row that is first in its group is encoded."""
        leaders = leading_rows(groups, ((key, inputs.arrays[call.inputs.index(key.variable)]) for key in call.order), 1)
        candidates = rows_at(ColumnBatch(inputs.row_count, [arrow_of(groups.numbers), *inputs.arrays]), leaders)
        if candidates.row_count > len(groups.members):
            candidates = rows_at(candidates, group_rows(candidates).members)
        owners, *columns = (array.to_pylist() for array in candidates.arrays)
        by_input = dict(zip(call.inputs, columns, strict=True))
        rows: Iterable[Row] = zip(*(by_input.get(column, repeat(None)) for column in self._input.columns), strict=False)
        encoded = chain.from_iterable(map(self._candidates[call], batched(rows, PAGE_KEYS, strict=False)))
        result: list[bytes | None] = [None] * len(groups.members)
        for group, candidate in zip(owners, encoded, strict=True):
            earlier = result[group]
            result[group] = candidate if earlier is None else least(earlier, candidate)
        return result


def _small_sums(numbers: Numbers, groups: Groups) -> list[int]:
    totals = np.zeros(len(groups.members), np.int64)
    np.add.at(totals, groups.numbers, numbers)
    result: list[int] = totals.tolist()
    return result


def _integer_sums(numbers: Numbers, groups: Groups) -> list[int]:
    magnitude = max(int(numbers.max(initial=0)), -int(numbers.min(initial=0)))
    if magnitude * len(numbers) < 2**63:
        return _small_sums(numbers, groups)
    halves = _small_sums(numbers >> 32, groups), _small_sums(numbers & 0xFFFF_FFFF, groups)
    return [(high << 32) + low for high, low in zip(*halves, strict=True)]


def _decimal_sums(values: pa.Array, groups: Groups, counts: list[int]) -> list[Decimal] | None:
    """Return None unless the digits of each value fit 64 bits."""
    halves = numbers_of(values, np.dtype([("low", np.int64), ("high", np.int64)]))
    if (halves["high"] != halves["low"] >> 63).any():
        return None
    totals, scale = _integer_sums(halves["low"], groups), values.type.scale
    return [EXACT.scaleb(Decimal(total), -scale if count else 0) for total, count in zip(totals, counts, strict=True)]


def _double_sums(values: Numbers, groups: Groups) -> list[Decimal] | None:
    """Each operation is exact. 2.75 has its highest bit at position 1 and its lowest at -2, so it is 11 units of 2**-2."""
    if not np.isfinite(values).all():
        return None
    fractions, exponents = np.frexp(values)
    mantissas = np.ldexp(fractions, _MANTISSA_BITS).astype(np.int64)
    trailing_zeros = np.frexp(mantissas & -mantissas)[1] - 1
    lowest_bits = np.where(values == 0, 0, exponents - _MANTISSA_BITS + trailing_zeros).astype(np.int64)
    unit = int(lowest_bits.min(initial=0))
    positions = range(unit, int(exponents.max(initial=0)), _PIECE_BITS)
    if len(positions) > _PIECES_MAX:
        return None
    totals, rest = [0] * len(groups.members), values
    for position in reversed(positions):
        pieces = np.trunc(np.ldexp(rest, -position))
        rest = rest - np.ldexp(pieces, position)
        sums = _small_sums(pieces.astype(np.int64), groups)
        totals = [(total << _PIECE_BITS) + piece_sum for total, piece_sum in zip(totals, sums, strict=True)]
    # 2**-n has n decimal places, because it is 5**n / 10**n.
    all_places = np.zeros(len(groups.members), np.int64)
    np.maximum.at(all_places, groups.numbers, -lowest_bits)
    return [
        EXACT.scaleb(Decimal((total >> (-unit - places)) * 5**places), -places)
        for total, places in zip(totals, all_places.tolist(), strict=True)
    ]
