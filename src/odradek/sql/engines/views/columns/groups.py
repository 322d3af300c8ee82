"""Finds the identical rows of a batch, and the leading rows of each group.

Both turn each column into small numbers, and combine those like the digits of one number. For the first row of each country by
`cents DESC`:

    country   de  fr  de    ->   0  1  0    (of 2)
    cents      5   9   7    ->   2  0  1    (of 3)
    combined                     2  3  1

One sort of the combined numbers then shows where the leading rows of each group end.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.adhoc.arrays import arrow_of, flags_of, numbers_of
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.views.relations import SortKey

_COMBINED_MAX: Final = 1 << 62
# Integers that are this close together need no sorting to be numbered.
_RANGE_MAX: Final = 1 << 32


class Groups(NamedTuple):
    """`numbers` has the group of each row, and `members` the position of one row of each group."""

    numbers: Numbers
    members: Numbers

    def sizes(self) -> Numbers:
        return np.bincount(self.numbers, minlength=len(self.members))


class _Digits(NamedTuple):
    """One number for each row, in `range(base)`."""

    numbers: Numbers
    base: int


def group_rows(batch: ColumnBatch) -> Groups:
    """The rows of a group have identical values, so 0.0 and -0.0 are in different ones."""
    digits = _Digits(np.zeros(batch.row_count, np.int64), min(batch.row_count, 1))
    for index, array in enumerate(batch.arrays):
        column = _identities(array)
        if column.base == batch.row_count:
            digits = column
            break
        digits = _combined(digits, column)
        if 0 < index == len(batch.arrays) - 1:
            digits = _identities(arrow_of(digits.numbers))
    members = np.empty(digits.base, np.int64)
    members[digits.numbers] = np.arange(batch.row_count)
    return Groups(digits.numbers, members)


def leading_rows(groups: Groups, order: Iterable[tuple[SortKey, pa.Array]], count: int) -> Numbers:
    """Return the positions of the first `count` rows of each group, and of all rows that tie with one of them."""
    if not len(groups.numbers):
        return groups.numbers
    digits = _Digits(groups.numbers, len(groups.members))
    for key, array in order:
        digits = _combined(digits, _ranks(array, key))
    sizes = groups.sizes()
    starts = np.cumsum(sizes) - sizes
    last_leaders = np.sort(digits.numbers)[starts + np.minimum(sizes, count) - 1]
    return np.flatnonzero(digits.numbers <= last_leaders[groups.numbers])


def _combined(high: _Digits, low: _Digits) -> _Digits:
    if high.base * low.base > _COMBINED_MAX:
        high = _dense_ranks(high.numbers)
    return _Digits(high.numbers * low.base + low.numbers, high.base * low.base)


def _identities(array: pa.Array) -> _Digits:
    """Each number in the range occurs."""
    if pa.types.is_floating(array.type):
        array = array.view(pa.int64())
    encoded = array.dictionary_encode(null_encoding="encode")
    return _Digits(numbers_of(encoded.indices, np.int32).astype(np.int64), len(encoded.dictionary))


def _ranks(array: pa.Array, key: SortKey) -> _Digits:
    """The numbers sort and tie as the bytes of `order_encoder` do."""
    ranks, base = _ascending_ranks(array)
    if key.descending:
        ranks = base - 1 - ranks
    if not array.null_count:
        return _Digits(ranks, base)
    return _Digits(np.where(flags_of(array.is_valid()), ranks + 1, 0 if key.nulls_first else base + 1), base + 2)


def _ascending_ranks(array: pa.Array) -> _Digits:
    """The rank of a null is arbitrary."""
    if pa.types.is_floating(array.type):
        # NumPy's order is the right one: the zeros are equal, and so are all NaNs, which come last.
        return _dense_ranks(numbers_of(array, np.float64))
    if pa.types.is_integer(array.type):
        numbers = numbers_of(array)
        lowest, highest = int(numbers.min()), int(numbers.max())
        return _Digits(numbers - lowest, highest - lowest + 1) if highest - lowest < _RANGE_MAX else _dense_ranks(numbers)
    encoded = array.dictionary_encode(null_encoding="encode")
    ranks = np.empty(len(encoded.dictionary), np.int64)
    ranks[numbers_of(pc.array_sort_indices(encoded.dictionary))] = np.arange(len(ranks))
    return _Digits(ranks[numbers_of(encoded.indices, np.int32)], len(ranks))


def _dense_ranks(numbers: Numbers) -> _Digits:
    distinct, ranks = np.unique(numbers, return_inverse=True)
    return _Digits(ranks, len(distinct))
