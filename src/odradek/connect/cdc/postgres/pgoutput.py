"""Decodes the messages of PostgreSQL's `pgoutput` plugin, protocol version 1."""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from odradek.base.errors import ProtocolViolation
from odradek.connect.cdc.common.envelope import UNCHANGED, Unchanged

# Microseconds from 1970 to 2000, which is PostgreSQL's epoch.
EPOCH_US: Final = 946_684_800_000_000
# The text of a value must depend on neither the server's time zone nor the database's encoding.
TEXT_SETTINGS: Final = ("SET timezone = 'UTC'", "SET client_encoding = 'UTF8'")
_TEXT, _UNCHANGED, _NEW = b"tuN"
_unpack_int: Final = struct.Struct(">I").unpack_from
# The text of each column, or None for null.
Values = tuple[str | Unchanged | None, ...]


class Column(NamedTuple):
    """A column with the OID of its type and the type modifier, such as a precision."""

    name: str
    type_id: int
    modifier: int


@final
@dataclass(frozen=True, slots=True)
class Relation:
    """A table as it was at the time of the changes that follow. `primary_key` is only known with the default replica identity."""

    id: int
    schema: str
    name: str
    columns: tuple[Column, ...]
    primary_key: tuple[str, ...] | None


@final
@dataclass(slots=True)
class Begin:
    """A transaction that was committed at `commit_lsn`."""

    commit_lsn: int
    time_us: int
    transaction_id: int


@final
@dataclass(slots=True)
class Commit:
    """The end of a transaction. The WAL continues at `end_lsn`."""

    end_lsn: int


class Origin(NamedTuple):
    """The replication origin of the current transaction, and its position there."""

    name: str
    lsn: int


@final
@dataclass(slots=True)
class Change:
    """A row that was created (`c`), updated (`u`) or deleted (`d`). Without REPLICA IDENTITY FULL, `before` `is_partial`."""

    operation: str
    relation_id: int
    before: Values | None
    after: Values | None
    is_partial: bool = False


@final
@dataclass(frozen=True, slots=True)
class Truncate:
    """Tables that were truncated."""

    relation_ids: tuple[int, ...]


Message = Relation | Begin | Commit | Origin | Change | Truncate


def read_message(data: bytes) -> Message | None:
    """One message; None for those that change no row.

    Raises:
        ProtocolViolation: the message is truncated.
    """
    try:
        return _read(data)
    except (struct.error, ValueError, IndexError) as error:
        raise ProtocolViolation(f"cannot decode a pgoutput message of type {data[:1]!r}: {error}") from error


def _read(data: bytes) -> Message | None:
    match data[:1]:
        case b"U" if data[5] == _NEW:
            return Change("u", _unpack_int(data, 1)[0], None, _values(data, 6)[0])
        case b"I":
            return Change("c", _unpack_int(data, 1)[0], None, _values(data, 6)[0])
        case b"B":
            commit_lsn, time_us, transaction_id = struct.unpack_from(">qqI", data, 1)
            return Begin(commit_lsn, EPOCH_US + time_us, transaction_id)
        case b"C":
            return Commit(struct.unpack_from(">bqqq", data, 1)[2])
        case b"R":
            return _relation(data)
        case b"U":
            before, position = _values(data, 6)
            after = _values(data, position + 1)[0]
            # The old row has the unchanged TOASTed values of the replica identity's columns. Its other columns are null.
            after = tuple(old if new is UNCHANGED and old is not None else new for old, new in zip(before, after, strict=True))
            return Change("u", _unpack_int(data, 1)[0], before, after, data[5:6] == b"K")
        case b"O":
            return Origin(_text(data, 9)[0], struct.unpack_from(">Q", data, 1)[0])
        case b"T":
            return Truncate(struct.unpack_from(f">{struct.unpack_from('>i', data, 1)[0]}I", data, 6))
        case b"D":
            return Change("d", _unpack_int(data, 1)[0], _values(data, 6)[0], None, data[5:6] == b"K")
    return None


def _relation(data: bytes) -> Relation:
    relation_id = _unpack_int(data, 1)[0]
    schema, position = _text(data, 5)
    name, position = _text(data, position)
    identity, count = struct.unpack_from(">ch", data, position)
    position += 3
    columns, key = [], []
    for _ in range(count):
        is_key = data[position] & 1
        column, position = _text(data, position + 1)
        if is_key:
            key.append(column)
        type_id, modifier = struct.unpack_from(">Ii", data, position)
        columns.append(Column(column, type_id, modifier))
        position += 8
    return Relation(relation_id, schema or "pg_catalog", name, tuple(columns), tuple(key) if identity == b"d" else None)


def _text(data: bytes, position: int) -> tuple[str, int]:
    end = data.index(b"\0", position)
    return data[position:end].decode(), end + 1


def _values(data: bytes, position: int) -> tuple[Values, int]:
    """The columns of a row, and where they end."""
    count = data[position] << 8 | data[position + 1]
    position += 2
    found: list[str | Unchanged | None] = []
    for _ in range(count):
        kind = data[position]
        position += 1
        if kind == _TEXT:
            end = position + 4 + _unpack_int(data, position)[0]
            found.append(data[position + 4 : end].decode())
            position = end
        else:
            found.append(UNCHANGED if kind == _UNCHANGED else None)
    return tuple(found), position
