"""The KAFKA and DELIMITED formats."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Sequence
from typing import Any, Final

from odradek.sql.language.formats.scalars import scalar_text, text_parser
from odradek.sql.language.types.sql_types import Row, SqlType
from odradek.values.conversion import Convert
from odradek.values.primitives import NUMBERS, PRIMITIVES

_FORMATS: Final = {"INTEGER": "int", "BIGINT": "long", "DOUBLE": "double", "STRING": "string", "BYTES": "bytes"}


def kafka_reader(sql_type: SqlType) -> Callable[[bytes], Row]:
    name = _FORMATS[sql_type.base]
    decode = PRIMITIVES[name].decode
    return NUMBERS[name].unpack if name in NUMBERS else lambda data: (decode(data),)


def kafka_writer(sql_type: SqlType) -> Callable[[Sequence[Any]], bytes | None]:
    name = _FORMATS[sql_type.base]
    encode: Convert = NUMBERS[name].pack if name in NUMBERS else PRIMITIVES[name].encode
    return lambda row: None if row[0] is None else encode(row[0])


def text_reader(fail: Callable[[Exception], Exception]) -> Callable[..., Row]:
    """Most keys are KAFKA strings, so their reader and writer handle errors themselves, which saves a call per record."""

    def read(data: bytes, headers: object = ()) -> Row:
        try:
            return (data.decode(),)
        except UnicodeError as error:
            raise fail(error) from error

    return read


def text_writer(fail: Callable[[Exception], Exception]) -> Callable[[Sequence[Any]], bytes | None]:
    def write(row: Sequence[Any]) -> bytes | None:
        try:
            return None if row[0] is None else row[0].encode()
        except (UnicodeError, AttributeError) as error:
            raise fail(error) from error

    return write


def delimited_reader(types: Sequence[SqlType], delimiter: str) -> Callable[[bytes], Row]:
    """An empty field is NULL."""
    parsers: list[Convert] = [(lambda text: text.lower() == "true") if each.base == "BOOLEAN" else text_parser(each) for each in types]
    separator = re.escape(delimiter)
    one_field = re.compile(rf'(?:"((?:[^"]++|"")*+)"[^\S{separator}]*+|(?!")([^\r\n{separator}]*+))({separator}|\Z)')

    def split(text: str) -> list[str]:
        fields, index = [], 0
        while match := one_field.match(text, index):
            fields.append(match.group(2) if match.group(1) is None else match.group(1).replace('""', '"'))
            if not match.group(3):
                return fields
            index = match.end()
        raise ValueError(f"field {len(fields) + 1} has an unbalanced quote or an unquoted line break")

    def read(data: bytes) -> Row:
        text = str(data, "utf-8").removeprefix("\ufeff").strip("\r\n")
        if not text:
            raise ValueError("No fields in record")
        fields = split(text) if '"' in text or "\n" in text or "\r" in text else text.split(delimiter)
        if len(fields) != len(parsers):
            raise ValueError(f"Column count mismatch on deserialization. expected: {len(parsers)}, got: {len(fields)}")
        return tuple([parse(field) if field else None for parse, field in zip(parsers, fields, strict=True)])

    return read


def delimited_writer(types: Sequence[SqlType], delimiter: str) -> Callable[[Sequence[Any]], bytes]:
    """Fields are quoted where Apache Commons CSV quotes them, so that equal keys have equal bytes."""
    special: dict[str, Convert] = {"BYTES": lambda value: base64.b64encode(value).decode(), "DECIMAL": lambda value: format(value, "f")}
    formatters = [special.get(each.base, scalar_text) for each in types]
    needs_quotes = re.compile(rf'\A[\x00-#]|["\r\n{re.escape(delimiter)}]|[\x00- ]\Z')

    def write(row: Sequence[Any]) -> bytes:
        fields = ["" if value is None else formatter(value) for formatter, value in zip(formatters, row, strict=True)]
        quotes = [needs_quotes.search(text) is not None for text in fields]
        # The first field is also quoted unless it starts with an ASCII letter or digit.
        quotes[0] |= row[0] is not None and not (fields[0][:1].isascii() and fields[0][:1].isalnum())
        return delimiter.join(
            ['"' + text.replace('"', '""') + '"' if quote else text for text, quote in zip(fields, quotes, strict=True)]
        ).encode()

    return write
