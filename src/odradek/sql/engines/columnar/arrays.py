"""The operations on Arrow arrays that the column copies share."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.arrays import arrow_of as arrow_of
from odradek.sql.engines.adhoc.arrays import flags_of as flags_of
from odradek.sql.engines.adhoc.arrays import numbers_of as numbers_of
from odradek.sql.engines.adhoc.arrays import repeated as repeated
from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.adhoc.raw_records import value_bounds

# The multipliers of SplitMix64's finalizer.
_MIXERS: Final = (np.uint64(0xBF58476D1CE4E5B9), np.uint64(0x94D049BB133111EB))
# Hashing needs about 24 bytes of memory for each byte.
_HASHED_ROWS: Final = 8_192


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
