"""Encodes and decodes columns in ClickHouse's Native format. It does no I/O.

ClickHouse's text parsers round floats and clamp dates, while this format has the stored bits. A block has the numbers of its columns and
rows, and then each column's name, type and values. A nullable column starts with a byte for each row, and an array with its end offsets.
"""

from __future__ import annotations

import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import accumulate, chain, pairwise
from typing import Any, Final, final
from uuid import UUID

from odradek.changes.row_text import DAY_US, date_text, parse_time, time_text
from odradek.changes.rows import RowType
from odradek.connect.connectors.clickhouse_columns import WIDE_RANGE_S
from odradek.connect.connectors.targets.fitting import require_range, unscaled_integers
from odradek.values.scalars import decimal_from_bytes
from odradek.wire.varint import read_unsigned_varint, write_unsigned_varint

_INTEGER_CODES: Final = {8: "b", 16: "h", 32: "i", 64: "q"}
# The size of a decimal in bytes, by the largest precision that has it.
_DECIMAL_BYTES: Final = {9: 4, 18: 8, 38: 16, 76: 32}
_TIMESTAMPS_US: Final = range(WIDE_RANGE_S.start * 1_000_000, WIDE_RANGE_S.stop * 1_000_000)
_DAYS: Final = range(_TIMESTAMPS_US.start // DAY_US, _TIMESTAMPS_US.stop // DAY_US)
# The varints of one byte.
_SHORT_LENGTHS: Final = [bytes([length]) for length in range(128)]
_OUTSIDE_YEARS: Final = "is outside the years 1900 to 2299"


@final
class Reader:
    """Its methods raise ValueError, or ProtocolViolation, at the end of the data."""

    def __init__(self, data: bytes) -> None:
        self.data, self.position = data, 0

    def take(self, size: int) -> bytes:
        start, self.position = self.position, self.position + size
        if self.position > len(self.data):
            raise ValueError("the data ends inside a column")
        return self.data[start : self.position]

    def count(self) -> int:
        number, self.position = read_unsigned_varint(self.data, self.position)
        return number


class Codec(ABC):
    """`declaration` is ClickHouse's type, and `zero` any value of it."""

    declaration: str
    zero: Any = 0

    @abstractmethod
    def pack(self, values: Sequence[Any]) -> bytes:
        """Raises ValueError for a value that the type cannot hold. No value is None, unless the type is nullable."""

    @abstractmethod
    def unpack(self, reader: Reader, count: int) -> Sequence[Any]: ...

    def literal(self, value: Any) -> str:
        """A non-null value in SQL. Floats and arrays have none."""
        return str(value)


@final
class Numbers(Codec):
    def __init__(self, declaration: str, code: str, limits: range | None = None, literal: Callable[[Any], str] = str) -> None:
        self.declaration, self._code, self._limits, self._literal = declaration, code, limits, literal

    def pack(self, values: Sequence[Any]) -> bytes:
        if self._limits is not None:
            require_range(values, self._limits, _OUTSIDE_YEARS)
        try:
            return struct.pack(f"<{len(values)}{self._code}", *values)
        except struct.error, OverflowError:
            raise ValueError(f"is outside the range of {self.declaration}") from None

    def unpack(self, reader: Reader, count: int) -> Sequence[Any]:
        layout = f"<{count}{self._code}"
        return struct.unpack(layout, reader.take(struct.calcsize(layout)))

    def literal(self, value: Any) -> str:
        return self._literal(value)


@final
class _Decimals(Codec):
    zero = Decimal(0)

    def __init__(self, row_type: RowType) -> None:
        self.declaration, self._type = f"Decimal({row_type.precision}, {row_type.scale})", row_type
        self._size = next(size for digits, size in _DECIMAL_BYTES.items() if (row_type.precision or 0) <= digits)

    def pack(self, values: Sequence[Any]) -> bytes:
        return b"".join([number.to_bytes(self._size, "little", signed=True) for number in unscaled_integers(values, self._type)])

    def unpack(self, reader: Reader, count: int) -> Sequence[Any]:
        return [decimal_from_bytes(reader.take(self._size)[::-1], self._type.scale or 0) for _ in range(count)]

    def literal(self, value: Any) -> str:
        return f"CAST('{value:f}' AS {self.declaration})"


@final
class Strings(Codec):
    declaration = "String"

    def __init__(self, zero: Any, encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> None:
        self.zero, self._encode, self._decode = zero, encode, decode

    def pack(self, values: Sequence[Any]) -> bytes:
        encoded, packed = list(map(self._encode, values)), bytearray()
        if max(map(len, encoded), default=0) < len(_SHORT_LENGTHS):
            return b"".join([_SHORT_LENGTHS[len(data)] + data for data in encoded])
        for data in encoded:
            write_unsigned_varint(packed, len(data))
            packed += data
        return bytes(packed)

    def unpack(self, reader: Reader, count: int) -> Sequence[Any]:
        return [self._decode(reader.take(reader.count())) for _ in range(count)]

    def literal(self, value: Any) -> str:
        return f"unhex('{self._encode(value).hex()}')"


@final
class _Uuids(Codec):
    """Each half is a little-endian number."""

    declaration = "UUID"
    zero = str(UUID(int=0))

    def pack(self, values: Sequence[Any]) -> bytes:
        return b"".join([_with_reversed_halves(bytes.fromhex(text.replace("-", ""))) for text in values])

    def unpack(self, reader: Reader, count: int) -> Sequence[Any]:
        return [str(UUID(bytes=_with_reversed_halves(reader.take(16)))) for _ in range(count)]

    def literal(self, value: Any) -> str:
        return f"toUUID('{UUID(value)}')"


def _with_reversed_halves(data: bytes) -> bytes:
    if len(data) != 16:
        raise ValueError("is not a UUID")
    return data[7::-1] + data[:7:-1]


@final
class Nullable(Codec):
    zero = None

    def __init__(self, inner: Codec) -> None:
        self.declaration, self._inner = f"Nullable({inner.declaration})", inner

    def pack(self, values: Sequence[Any]) -> bytes:
        nulls, zero = bytes([value is None for value in values]), self._inner.zero
        if 1 in nulls:
            values = [zero if value is None else value for value in values]
        return nulls + self._inner.pack(values)

    def unpack(self, reader: Reader, count: int) -> Sequence[Any]:
        nulls = reader.take(count)
        return [None if is_null else value for is_null, value in zip(nulls, self._inner.unpack(reader, count), strict=True)]

    def literal(self, value: Any) -> str:
        return self._inner.literal(value)


@final
class _Arrays(Codec):
    zero = ()

    def __init__(self, item: Codec) -> None:
        self.declaration, self._item = f"Array({item.declaration})", item

    def pack(self, values: Sequence[Any]) -> bytes:
        return UINT64.pack(list(accumulate(map(len, values)))) + self._item.pack(list(chain.from_iterable(values)))

    def unpack(self, reader: Reader, count: int) -> Sequence[Any]:
        offsets = (0, *UINT64.unpack(reader, count))
        items = self._item.unpack(reader, offsets[-1])
        return [list(items[start:end]) for start, end in pairwise(offsets)]


UINT64: Final = Numbers("UInt64", "Q")
UINT8: Final = Numbers("UInt8", "B")
BOOLEAN: Final = Numbers("Bool", "?")
BYTES: Final = Strings(b"", bytes, bytes)
_TEXT: Final = Strings("", str.encode, lambda data: data.decode(errors="replace"))
_TIMESTAMP: Final = Numbers("DateTime64(6, 'UTC')", "q", _TIMESTAMPS_US, lambda count: f"fromUnixTimestamp64Micro(toInt64({count}), 'UTC')")
_CODECS: Final[Mapping[str, Codec]] = {
    "boolean": BOOLEAN,
    "bytes": BYTES,
    "uuid": _Uuids(),
    "date": Numbers("Date32", "i", _DAYS, lambda days: f"toDate32('{date_text(days)}')"),
    "time": Strings(0, lambda count: time_text(count).encode(), lambda data: parse_time(data.decode()) if data else 0),
    "timestamp": _TIMESTAMP,
    "timestamptz": _TIMESTAMP,
}


def codec_of(row_type: RowType) -> Codec:
    """A decimal must have a precision of at most 76."""
    if row_type.item is not None:
        return _Arrays(Nullable(codec_of(row_type.item)))
    match row_type.kind:
        case "int":
            return Numbers(f"Int{row_type.bits}", _INTEGER_CODES[row_type.bits])
        case "float":
            return Numbers(f"Float{row_type.bits}", "f" if row_type.bits == 32 else "d")
        case "decimal":
            return _Decimals(row_type)
    return _CODECS.get(row_type.kind, _TEXT)


def pack_block(columns: Sequence[tuple[str, Codec, Sequence[Any]]]) -> bytes:
    """Each column is its name, its codec and its values. Raises ValueError."""
    block = bytearray()
    write_unsigned_varint(block, len(columns))
    write_unsigned_varint(block, len(columns[0][2]))
    for name, codec, values in columns:
        block += _TEXT.pack((name, codec.declaration))
        block += codec.pack(values)
    return bytes(block)


def unpack_blocks(data: bytes, codecs: Sequence[Codec]) -> Iterator[list[Sequence[Any]]]:
    """The columns of each block. Raises ValueError if they have other types."""
    reader = Reader(data)
    while reader.position < len(data):
        column_count, row_count = reader.count(), reader.count()
        if column_count != len(codecs):
            raise ValueError(f"a block has {column_count} columns instead of {len(codecs)}")
        columns = []
        for codec in codecs:
            name, declaration = _TEXT.unpack(reader, 2)
            # The server omits the time zone for a client without a protocol version.
            if declaration.replace(", 'UTC'", "") != codec.declaration.replace(", 'UTC'", ""):
                raise ValueError(f"the column {name} has the type {declaration} instead of {codec.declaration}")
            columns.append(codec.unpack(reader, row_count))
        yield columns
