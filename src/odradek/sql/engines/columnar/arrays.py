"""Converts between NumPy and Arrow arrays through their buffers. `pa.array` would import pandas, which takes half a second."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.raw_records import value_bounds

# The multipliers of SplitMix64's finalizer.
_MIXERS: Final = (np.uint64(0xBF58476D1CE4E5B9), np.uint64(0x94D049BB133111EB))
# Hashing needs about 24 bytes of memory for each byte.
_HASHED_ROWS: Final = 8_192


def arrow_of(numbers: Numbers) -> pa.Array:
    data = np.packbits(numbers, bitorder="little") if numbers.dtype == bool else np.ascontiguousarray(numbers)
    return pa.Array.from_buffers(pa.from_numpy_dtype(numbers.dtype), len(numbers), [None, pa.py_buffer(data)])


def numbers_of(array: pa.Array, layout: Any = np.int64) -> Numbers:
    """The array must have this layout. The number of a null is arbitrary."""
    if not len(array):
        return np.empty(0, layout)
    return np.frombuffer(array.buffers()[1], layout, len(array), array.offset * np.dtype(layout).itemsize)


def flags_of(array: pa.Array) -> Numbers:
    """For booleans without nulls."""
    return numbers_of(array.cast(pa.uint8()), bool)


def repeated(single: pa.Array, count: int) -> pa.Array:
    return single.take(arrow_of(np.zeros(count, np.int32)))


def concatenated(batches: Sequence[pa.RecordBatch]) -> pa.RecordBatch:
    if len(batches) == 1:
        return batches[0]
    columns = zip(*(batch.columns for batch in batches), strict=True)
    return pa.RecordBatch.from_arrays(list(map(pa.concat_arrays, columns)), schema=batches[0].schema)


def key_hashes(keys: pa.Array) -> Numbers:
    """Return 64 bits for each binary value, none of which may be empty. They are stored."""
    parts = []
    for first in range(0, len(keys), _HASHED_ROWS):
        buffer, starts, ends = value_bounds(keys.slice(first, _HASHED_ROWS))
        lengths = ends - starts
        data = np.frombuffer(buffer, np.uint8)
        weights = _mixed(np.arange(1, lengths.max() + 1, dtype=np.uint64))
        if lengths.min() == len(weights):
            parts.append(data.reshape(-1, len(weights)) @ weights)
        else:
            positions = np.arange(len(data)) - np.repeat(starts, lengths)
            parts.append(np.add.reduceat(data * weights[positions], starts))
    return _mixed(np.concatenate(parts))


def _mixed(numbers: Numbers) -> Numbers:
    for multiplier in _MIXERS:
        numbers = (numbers ^ (numbers >> np.uint64(30))) * multiplier
    return numbers
