"""COPY's text, CSV and binary formats. A row is a list of encoded values, in which None is NULL."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias, final

from odradek.sql.serving.postgres.wire.messages import BAD_COPY_FORMAT, INT32, LIMIT_EXCEEDED, PostgresError, sized

Fields: TypeAlias = list[bytes | None]

ROW_BYTES_MAX: Final = 16 << 20
# The signature, the flags and the length of an extension.
BINARY_HEADER: Final = b"PGCOPY\n\xff\r\n\0" + bytes(8)
BINARY_TRAILER: Final = b"\xff\xff"

_END_MARKER: Final = b"\\."
_CONTROLS: Final = {b"b": b"\b", b"f": b"\f", b"n": b"\n", b"r": b"\r", b"t": b"\t", b"v": b"\v"}
_LETTERS: Final = {control: letter for letter, control in _CONTROLS.items()}
_TEXT_ESCAPE: Final = re.compile(rb"\\(?:([0-7]{1,3})|x([0-9a-fA-F]{1,2})|(.))", re.DOTALL)


@dataclass(frozen=True, slots=True)
class CopyOptions:
    """`format` is text, csv or binary."""

    format: str
    has_header: bool
    delimiter: bytes
    null: bytes
    quote: bytes
    escape: bytes
    quotes_all: bool

    @property
    def is_binary(self) -> bool:
        return self.format == "binary"


@final
class CopyWriter:
    def __init__(self, options: CopyOptions) -> None:
        self._options = options
        special = options.quote + b"\r\n" if options.format == "csv" else b"\\" + b"".join(_LETTERS)
        self._special = re.compile(b"[%b]" % re.escape(special + options.delimiter))
        self._escaped_in_quotes = re.compile(b"[%b]" % re.escape(options.quote + options.escape))

    def row(self, values: Sequence[bytes | None], *, is_header: bool = False) -> bytes:
        options = self._options
        if options.is_binary:
            return len(values).to_bytes(2) + sized(values)
        field = self._text_field if options.format == "text" else self._csv_field
        if (options.quotes_all and not is_header) or (options.format == "csv" and values == [_END_MARKER]):
            field = self._quoted
        return options.delimiter.join([options.null if value is None else field(value) for value in values]) + b"\n"

    def _text_field(self, value: bytes) -> bytes:
        return self._special.sub(lambda found: b"\\" + _LETTERS.get(found[0], found[0]), value)

    def _csv_field(self, value: bytes) -> bytes:
        return self._quoted(value) if value == self._options.null or self._special.search(value) else value

    def _quoted(self, value: bytes) -> bytes:
        options = self._options
        return options.quote + self._escaped_in_quotes.sub(lambda found: options.escape + found[0], value) + options.quote


@final
class LineReader:
    """Reads text or CSV that arrives in arbitrary pieces. The csv module cannot tell NULL from a quoted empty string."""

    def __init__(self, options: CopyOptions) -> None:
        self.line = 0
        self._options = options
        self._is_csv = options.format == "csv"
        self._partial_line = bytearray()
        # The earlier lines of a row that has a line break in a value.
        self._partial_row = bytearray()
        self._expects_header = options.has_header
        self._has_ended = False
        delimiter, quote, escape = map(re.escape, (options.delimiter, options.quote, options.escape))
        self._escaped = re.compile(b"%b([%b%b])" % (escape, escape, quote))
        inside_quotes = b"(?:%b[%b%b]|[^%b])*+" % (escape, escape, quote, quote)
        self._quoted = re.compile(b"%b(%b)%b" % (quote, inside_quotes, quote))
        # Delimiters and line breaks are data in a protected part, which starts with `_opener`.
        self._opener, protected = (options.quote, quote + inside_quotes + quote) if self._is_csv else (b"\\", rb"\\.")
        self._complete = re.compile(b"(?>(?:[^%b]++|%b)*)" % (re.escape(self._opener), protected), re.DOTALL)
        self._field = re.compile(b"(?>(?:[^\r%b%b]++|%b)*)" % (re.escape(self._opener), delimiter, protected), re.DOTALL)

    def rows(self, data: bytes, *, is_last: bool) -> Iterator[Fields]:
        self._partial_line += data
        *lines, rest = bytes(self._partial_line).split(b"\n")
        self._partial_line[:] = rest
        for line in [*lines, rest] if is_last and rest else lines:
            self.line += 1
            if (row := self._whole_row(line)) is None or (self._has_ended and not row):
                continue
            if self._has_ended:
                raise PostgresError(BAD_COPY_FORMAT, "data follows the end-of-copy marker \\.", hint="Quote it if it is a value.")
            self._has_ended = row == _END_MARKER
            if not (self._has_ended or self._expects_header):
                yield self._fields(row)
            self._expects_header = False
        _check_row_size(len(self._partial_line) + len(self._partial_row))
        if is_last and self._partial_row:
            raise PostgresError(BAD_COPY_FORMAT, "unterminated CSV quoted field" if self._is_csv else "the data ends with a backslash")

    def _whole_row(self, line: bytes) -> bytes | None:
        if not self._complete.fullmatch(self._opener + b"\n" + line if self._partial_row else line):
            self._partial_row += line + b"\n"
            return None
        row = bytes(self._partial_row) + line.removesuffix(b"\r")
        self._partial_row.clear()
        if self._expects_header:
            # A file with only carriage returns would otherwise be skipped as one long header.
            self._fields(row)
        return row

    def _fields(self, row: bytes) -> Fields:
        delimiter, null = self._options.delimiter, self._options.null
        if self._opener not in row and b"\r" not in row:
            return [None if field == null else field for field in row.split(delimiter)]
        fields: Fields = []
        start = 0
        while start <= len(row):
            found = self._field.match(row, start)
            if found is None or row[found.end() : found.end() + 1] not in (delimiter, b""):
                raise PostgresError(BAD_COPY_FORMAT, "unquoted carriage return found in data", hint="Lines must end with LF or CRLF.")
            fields.append(None if found[0] == null else self._decoded(found[0]))
            start = found.end() + 1
        return fields

    def _decoded(self, field: bytes) -> bytes:
        if self._is_csv:
            return self._quoted.sub(lambda found: self._escaped.sub(rb"\1", found[1]), field)
        return _TEXT_ESCAPE.sub(_escaped_byte, field)


def _escaped_byte(found: re.Match[bytes]) -> bytes:
    octal, hexadecimal, other = found.groups()
    return _CONTROLS.get(other, other) if other else bytes([(int(octal, 8) if octal else int(hexadecimal, 16)) & 0xFF])


@final
class BinaryReader:
    """Reads the binary format in arbitrary pieces. `line` counts its rows."""

    def __init__(self) -> None:
        self.line = 0
        self._unread = b""
        self._expects_header = True

    def rows(self, data: bytes, *, is_last: bool) -> Iterator[Fields]:
        data, position = self._unread + data, 0
        if self._expects_header and (is_last or len(data) >= len(BINARY_HEADER)):
            if not data.startswith(BINARY_HEADER):
                raise PostgresError(BAD_COPY_FORMAT, "COPY file signature not recognized")
            self._expects_header, position = False, len(BINARY_HEADER)
        while not self._expects_header and (found := _binary_row(data, position)) is not None:
            fields, position = found
            self.line += 1
            yield fields
        self._unread = data[position:]
        _check_row_size(len(self._unread))
        if is_last and self._unread not in (b"", BINARY_TRAILER):
            raise PostgresError(BAD_COPY_FORMAT, "the COPY data ends within a row, or continues after its trailer")


def _binary_row(data: bytes, position: int) -> tuple[Fields, int] | None:
    """Return a row and its end, or None at the trailer or if the row is incomplete."""
    count, position = int.from_bytes(data[position : position + 2], signed=True), position + 2
    fields: Fields = []
    while len(fields) < count and position + 4 <= len(data):
        (size,) = INT32.unpack_from(data, position)
        if size < -1:
            raise PostgresError(BAD_COPY_FORMAT, "invalid field size")
        start, position = position + 4, position + 4 + max(size, 0)
        fields.append(None if size == -1 else data[start:position])
    return (fields, position) if len(fields) == count and position <= len(data) else None


def _check_row_size(size_bytes: int) -> None:
    if size_bytes > ROW_BYTES_MAX:
        raise PostgresError(LIMIT_EXCEEDED, f"a row of COPY may have {ROW_BYTES_MAX >> 20} MiB", hint="Check for an unclosed quote.")
