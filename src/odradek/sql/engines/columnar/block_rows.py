"""Reads single keys and values from the buffers of a block's batch. Arrow's scalars cost ten times as much."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from functools import cached_property
from typing import Any, Final, TypeAlias, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.columnar.arrays import arrow_of, key_hashes
from odradek.sql.language.functions.java_numbers import EXACT

KEY: Final = "key"
HAS_ROW: Final = "has_row"
# After this many searches, a sample of the keys is copied into a list, in which most steps of a search run in C.
_SEARCHES_BEFORE_SAMPLE: Final = 16
_SAMPLE_KEYS_MAX: Final = 2_048
_SAMPLE_BYTES_MAX: Final = 64 << 10
_DECIMAL_BYTES: Final = 16

# Takes a row number.
Getter: TypeAlias = Callable[[int], Any]


@final
class SortedKeys:
    def __init__(self, array: pa.Array) -> None:
        self.array = array
        self.count = len(array)
        _, offsets, data = array.buffers()
        self._offsets = memoryview(offsets).cast("i")[array.offset :]
        self._data = memoryview(data)
        self._rows = range(self.count)
        self._search_count = 0
        # The sample has the keys of the rows whose numbers are multiples of the stride.
        self._stride = 1 + max(self.count // _SAMPLE_KEYS_MAX, len(self._data) // _SAMPLE_BYTES_MAX)
        self._sample: list[bytes] | None = None

    @cached_property
    def hashes(self) -> Numbers:
        return key_hashes(self.array)

    def at(self, row: int) -> bytes:
        return self._data[self._offsets[row] : self._offsets[row + 1]].tobytes()

    def search(self, key: bytes) -> int:
        """Return the first row whose key is not smaller."""
        sample, stride = self._sample, self._stride
        if sample is None:
            self._search_count += 1
            if self._search_count > _SEARCHES_BEFORE_SAMPLE:
                self._sample = self.array.take(arrow_of(np.arange(0, self.count, stride))).to_pylist()
            return bisect_left(self._rows, key, key=self.at)
        end = bisect_left(sample, key) * stride
        if stride == 1 or not end:
            return end
        # This is `bisect_left` without a call of `at` in each step.
        data, offsets, low, high = self._data, self._offsets, end - stride + 1, min(end, self.count)
        while low < high:
            middle = (low + high) >> 1
            if data[offsets[middle] : offsets[middle + 1]].tobytes() < key:
                low = middle + 1
            else:
                high = middle
        return low


@final
class BlockRows:
    """A batch, and what its readers have derived from it. Any thread may use it."""

    __slots__ = ("batch", "getters", "keys", "row_bits")

    def __init__(self, batch: pa.RecordBatch) -> None:
        self.batch = batch
        self.keys = SortedKeys(batch.column(KEY))
        # By stored name. `TableLayout.getters` fills it.
        self.getters: dict[str, Getter] = {}
        # One bit for each change, which is clear for a delete. None means that there are no deletes.
        self.row_bits: bytes | None = None
        position = batch.schema.get_field_index(HAS_ROW)
        if position >= 0 and (has_row := batch.column(position)).false_count:
            assert has_row.offset == 0, "a block is not a slice"
            self.row_bits = has_row.buffers()[1].to_pybytes()

    def getter(self, stored_name: str) -> Getter:
        """For a column that needs no conversion."""
        getter = self.getters.get(stored_name)
        if getter is None:
            getter = self.getters[stored_name] = value_getter(self.batch.column(stored_name))
        return getter


def value_getter(array: pa.Array) -> Getter:
    """Return the function that equals `array[row].as_py()`."""
    present = None if array.offset or array.null_count == len(array) else _present_value_getter(array)
    if present is None:
        return lambda row: array[row].as_py()
    if not array.null_count:
        return present
    validity = memoryview(array.buffers()[0])
    return lambda row: present(row) if validity[row >> 3] >> (row & 7) & 1 else None


def _present_value_getter(array: pa.Array) -> Getter | None:
    arrow_type, buffers = array.type, array.buffers()
    if pa.types.is_int64(arrow_type):
        return memoryview(buffers[1])[: 8 * len(array)].cast("q").__getitem__
    if pa.types.is_float64(arrow_type):
        return memoryview(buffers[1])[: 8 * len(array)].cast("d").__getitem__
    if pa.types.is_boolean(arrow_type):
        bits = memoryview(buffers[1])
        return lambda row: bits[row >> 3] >> (row & 7) & 1 == 1
    if pa.types.is_string(arrow_type):
        offsets = memoryview(buffers[1])[: 4 * (len(array) + 1)].cast("i")
        text = memoryview(buffers[2] or b"")
        return lambda row: text[offsets[row] : offsets[row + 1]].tobytes().decode()
    if pa.types.is_decimal128(arrow_type):
        return _decimal_getter(memoryview(buffers[1]), arrow_type.scale)
    return None


def _decimal_getter(data: memoryview, scale: int) -> Getter:
    unit, multiply = EXACT.scaleb(1, -scale), EXACT.multiply

    def decimal_at(row: int) -> Any:
        start = row * _DECIMAL_BYTES
        return multiply(int.from_bytes(data[start : start + _DECIMAL_BYTES], "little", signed=True), unit)

    return decimal_at
