"""Converts a literal or a parameter of a request to the value of a plan's literal.

A reader gives exactly the value that the parser or `Backend.parameter` would. It raises ValueError if they would give another type than
in the request that was bound, or if the value is unusual.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

from odradek.sql.language.syntax.expressions import Cast, Expression, Literal
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, STRING

Reader: TypeAlias = Callable[[bytes], Any]

# The sizes of int2, int4 and int8.
_INTEGER_BYTES_BY_OID: Final = {21: 2, 23: 4, 20: 8}
_TEXT_OIDS: Final = (25, 1043)
_INTEGER_LIMIT: Final = 1 << 31


def literal_of(value: Expression) -> Literal | None:
    """A parameter that the client has typed can have a cast."""
    inner = value.operand if isinstance(value, Cast) else value
    return inner if isinstance(inner, Literal) else None


def literal_reader(first: bytes, *, is_standard: bool) -> Reader:
    """A minus sign binds less tightly than a cast, so it is a part of the statement's form."""
    if first.startswith(b"'"):
        return partial(_quoted, _text if is_standard else _ksqldb_text)
    lowest, highest = (0, _INTEGER_LIMIT - 1) if abs(int(first)) < _INTEGER_LIMIT else (_INTEGER_LIMIT + 1, (1 << 63) - 1)
    return partial(_text_integer, -highest, -max(lowest, 1)) if first.startswith(b"-") else partial(_text_integer, lowest, highest)


def parameter_reader(decode: Callable[[bytes], Expression], first: bytes, oid: int, *, is_binary: bool, is_standard: bool) -> Reader:
    """`decode` is the general way, which the usual types skip."""
    given = decode(first)
    literal = literal_of(given)
    if literal is not None and literal.type == STRING and (oid in _TEXT_OIDS or (given is literal and is_standard and not is_binary)):
        return _text if is_standard else _ksqldb_text
    if literal is given and literal.type in (INTEGER, BIGINT) and oid in _INTEGER_BYTES_BY_OID:
        size_bytes = _INTEGER_BYTES_BY_OID[oid]
        # In ksqlDB's dialect, the value decides the type.
        if is_standard or literal.type == INTEGER:
            highest = (1 << (8 * min(size_bytes, 4 if literal.type == INTEGER else 8) - 1)) - 1
            return partial(_binary_integer, size_bytes, highest) if is_binary else partial(_text_integer, -highest, highest)

    def read(data: bytes) -> Any:
        value = decode(data)
        found = literal_of(value)
        if found is None or literal is None or type(value) is not type(given) or found.type != literal.type:
            raise ValueError(data)
        if isinstance(found.value, str) and not is_standard:
            _ksqldb_text(found.value.encode())
        return found.value

    return read


def _quoted(read: Reader, literal: bytes) -> Any:
    if not literal.startswith(b"'"):
        raise ValueError(literal)
    return read(literal[1:-1].replace(b"''", b"'"))


def _text_integer(lowest: int, highest: int, data: bytes) -> int:
    value = int(data)
    if not lowest <= value <= highest or b"%d" % value != data:
        raise ValueError(data)
    return value


def _binary_integer(size_bytes: int, highest: int, data: bytes) -> int:
    value = int.from_bytes(data, signed=True)
    if abs(value) > highest or len(data) != size_bytes:
        raise ValueError(data)
    return value


def _text(data: bytes) -> str:
    if 0 in data:
        raise ValueError(data)
    return data.decode()


def _ksqldb_text(data: bytes) -> str:
    """Text with a time can need a notice about the differences from PostgreSQL."""
    if b":" in data and data[:1].isdigit():
        raise ValueError(data)
    return _text(data)
