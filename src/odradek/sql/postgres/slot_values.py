"""Converts a literal or a parameter of a request to the value of a bound lookup's column.

A reader accepts only the plain forms, for which the binder would choose exactly that value. It raises ValueError for any other.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias
from uuid import UUID

from odradek.changes.source_types import parse_source_type
from odradek.sql.postgres.result_values import EPOCH, EPOCH_DAYS, SCALAR_TYPES
from odradek.sql.reads.bound_lookups import Slot
from odradek.sql.types.sql_types import BIGINT, DATE, INTEGER, STRING, SqlType

Reader: TypeAlias = Callable[[bytes], Any]

# The sizes of int2, int4 and int8.
_INTEGER_BYTES_BY_OID: Final = {21: 2, 23: 4, 20: 8}
_INTEGER_BYTES: Final[dict[SqlType | None, int]] = {INTEGER: 4, BIGINT: 8, None: 8}
_TEXT_OIDS: Final = (25, 1043)
_UUID_OID: Final = 2950
_ISO_DATE: Final = re.compile(rb"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_DAYS: Final = range((datetime.datetime.min - EPOCH).days, (datetime.datetime.max - EPOCH).days)


def literal_reader(slot: Slot) -> Reader | None:
    read = _text_reader(slot)
    if read is None or slot.column.type in _INTEGER_BYTES:
        return read
    return lambda literal: read(_unquoted(literal))


def parameter_reader(slot: Slot, oid: int, *, is_binary: bool, is_typed: bool) -> Reader | None:
    read_text, sql_type = _text_reader(slot), slot.column.type
    if read_text is None:
        return None
    if sql_type in _INTEGER_BYTES and oid in _INTEGER_BYTES_BY_OID:
        size_bytes = _INTEGER_BYTES_BY_OID[oid]
        bound = _integer_bound(slot, size_bytes)
        return partial(_binary_integer, size_bytes, bound) if is_binary else partial(_text_integer, bound)
    if sql_type == STRING and oid == _UUID_OID:
        return _binary_uuid if is_binary else _text_uuid
    if sql_type == DATE and oid == SCALAR_TYPES["DATE"].oid:
        return _binary_date if is_binary else read_text
    if oid in _TEXT_OIDS and (sql_type == STRING or not (is_typed or is_binary)):
        return read_text
    return None


def _text_reader(slot: Slot) -> Reader | None:
    column = slot.column
    source_type = None if column.source_type is None else parse_source_type(column.source_type).name
    if column.type in _INTEGER_BYTES and slot.cast in _INTEGER_BYTES and source_type is None:
        return partial(_text_integer, _integer_bound(slot))
    if slot.cast not in (None, column.type):
        return None
    if column.type == STRING and source_type in (None, "text", "uuid"):
        return _text_uuid if source_type == "uuid" else _text
    return _text_date if column.type == DATE and source_type is None else None


def _integer_bound(slot: Slot, parameter_bytes: int = 8) -> int:
    size_bytes = min(parameter_bytes, _INTEGER_BYTES[slot.column.type], _INTEGER_BYTES[slot.cast])
    return 1 << (8 * size_bytes - 1)


def _unquoted(literal: bytes) -> bytes:
    if not literal.startswith(b"'"):
        raise ValueError(literal)
    return literal[1:-1].replace(b"''", b"'")


def _text_integer(bound: int, data: bytes) -> int:
    value = int(data)
    if abs(value) >= bound or b"%d" % value != data:
        raise ValueError(data)
    return value


def _binary_integer(size_bytes: int, bound: int, data: bytes) -> int:
    value = int.from_bytes(data, signed=True)
    if abs(value) >= bound or len(data) != size_bytes:
        raise ValueError(data)
    return value


def _text(data: bytes) -> str:
    if 0 in data:
        raise ValueError(data)
    return data.decode()


def _text_uuid(data: bytes) -> str:
    text = data.decode()
    if str(UUID(text)) != text:
        raise ValueError(data)
    return text


def _binary_uuid(data: bytes) -> str:
    return str(UUID(bytes=data))


def _text_date(data: bytes) -> int:
    if not _ISO_DATE.fullmatch(data):
        raise ValueError(data)
    return (datetime.datetime.fromisoformat(data.decode()) - EPOCH).days


def _binary_date(data: bytes) -> int:
    days = int.from_bytes(data, signed=True) + EPOCH_DAYS
    if len(data) != 4 or days not in _DAYS:
        raise ValueError(data)
    return days
