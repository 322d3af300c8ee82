"""A set of offsets of one partition, such as the dead letters that are resolved.

It is a bitmap in chunks above a `floor`, so a million scattered offsets take about 150 kB, and a resolved prefix takes nothing.
"""

from __future__ import annotations

import base64
import re
import struct
import zlib
from collections.abc import Iterator
from typing import Final, final

_CHUNK_BITS: Final = 4_096
_CHUNK_BYTES: Final = _CHUNK_BITS // 8
_NUMBER: Final = struct.Struct(">q")
# About 250 million offsets.
_UNPACKED_BYTES_MAX: Final = 32 << 20
_PACKED_PREFIX: Final = "bitmap:"
_ONES: Final = re.compile("1+")


@final
class OffsetSet:
    """Every offset below `floor` is a member, and `floor` itself is not. The chunks hold only members above it."""

    __slots__ = ("_chunks", "floor")

    def __init__(self, floor: int = 0) -> None:
        self.floor = floor
        self._chunks: dict[int, int] = {}

    def __contains__(self, offset: int) -> bool:
        if offset < self.floor:
            return True
        index, bit = divmod(offset, _CHUNK_BITS)
        return bool(self._chunks.get(index, 0) >> bit & 1)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, OffsetSet) and self.floor == other.floor and self._chunks == other._chunks

    @property
    def end(self) -> int:
        """The offset after the highest member."""
        if not self._chunks:
            return self.floor
        index = max(self._chunks)
        return index * _CHUNK_BITS + self._chunks[index].bit_length()

    @property
    def gap_count(self) -> int:
        """The number of offsets below `end` that are not members."""
        return self.end - self.floor - sum(bits.bit_count() for bits in self._chunks.values())

    def add(self, offset: int) -> None:
        self.add_range(offset, offset + 1)

    def add_range(self, first: int, until: int) -> None:
        if first <= self.floor:
            self._raise_floor(until)
            return
        while first < until:
            index, bit = divmod(first, _CHUNK_BITS)
            count = min(until - first, _CHUNK_BITS - bit)
            self._chunks[index] = self._chunks.get(index, 0) | ((1 << count) - 1) << bit
            first += count

    def update(self, other: OffsetSet) -> None:
        for index, bits in other._chunks.items():
            self._chunks[index] = self._chunks.get(index, 0) | bits
        self._drop_chunks_below(self.floor)
        self._raise_floor(other.floor)

    def _raise_floor(self, offset: int) -> None:
        if offset // _CHUNK_BITS > self.floor // _CHUNK_BITS:
            self._drop_chunks_below(offset)
        self.floor = max(self.floor, offset)
        while True:
            index, bit = divmod(self.floor, _CHUNK_BITS)
            from_floor = self._chunks.pop(index, 0) >> bit
            member_count = (from_floor ^ (from_floor + 1)).bit_length() - 1
            self.floor += member_count
            if remaining := from_floor >> member_count:
                self._chunks[index] = remaining << (bit + member_count)
            if bit + member_count < _CHUNK_BITS:
                return

    def _drop_chunks_below(self, offset: int) -> None:
        self._chunks = {index: bits for index, bits in self._chunks.items() if index >= offset // _CHUNK_BITS}

    def ranges(self) -> Iterator[range]:
        """The members as ascending ranges that do not touch."""
        current = range(self.floor)
        for index in sorted(self._chunks):
            base = index * _CHUNK_BITS
            for run in _ONES.finditer(f"{self._chunks[index]:b}"[::-1]):
                if base + run.start() == current.stop:
                    current = range(current.start, base + run.end())
                    continue
                if current:
                    yield current
                current = range(base + run.start(), base + run.end())
        if current:
            yield current

    def gaps(self) -> Iterator[int]:
        """The offsets below `end` that are not members."""
        position = 0
        for members in self.ranges():
            yield from range(position, members.start)
            position = members.stop

    def packed(self) -> str:
        """A compressed form, which needs at most one character for six offsets between `floor` and `end`."""
        chunks = (_NUMBER.pack(index) + bits.to_bytes(_CHUNK_BYTES) for index, bits in sorted(self._chunks.items()))
        compressed = zlib.compress(_NUMBER.pack(self.floor) + b"".join(chunks))
        return _PACKED_PREFIX + base64.b64encode(compressed).decode()

    def text(self, ranges_max: int) -> str:
        """Inclusive ranges such as `0-5,7`, or the packed form if there are more than `ranges_max` of them."""
        parts: list[str] = []
        for members in self.ranges():
            if len(parts) == ranges_max:
                return self.packed()
            parts.append(str(members.start) if len(members) == 1 else f"{members.start}-{members[-1]}")
        return ",".join(parts)

    @classmethod
    def parse(cls, text: str) -> OffsetSet:
        """Read the result of `text` or `packed`. Raises ValueError."""
        if text.startswith(_PACKED_PREFIX):
            return cls._unpack(base64.b64decode(text.removeprefix(_PACKED_PREFIX), validate=True))
        offsets = cls()
        for part in filter(None, text.split(",")):
            first, _, last = part.partition("-")
            members = range(int(first), int(last or first) + 1)
            if members.start > offsets.floor and members.stop - members.start > 8 * _UNPACKED_BYTES_MAX:
                raise ValueError("a range of offsets is too long")
            offsets.add_range(members.start, members.stop)
        return offsets

    @classmethod
    def _unpack(cls, compressed: bytes) -> OffsetSet:
        decompressor = zlib.decompressobj()
        try:
            data = decompressor.decompress(compressed, _UNPACKED_BYTES_MAX)
        except zlib.error as error:
            raise ValueError(f"the bitmap of offsets is corrupt: {error}") from error
        entry_bytes = _NUMBER.size + _CHUNK_BYTES
        if not decompressor.eof or len(data) % entry_bytes != _NUMBER.size:
            raise ValueError("the bitmap of offsets is incomplete or too large")
        stored = cls()
        for position in range(_NUMBER.size, len(data), entry_bytes):
            (index,) = _NUMBER.unpack_from(data, position)
            if bits := int.from_bytes(data[position + _NUMBER.size : position + entry_bytes]):
                stored._chunks[index] = bits
        offsets = cls(max(0, _NUMBER.unpack_from(data)[0]))
        offsets.update(stored)
        return offsets
