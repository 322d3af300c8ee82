"""The messages of PostgreSQL's frontend/backend protocol, version 3.0, and its errors."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final, final

from odradek.base.errors import OdradekError

# SQLSTATE codes.
WARNING: Final = "01000"
PROTOCOL_VIOLATION: Final = "08P01"
NOT_SUPPORTED: Final = "0A000"
DATA_EXCEPTION: Final = "22000"
INVALID_ENCODING: Final = "22021"
INVALID_VALUE: Final = "22023"
INVALID_TEXT: Final = "22P02"
BAD_COPY_FORMAT: Final = "22P04"
NOT_NULL_VIOLATION: Final = "23502"
UNIQUE_VIOLATION: Final = "23505"
READ_ONLY_TRANSACTION: Final = "25006"
NO_TRANSACTION: Final = "25P01"
FAILED_TRANSACTION: Final = "25P02"
IDLE_IN_TRANSACTION_TIMEOUT: Final = "25P03"
UNKNOWN_STATEMENT: Final = "26000"
INVALID_AUTHORIZATION: Final = "28000"
INVALID_PASSWORD: Final = "28P01"
UNKNOWN_CURSOR: Final = "34000"
UNKNOWN_SAVEPOINT: Final = "3B001"
SERIALIZATION_FAILURE: Final = "40001"
INVALID_STATEMENT: Final = "42000"
INSUFFICIENT_PRIVILEGE: Final = "42501"
SYNTAX_ERROR: Final = "42601"
UNKNOWN_COLUMN: Final = "42703"
UNKNOWN_OBJECT: Final = "42704"
UNKNOWN_TABLE: Final = "42P01"
DUPLICATE_CURSOR: Final = "42P03"
DUPLICATE_STATEMENT: Final = "42P05"
DUPLICATE_TABLE: Final = "42P07"
TOO_MANY_CONNECTIONS: Final = "53300"
LIMIT_EXCEEDED: Final = "54000"
QUERY_CANCELLED: Final = "57014"
IDLE_SESSION_TIMEOUT: Final = "57P05"
SYSTEM_ERROR: Final = "58000"
INTERNAL_ERROR: Final = "XX000"

INT32: Final = struct.Struct("!i")
_NULL: Final = INT32.pack(-1)
_ROW_HEADER: Final = struct.Struct("!ciH")


class PostgresError(OdradekError):
    """An error for the client. `offset` counts characters from 1. After a fatal error, the connection closes."""

    def __init__(self, code: str, message: str, *, hint: str | None = None, offset: int | None = None, is_fatal: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.hint = hint
        self.detail: str | None = None
        self.offset = offset
        self.is_fatal = is_fatal

    def encoded(self) -> bytes:
        severity = "FATAL" if self.is_fatal else "ERROR"
        return _fields(
            b"E", S=severity, V=severity, C=self.code, M=str(self), D=self.detail, H=self.hint, P=str(self.offset) if self.offset else None
        )


def violation(detail: str) -> PostgresError:
    return PostgresError(PROTOCOL_VIOLATION, detail, is_fatal=True)


@final
class Body:
    """Reads the fields of a client's message. A message that ends early or has extra bytes is a protocol violation."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def take(self, size: int) -> bytes:
        if not 0 <= size <= len(self._data) - self._position:
            raise violation("the message is shorter than its fields")
        self._position += size
        return self._data[self._position - size : self._position]

    def count(self) -> int:
        return int.from_bytes(self.take(2))

    def int32(self) -> int:
        return int.from_bytes(self.take(4), signed=True)

    def sized(self) -> bytes | None:
        size = self.int32()
        return None if size == -1 else self.take(size)

    def string(self) -> str:
        data = self.take(self._data.find(0, self._position) - self._position)
        self.take(1)
        try:
            return data.decode()
        except UnicodeDecodeError:
            raise PostgresError(INVALID_ENCODING, 'invalid byte sequence for encoding "UTF8"') from None

    def formats(self) -> list[bool]:
        """Read a list of format codes, as whether each is binary."""
        codes = [self.count() for _ in range(self.count())]
        if any(code > 1 for code in codes):
            raise PostgresError(PROTOCOL_VIOLATION, f"unsupported format code: {max(codes)}")
        return [code == 1 for code in codes]

    def end(self) -> None:
        if self._position != len(self._data):
            raise violation("the message is longer than its fields")


def message(kind: bytes, body: bytes = b"") -> bytes:
    return kind + INT32.pack(len(body) + 4) + body


def string(text: str) -> bytes:
    # NUL would end the field early, and the client would read the rest as other fields.
    return text.replace("\0", "\\0").encode(errors="replace") + b"\0"


def _fields(kind: bytes, **fields: str | None) -> bytes:
    return message(kind, b"".join(name.encode() + string(value) for name, value in fields.items() if value) + b"\0")


def notice(text: str, *, is_warning: bool) -> bytes:
    severity = "WARNING" if is_warning else "NOTICE"
    return _fields(b"N", S=severity, V=severity, C=WARNING if is_warning else "00000", M=text)


def authentication(code: int, data: bytes = b"") -> bytes:
    return message(b"R", INT32.pack(code) + data)


def parameter_status(name: str, value: str) -> bytes:
    return message(b"S", string(name) + string(value))


def command_complete(tag: str) -> bytes:
    return message(b"C", string(tag))


def parameter_description(oids: Sequence[int]) -> bytes:
    return message(b"t", struct.pack(f"!H{len(oids)}I", len(oids), *oids))


def row_description(fields: Sequence[tuple[str, int, int, int, bool]]) -> bytes:
    """Each field has a name, a type OID, a size, a type modifier, and whether its values are binary."""
    described = (string(name) + struct.pack("!IhIhih", 0, 0, *rest) for name, *rest in fields)
    return message(b"T", len(fields).to_bytes(2) + b"".join(described))


def sized(values: Iterable[bytes | None]) -> bytes:
    pack = INT32.pack
    return b"".join([_NULL if value is None else pack(len(value)) + value for value in values])


def data_row(values: Sequence[bytes | None]) -> bytes:
    body = sized(values)
    return _ROW_HEADER.pack(b"D", len(body) + 6, len(values)) + body


def data_rows_of_columns(columns: Sequence[Sequence[bytes | None]]) -> bytes:
    """Like `data_row` for each row."""
    pack, header, count = INT32.pack, _ROW_HEADER.pack, len(columns)
    fields = [[_NULL if value is None else pack(len(value)) + value for value in column] for column in columns]
    return b"".join([header(b"D", len(body) + 6, count) + body for body in map(b"".join, zip(*fields, strict=True))])


def copy_response(kind: bytes, column_count: int, *, is_binary: bool) -> bytes:
    return message(kind, bytes([is_binary]) + column_count.to_bytes(2) + is_binary.to_bytes(2) * column_count)
