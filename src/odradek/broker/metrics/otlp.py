"""Parses OpenTelemetry's `MetricsData`, the format in which clients push metrics (KIP-714).

The parser is hand-written because it needs only six message types and the broker does not depend on Protobuf. Kafka clients send gauges and
sums; histograms are skipped. Unknown fields are skipped, as Protobuf requires.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

from odradek.base.errors import ProtocolViolation
from odradek.base.quick_dataclass import dataclass

_VARINT: Final = 0
_FIXED64: Final = 1
_BYTES: Final = 2
_FIXED32: Final = 5
_VARINT_BITS_MAX: Final = 70
_DELTA: Final = 1
# Protobuf field numbers.
_GAUGE: Final = 5
_SUM: Final = 7
_AS_DOUBLE: Final = 4
_AS_INT: Final = 6
_ATTRIBUTES: Final = 7

Field = tuple[int, int | bytes]


@dataclass(frozen=True, slots=True)
class Point:
    """One data point. `labels` are sorted. A delta is the change since the last push."""

    name: str
    labels: tuple[tuple[str, str], ...]
    value: float
    is_delta: bool = False
    is_counter: bool = False


def points_of(data: bytes) -> Iterator[Point]:
    """Yield every gauge and sum point in `data`.

    Raises:
        ProtocolViolation: `data` is not a valid message.
    """
    for resource in _messages(data, 1):
        for scope in _messages(resource, 2):
            for metric in _messages(scope, 2):
                yield from _points(metric)


def _points(metric: bytes) -> Iterator[Point]:
    fields = list(_fields(metric))
    name = next((_text(value) for number, value in fields if number == 1), "")
    for number, value in fields:
        if number not in (_GAUGE, _SUM) or not isinstance(value, bytes):
            continue
        kind = dict(_fields(value))
        is_sum = number == _SUM
        for point in _messages(value, 1):
            parts = list(_fields(point))
            measured = next((_number(number, raw) for number, raw in parts if number in (_AS_DOUBLE, _AS_INT)), None)
            if measured is not None:
                labels = sorted(_label(raw) for number, raw in parts if number == _ATTRIBUTES and isinstance(raw, bytes))
                yield Point(name, tuple(labels), measured, is_sum and kind.get(2) == _DELTA, is_sum and bool(kind.get(3)))


def _label(data: bytes) -> tuple[str, str]:
    fields = dict(_fields(data))
    held = fields.get(2, b"")
    value = next(iter(_fields(held)), (1, b"")) if isinstance(held, bytes) else (1, b"")
    number, raw = value
    if number == 2:
        return _text(fields.get(1, b"")), "true" if raw else "false"
    if number == 4:
        return _text(fields.get(1, b"")), str(_number(_AS_DOUBLE, raw))
    return _text(fields.get(1, b"")), _text(raw) if isinstance(raw, bytes) else str(raw)


def _messages(data: bytes, wanted: int) -> Iterator[bytes]:
    return (value for number, value in _fields(data) if number == wanted and isinstance(value, bytes))


def _text(value: int | bytes) -> str:
    return value.decode("utf-8", "replace") if isinstance(value, bytes) else str(value)


def _number(field: int, raw: int | bytes) -> float:
    bits = (raw if isinstance(raw, int) else 0).to_bytes(8, "little")
    found: float = struct.unpack("<d" if field == _AS_DOUBLE else "<q", bits)[0]
    return found


def _fields(data: bytes) -> Iterator[Field]:
    """Yield the number and value of each field. Fixed-width values are returned as raw bits."""
    position = 0
    while position < len(data):
        key, position = _varint(data, position)
        kind = key & 7
        if kind == _VARINT:
            value, position = _varint(data, position)
            yield key >> 3, value
            continue
        size = 8 if kind == _FIXED64 else 4 if kind == _FIXED32 else -1
        if kind == _BYTES:
            size, position = _varint(data, position)
        if size < 0 or position + size > len(data):
            raise ProtocolViolation("metrics are not valid OTLP")
        piece = data[position : position + size]
        position += size
        yield key >> 3, piece if kind == _BYTES else int.from_bytes(piece, "little")


def _varint(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while position < len(data) and shift < _VARINT_BITS_MAX:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, position
        shift += 7
    raise ProtocolViolation("metrics are not valid OTLP")
