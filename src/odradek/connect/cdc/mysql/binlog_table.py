"""Decodes the rows of one table from the binlog, using the column definitions that `binlog_row_metadata=FULL` writes before them.

The library's own conversions lose data for some types: negative fractional times, UTF-16 text, the order of set members and JSON.
It also fails on an invalid date. For those, the column is redeclared as a bit field or as bytes, so that the library returns the stored
value, which is decoded here.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable, Mapping
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, final

from pymysqlreplication.constants import FIELD_TYPE

from odradek.connect.cdc.mysql.binary_json import document_text
from odradek.connect.cdc.mysql.columns import DATE_TYPES, EPOCH, FIXED_BINARY_SIZES, ColumnType, InvalidDate, fraction_text, zero_date
from odradek.connect.cdc.mysql.server import Definition
from odradek.connect.plugin.errors import ConnectError

Decode = Callable[[Any], Any]

_NAMES: Final = {
    FIELD_TYPE.TINY: "tinyint", FIELD_TYPE.SHORT: "smallint", FIELD_TYPE.INT24: "mediumint", FIELD_TYPE.LONG: "int",
    FIELD_TYPE.LONGLONG: "bigint", FIELD_TYPE.FLOAT: "float", FIELD_TYPE.DOUBLE: "double", FIELD_TYPE.NEWDECIMAL: "decimal",
    FIELD_TYPE.DATE: "date", FIELD_TYPE.TIME2: "time", FIELD_TYPE.DATETIME2: "datetime", FIELD_TYPE.TIMESTAMP2: "timestamp",
    FIELD_TYPE.YEAR: "year", FIELD_TYPE.BIT: "bit", FIELD_TYPE.ENUM: "enum", FIELD_TYPE.SET: "set", FIELD_TYPE.JSON: "json",
    FIELD_TYPE.GEOMETRY: "geometry", FIELD_TYPE.VARCHAR: "text", FIELD_TYPE.STRING: "text", FIELD_TYPE.BLOB: "text",
}  # fmt: skip
_CODECS: Final = {
    "utf8mb3": "utf8", "utf8mb4": "utf8", "ucs2": "utf-16-be", "utf16": "utf-16-be", "utf16le": "utf-16-le", "utf32": "utf-32-be",
    "koi8r": "koi8-r", "koi8u": "koi8-u", "latin7": "iso8859-13", "euckr": "cp949", "macce": "mac-latin2",
}  # fmt: skip
# MySQL's latin1 is cp1252, with the five undefined bytes mapped to control characters.
_LATIN1: Final = "".join(bytes([byte]).decode("cp1252", "ignore") or chr(byte) for byte in range(256))
# An ascii column accepts any byte, and the server returns a question mark for those above 127.
_CHARACTER_MAPS: Final = {"latin1": _LATIN1, "cp1252": _LATIN1, "ascii": _LATIN1[:128] + "?" * 128}
# By codec, the code points that Python decodes differently from the server, with those of the server. 0x5C is the backslash.
_CORRECTIONS: Final = {
    "shift_jis": {0xFF3C: 0x5C}, "euc_jp": {0xFF3C: 0x5C}, "iso8859-7": {0x2018: 0x2BD, 0x2019: 0x2BC}, "iso8859-8": {0xAF: 0x203E},
    "koi8-u": {0x2219: 0x2022}, "cp866": {0x2116: 0x207F, 0xA4: 0xB2},
}  # fmt: skip
# MariaDB's hidden column for a unique index on a long value.
_HIDDEN: Final = re.compile(r"DB_ROW_HASH_\d+")
_ZERO_YEAR: Final = 1900


@final
class BinlogTable:
    """One version of a table."""

    def __init__(self, event: Any, catalog: Definition) -> None:
        """`catalog` supplies what the table map `event` lacks. Raises ConnectError if the rows cannot be decoded."""
        self._name = f"{event.schema}.{event.table}"
        if any(column.name is None for column in event.columns):
            raise ConnectError(f"the binlog has no column names for {self._name}: it was written without binlog_row_metadata=FULL")
        kinds: dict[str, ColumnType] = {}
        self._decoders: list[tuple[str, ColumnType, Decode]] = []
        for index, column in enumerate(event.columns):
            if not _HIDDEN.fullmatch(column.name):
                is_nullable = bool(event.null_bitmask[index // 8] >> index % 8 & 1)
                current = catalog.columns.get(column.name)
                kind, decode = self._described(column, current, is_nullable=is_nullable)
                if current is not None and current.name == kind.name and (kind.name != "decimal" or current.scale == kind.scale):
                    kind = kind._replace(default=current.default, is_point=current.is_point, collation=current.collation)
                kinds[column.name] = kind
                self._decoders.append((column.name, kinds[column.name], decode))
        self._dates = [(position, name, zero_date(kind)) for position, (name, kind) in enumerate(kinds.items()) if kind.name in DATE_TYPES]
        self.definition = Definition(kinds, primary_key_of(event))

    def row(self, values: Mapping[str, Any]) -> list[Any]:
        """The library's row with the values that a snapshot has."""
        return [
            # Only a zero date is missing in a column that is not nullable.
            zero_date(kind) if (value := values[name]) is None else decode(value)
            for name, kind, decode in self._decoders
        ]

    def strict_row(self, values: Mapping[str, Any], none_sources: Mapping[str, str]) -> list[Any]:
        """Like `row`, with an InvalidDate for a zero date. `none_sources` has the library's reason for each missing value."""
        row = self.row(values)
        for position, name, zero in self._dates:
            is_null = values[name] is None and none_sources.get(name, "null") == "null"
            if row[position] is zero and not is_null:
                row[position] = InvalidDate(_date_text(self.definition.columns[name], values[name]))
        return row

    def _described(self, column: Any, current: ColumnType | None, *, is_nullable: bool) -> tuple[ColumnType, Decode]:
        if column.type not in _NAMES:
            raise ConnectError(
                f"{self._name}.{column.name} has the unsupported binlog type {column.type}. "
                "If it is a temporal column from before MySQL 5.6, ALTER TABLE ... FORCE upgrades it."
            )
        kind = ColumnType(_NAMES[column.type], is_nullable, column.unsigned, scale=getattr(column, "fsp", 0))
        match kind.name:
            case "decimal":
                return kind._replace(precision=column.precision, scale=column.decimals), Decimal
            case "bit":
                return kind._replace(precision=column.bits), lambda bits: int(bits, 2)
            case "time":
                return kind, _time
            case "date":
                return kind, lambda bits: _date(bits) or zero_date(kind)
            case "datetime":
                return kind, lambda bits: _datetime(bits) or zero_date(kind)
            case "timestamp":
                return kind, lambda value: zero_date(kind) if value == EPOCH else _unsigned_timestamp(value)
            case "year":
                return kind, lambda year: 0 if year == _ZERO_YEAR else year
            case "json":
                return kind, lambda data: document_text(data or b"")
            case "enum" | "set":
                return self._labelled(kind, column, current)
            case "text":
                kind, decode = self._string(kind, column, current)
                # The library returns an empty value as a str, whatever its character set.
                return kind, lambda data: decode(data or b"")
        return kind, lambda value: value

    def _labelled(self, kind: ColumnType, column: Any, current: ColumnType | None) -> tuple[ColumnType, Decode]:
        labels = tuple(column.enum_values[1:] if kind.name == "enum" else column.set_values)
        # The library decodes labels as UTF-8, and returns an empty label if that fails.
        if not _charset(column, current).startswith("utf8") and not all(map(_is_plain, labels)):
            # The plain labels show whether the catalog still has the order of the binlog.
            if (
                current is None
                or len(current.labels) < len(labels)
                or any(_is_plain(logged) and logged != now for logged, now in zip(labels, current.labels, strict=False))
            ):
                raise ConnectError(f"the labels of {self._name}.{column.name} are not in UTF-8, and the column has changed since")
            labels = current.labels[: len(labels)]
        size, is_enum = column.size, kind.name == "enum"

        def decode(bits: str) -> str:
            number = int.from_bytes(int(bits, 2).to_bytes(size), "little")
            if is_enum:
                return labels[number - 1] if number else ""
            return ",".join(label for index, label in enumerate(labels) if number >> index & 1)

        return kind._replace(labels=labels), decode

    def _string(self, kind: ColumnType, column: Any, current: ColumnType | None) -> tuple[ColumnType, Decode]:
        charset = _charset(column, current)
        if charset == "binary":
            # The binlog omits the trailing zeros of BINARY(n).
            size = column.max_length if column.type == FIELD_TYPE.STRING else 0
            name = current.name if current is not None and FIXED_BINARY_SIZES.get(current.name) == size else "bytes"
            return kind._replace(name=name), lambda data: data.ljust(size, b"\0")
        kind = kind._replace(length_max=None if current is None else current.length_max)
        if characters := _CHARACTER_MAPS.get(charset):
            return kind, lambda data: codecs.charmap_decode(data, "strict", characters)[0]
        try:
            codec = codecs.lookup(_CODECS.get(charset, charset))
        except LookupError:
            raise ConnectError(f"{self._name}.{column.name} has the unsupported character set {charset}") from None
        return kind, lambda data: _text(codec, data)


def primary_key_of(event: Any) -> list[str]:
    """The key columns of a table map, in the order of the key."""
    metadata = event.optional_metadata
    return [event.columns[index].name for index in metadata.simple_primary_key_list or metadata.primary_keys_with_prefix]


def redeclare_columns(event: Any) -> None:
    """Make the library return stored values for the rows that follow a table map. `BinlogTable` must have read the event before."""
    for column in event.columns:
        column.character_set_name = "binary"
        if column.type == FIELD_TYPE.JSON:
            column.type = FIELD_TYPE.BLOB
        elif column.type == FIELD_TYPE.DATE:
            column.type, column.bytes, column.bits = FIELD_TYPE.BIT, 3, 24
        elif column.type == FIELD_TYPE.DATETIME2:
            column.bytes = 5 + (column.fsp + 1) // 2
            column.type, column.bits = FIELD_TYPE.BIT, column.bytes * 8
        elif column.type in (FIELD_TYPE.TIME2, FIELD_TYPE.ENUM, FIELD_TYPE.SET):
            column.bytes = 3 + (column.fsp + 1) // 2 if column.type == FIELD_TYPE.TIME2 else column.size
            column.type, column.bits = FIELD_TYPE.BIT, column.bytes * 8


def _charset(column: Any, current: ColumnType | None) -> str:
    """The library assumes UTF-8 for a collation that it does not know, such as MariaDB's uca1400 collations."""
    if column.collation_name is None and current is not None and current.charset:
        return current.charset
    return str(column.character_set_name)


def _is_plain(label: str) -> bool:
    return bool(label) and label.isascii() and label.isprintable()


def _text(codec: codecs.CodecInfo, data: bytes) -> str | bytes:
    """Invalid text stays bytes, so that it only fails if its column is published."""
    try:
        text = codec.decode(data)[0]
    except UnicodeDecodeError:
        return data
    return text.translate(_CORRECTIONS[codec.name]) if codec.name in _CORRECTIONS else text


def _date_fields(bits: str) -> tuple[int, int, int]:
    """DATE has 15 bits for the year, 4 for the month and 5 for the day."""
    number = int.from_bytes(int(bits, 2).to_bytes(3), "little")
    return number >> 9, number >> 5 & 15, number & 31


def _datetime_fields(bits: str) -> tuple[int, int, int, int, int, int, int]:
    """DATETIME has a sign, 17 bits for year * 13 + month, 22 for the day and the time, and two decimal digits in each further byte."""
    fraction_bits = len(bits) - 40
    whole, fraction = divmod(int(bits[1:], 2), 1 << fraction_bits)
    year, month = divmod(whole >> 22, 13)
    return year, month, whole >> 17 & 31, whole >> 12 & 31, whole >> 6 & 63, whole & 63, fraction * 100 ** (3 - fraction_bits // 8)


def _date(bits: str) -> date | None:
    """None for a date that does not exist."""
    try:
        return date(*_date_fields(bits))
    except ValueError:
        return None


def _datetime(bits: str) -> datetime | None:
    try:
        return datetime(*_datetime_fields(bits))
    except ValueError:
        return None


def _date_text(kind: ColumnType, bits: str) -> str:
    """The only invalid TIMESTAMP is zero."""
    if kind.name == "date":
        return "{:04}-{:02}-{:02}".format(*_date_fields(bits))
    *fields, microseconds = _datetime_fields(bits) if kind.name == "datetime" else (0,) * 7
    return "{:04}-{:02}-{:02} {:02}:{:02}:{:02}".format(*fields) + fraction_text(microseconds, kind.scale)


def _unsigned_timestamp(value: datetime) -> datetime:
    """The library reads the seconds as a signed number, but TIMESTAMP extends to 2106 since MariaDB 11.5."""
    return value + timedelta(seconds=1 << 32) if value < EPOCH else value


def _time(bits: str) -> timedelta:
    """TIME is a biased integer: 24 bits for hours, minutes and seconds, and two decimal digits in each further byte."""
    number, fraction_bits = int(bits, 2) - (1 << len(bits) - 1), len(bits) - 24
    whole, fraction = divmod(abs(number), 1 << fraction_bits)
    span = timedelta(
        hours=whole >> 12, minutes=whole >> 6 & 63, seconds=whole & 63, microseconds=fraction * 100 ** (3 - fraction_bits // 8)
    )
    return -span if number < 0 else span
