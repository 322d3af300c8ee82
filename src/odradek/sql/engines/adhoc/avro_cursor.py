"""Reads one Avro primitive from many records at once. Each method takes the records' ascending positions, and returns the next ones."""

from __future__ import annotations

from typing import Any, Final, TypeAlias, final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

Numbers: TypeAlias = NDArray[Any]

_VARINT_BYTES_MAX: Final = 10
_DECIMAL_BYTES: Final = 16
# One vectorized read takes about as long as decoding this many bytes record by record.
_BYTES_PER_READ: Final = 100
_READS_MIN: Final = 500


class Irregular(Exception):
    """Some of the records are malformed or unusual, so all of them must be decoded one by one."""


def within(lowest: int, highest: int, array: pa.Array) -> pa.Array:
    """Return `array`. Raises Irregular if one of its numbers is outside the bounds."""
    extremes = pc.min_max(array).as_py()
    if not all(lowest <= (number or 0) <= highest for number in extremes.values()):
        raise Irregular
    return array


@final
class AvroCursor:
    """Reads never leave the buffer, but they may leave a record, so the caller must check the final positions."""

    def __init__(self, buffer: pa.Buffer) -> None:
        self.size: int = buffer.size
        self._buffer = buffer
        self._bytes = np.concatenate([np.frombuffer(buffer, np.uint8), np.zeros(_VARINT_BYTES_MAX, np.uint8)])
        self._reads_left = _READS_MIN + self.size // _BYTES_PER_READ

    def count_read(self) -> None:
        """Stop if a few long arrays make this slower than the ordinary reader."""
        self._reads_left -= 1
        if self._reads_left < 0:
            raise Irregular

    def byte(self, at: Numbers, distance: int = 0) -> Numbers:
        return self._bytes[distance:].take(at, mode="clip")

    def long(self, at: Numbers, *, is_wanted: bool = True) -> tuple[Numbers, Numbers]:
        """Unless it `is_wanted`, the value is arbitrary."""
        self.count_read()
        byte = self.byte(at)
        continues, lengths, value = byte > 127, np.ones(len(at), np.uint8), byte & 127
        if not continues.any():
            return ((value >> 1) ^ -(value & 1)).view(np.int8).astype(np.int64), at + 1
        for index in range(1, _VARINT_BYTES_MAX):
            byte = self.byte(at, index) * continues
            lengths += continues
            if index == _VARINT_BYTES_MAX - 1 and (byte > 1).any():
                raise Irregular
            if is_wanted:
                value = value | (byte & 127).astype(np.uint64) << 7 * index
            if not (continues := byte > 127).any():
                break
        return ((value >> 1) ^ -(value & 1)).view(np.int64) if is_wanted else value, at + lengths

    def index(self, at: Numbers, count: int) -> tuple[Numbers, Numbers]:
        """Read numbers that must be in `range(count)`."""
        numbers, at = self.long(at)
        if int(numbers.view(np.uint64).max(initial=0)) >= count:
            raise Irregular
        return numbers, at

    def number(self, at: Numbers, layout: str) -> tuple[Numbers, Numbers]:
        """Read numbers of a fixed width. `layout` is NumPy's name for their type."""
        width = np.dtype(layout).itemsize
        return np.stack([self.byte(at, index) for index in range(width)], axis=1).reshape(-1).view(layout), at + width

    def span(self, at: Numbers, size: int | None) -> tuple[Numbers, Numbers]:
        """Return the starts and ends of byte strings, which have a length prefix unless their size is fixed."""
        if size is not None:
            return at, at + size
        lengths, starts = self.index(at, self.size)
        return starts, starts + lengths

    def binary(self, starts: Numbers, ends: Numbers) -> pa.Array:
        if not len(starts):
            return pa.nulls(0, pa.binary())
        if ends[-1] > self.size or (starts[1:] < ends[:-1]).any():
            raise Irregular
        # Every second slice of the buffer is a value.
        bounds = np.empty(2 * len(starts), np.int32)
        bounds[::2], bounds[1::2] = starts, ends
        slices = pa.Array.from_buffers(pa.binary(), len(bounds) - 1, [None, pa.py_buffer(bounds), self._buffer])
        return slices.take(np.arange(0, len(bounds), 2, dtype=np.int32))

    def int128(self, starts: Numbers, ends: Numbers) -> pa.Buffer:
        """Convert big-endian two's complement numbers to the layout of Arrow's decimals."""
        lengths = ends - starts
        if ((lengths < 1) | (lengths > _DECIMAL_BYTES)).any():
            raise Irregular
        signs = -(self.byte(starts) >> 7)
        result = np.repeat(signs, _DECIMAL_BYTES)
        for index in range(lengths.max(initial=0)):
            result[index::_DECIMAL_BYTES] = np.where(index < lengths, self.byte(ends - 1 - index), signs)
        return pa.py_buffer(result)
