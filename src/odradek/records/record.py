"""Records and their encoding inside a batch of magic 2: varints, and offset and timestamp deltas (`DefaultRecord.java`).

The read loop inlines the one-byte case of every varint, because nearly all are one byte and a call for each would dominate the cost.
Malformed data raises `CorruptRecords`.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.errors import CorruptRecords, Misuse, ProtocolViolation
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.wire.varint import read_varint, read_varlong, write_varint, write_varlong

# One byte each for the length, attributes, two deltas, key size, value size and header count.
RECORD_SIZE_MIN = 7
_INT64_MIN = -(1 << 63)


class Header(NamedTuple):
    """A record header. Key bytes that are not valid UTF-8 are kept as surrogates, so that the record can be written back."""

    key: str
    value: bytes | None


@dataclass(slots=True)
class Record:
    """One record. `offset` and `timestamp` (milliseconds, -1: none) are absolute; a record of `value` None is a tombstone."""

    offset: int = 0
    timestamp: int = -1
    key: bytes | None = None
    value: bytes | None = None
    headers: Sequence[Header] = ()


def read_records(body: bytes, record_count: int, base_offset: int, base_timestamp: int) -> list[Record]:
    """The records in an uncompressed `body`, which must hold exactly `record_count` of them.

    Raises:
        CorruptRecords: it does not, or a record's structure is wrong.
    """
    if record_count < 0 or record_count * RECORD_SIZE_MIN > len(body):
        raise CorruptRecords(f"a batch declares {record_count} records in {len(body)} bytes")
    try:
        return _read_records(body, record_count, base_offset, base_timestamp)
    except (IndexError, ProtocolViolation) as error:
        raise CorruptRecords(f"a batch of {record_count} records ends inside one of them: {error}") from error


def _read_records(body: bytes, record_count: int, base_offset: int, base_timestamp: int) -> list[Record]:
    records: list[Record] = []
    position = 0
    for index in range(record_count):
        byte = body[position]
        if byte < 0x80:
            size = byte >> 1 ^ -(byte & 1)
            position += 1
        else:
            size, position = read_varint(body, position)
        end = position + size
        if size < RECORD_SIZE_MIN - 1 or end > len(body):
            raise CorruptRecords(f"record {index} declares {size} bytes, {len(body) - position} are left")
        # The attributes byte at `position` is unused.
        byte = body[position + 1]
        if byte < 0x80:
            timestamp = base_timestamp + (byte >> 1 ^ -(byte & 1))
            position += 2
        else:
            timestamp_delta, position = read_varlong(body, position + 1)
            timestamp = _wrapped(base_timestamp + timestamp_delta)
        byte = body[position]
        if byte < 0x80:
            offset = base_offset + (byte >> 1 ^ -(byte & 1))
            position += 1
        else:
            offset_delta, position = read_varint(body, position)
            offset = base_offset + offset_delta
        key, position = _read_bytes(body, position, end)
        value, position = _read_bytes(body, position, end)
        if position < end and body[position] == 0:
            headers: Sequence[Header] = ()
            position += 1
        else:
            headers, position = _read_headers(body, position, end)
        if position != end:
            raise CorruptRecords(f"record {index} ends {end - position} bytes off its declared size")
        records.append(Record(offset, timestamp, key, value, headers))
    if position != len(body):
        raise CorruptRecords(f"{len(body) - position} bytes follow the last of {record_count} records")
    return records


def _wrapped(timestamp: int) -> int:
    """Wrap `timestamp` to a signed 64-bit value, as other implementations do on overflow."""
    return (timestamp - _INT64_MIN) % (1 << 64) + _INT64_MIN


def _read_bytes(body: bytes, position: int, end: int) -> tuple[bytes | None, int]:
    byte = body[position]
    if byte < 0x80:
        size = byte >> 1 ^ -(byte & 1)
        position += 1
    else:
        size, position = read_varint(body, position)
    # Any negative size is null (`Utils.readBytes`), although writers only use -1.
    if size < 0:
        return None, position
    if position + size > end:
        raise CorruptRecords(f"{size} bytes declared, {end - position} are left of the record")
    return body[position : position + size], position + size


def _read_headers(body: bytes, position: int, end: int) -> tuple[Sequence[Header], int]:
    count, position = read_varint(body, position)
    # A header takes at least two bytes.
    if count < 0 or count * 2 > end - position:
        raise CorruptRecords(f"{count} headers declared, {end - position} bytes are left of the record")
    headers: list[Header] = []
    for _ in range(count):
        key, position = _read_bytes(body, position, end)
        if key is None:
            raise CorruptRecords("a header has no key")
        value, position = _read_bytes(body, position, end)
        headers.append(Header(key.decode("utf-8", "surrogateescape"), value))
    return tuple(headers), position


def write_record(out: bytearray, record: Record, offset_delta: int, timestamp_delta: int) -> None:
    """Append one record to `out`.

    Raises:
        Misuse: a delta, or the size of a part, does not fit its field.
    """
    body = bytearray(1)
    write_varlong(body, timestamp_delta)
    write_varint(body, offset_delta)
    _write_bytes(body, record.key)
    _write_bytes(body, record.value)
    write_varint(body, len(record.headers))
    for key, value in record.headers:
        try:
            _write_bytes(body, key.encode("utf-8", "surrogateescape"))
        except UnicodeEncodeError as error:
            raise Misuse(f"the header key {key!r} cannot be encoded") from error
        _write_bytes(body, value)
    write_varint(out, len(body))
    out += body


def _write_bytes(out: bytearray, data: bytes | None) -> None:
    if data is None:
        out.append(1)
        return
    write_varint(out, len(data))
    out += data
