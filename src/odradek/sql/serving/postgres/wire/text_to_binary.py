"""Converts the text that PostgreSQL prints for a value to its binary format, for the types that the engine holds as text.

A converter raises ValueError, ArithmeticError or struct.error if the text is not of its type.
"""

from __future__ import annotations

import ipaddress
import re
import struct
from collections.abc import Callable, Mapping
from datetime import UTC
from functools import partial
from typing import Any, Final, TypeAlias

from odradek.changes.structure import DataType
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.standard import text_forms, timestamps
from odradek.sql.language.types import sql_types
from odradek.sql.serving.postgres.wire.messages import sized
from odradek.sql.serving.postgres.wire.result_values import encoder

Converter: TypeAlias = Callable[[str], bytes]

_QUOTED: Final = r'"(?:[^"\\]|\\.|"")*"'
_RANGE: Final = re.compile(rf"([\[(])({_QUOTED}|[^,]*),({_QUOTED}|[^\])]*)([\])])", re.DOTALL)
_ARRAY_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"|[{}]|[^{},]+', re.DOTALL)
_HSTORE_PAIR: Final = re.compile(rf"({_QUOTED})=>({_QUOTED}|NULL)", re.DOTALL)
_LEXEME: Final = re.compile(r"'((?:[^'\\]|''|\\.)*)'(?::(\S+))?", re.DOTALL)
_COORDINATE: Final = re.compile(r"[^\s,()\[\]{}<>]+")
_INT2_OID: Final = 21
_IS_EMPTY: Final = 1
_INCLUDES_LOWER: Final = 2
_INCLUDES_UPPER: Final = 4
_LACKS_LOWER: Final = 8
_LACKS_UPPER: Final = 16
# The first byte of an address, by its length.
_FAMILIES: Final = {4: 2, 16: 3}
_ENGINE_TYPES: Final = {
    "bool": sql_types.BOOLEAN,
    "int4": sql_types.INTEGER,
    "int8": sql_types.BIGINT,
    "float8": sql_types.DOUBLE,
    "bytea": sql_types.BYTES,
    "date": sql_types.DATE,
    "numeric": sql_types.STANDARD_TYPES["DECFLOAT"],
    "time": sql_types.STANDARD_TYPES["TIME_US"],
    "timestamp": sql_types.STANDARD_TYPES["TIMESTAMP_US"],
    "timestamptz": sql_types.TIMESTAMP_TZ,
    "interval": sql_types.INTERVAL,
    "jsonb": sql_types.JSONB,
}


def base_type(described: DataType, types: Mapping[int, DataType]) -> DataType:
    """A domain has the values of its base type."""
    while described.kind == "d" and described.inner_oid in types:
        described = types[described.inner_oid]
    return described


def converter(described: DataType, types: Mapping[int, DataType]) -> Converter | None:
    """None if the type's binary format is not implemented."""
    described = base_type(described, types)
    if described.kind == "e":
        return str.encode
    if described.inner_oid:
        inner = types.get(described.inner_oid)
        convert = None if inner is None else converter(inner, types)
        # The elements of an array of boxes are separated by semicolons.
        if inner is None or convert is None or inner.name == "box":
            return None
        return partial(_array, inner.oid, convert) if described.is_array else partial(_range if described.kind == "r" else _ranges, convert)
    if described.kind != "b":
        return None
    if described.schema == "pg_catalog" and described.name in _ENGINE_TYPES:
        sql_type = _ENGINE_TYPES[described.name]
        parse, encode = text_forms.parser(sql_type, UTC), encoder(sql_type, Dialect(is_standard=True), is_binary=True)
        return lambda text: encode(parse(text))
    return _CONVERTERS.get(described.name)


def binary_array(item_oid: int, items: list[bytes | None], lengths: list[int]) -> bytes:
    """`lengths` has that of each dimension."""
    dimensions = [struct.pack("!ii", length, 1) for length in lengths] if items else []
    return struct.pack("!iiI", len(dimensions), None in items, item_oid) + b"".join(dimensions) + sized(items)


def int2_vector(text: str) -> bytes:
    """An array whose first subscript is 0."""
    items = [struct.pack("!h", int(number)) for number in text.split()]
    return struct.pack("!iiIii", 1, 0, _INT2_OID, len(items), 0) + sized(items)


def _unquoted(text: str) -> str:
    return re.sub(r'(?s)\\(.)|"(")', lambda found: found[1] or found[2], text[1:-1]) if text.startswith('"') else text


def _array(item_oid: int, convert: Converter, text: str) -> bytes:
    if not text.startswith("{"):
        raise ValueError("the array does not start at 1")
    items: list[bytes | None] = []
    # The number of elements in the current array of each depth.
    lengths: list[int] = []
    depth = 0
    for token in _ARRAY_TOKEN.findall(text):
        if token == "}":
            depth -= 1
            continue
        if depth:
            lengths[depth - 1] += 1
        if token == "{":
            lengths[depth:] = [0]
            depth += 1
        else:
            items.append(None if token == "NULL" else convert(_unquoted(token)))
    return binary_array(item_oid, items, lengths)


def _range(convert: Converter, text: str) -> bytes:
    if text == "empty":
        return bytes([_IS_EMPTY])
    found = _RANGE.fullmatch(text)
    if found is None:
        raise ValueError(text)
    opening, lower, upper, closing = found.groups()
    flags = (
        _INCLUDES_LOWER * (opening == "[") | _INCLUDES_UPPER * (closing == "]") | _LACKS_LOWER * (not lower) | _LACKS_UPPER * (not upper)
    )
    return bytes([flags]) + sized(convert(_unquoted(bound)) for bound in (lower, upper) if bound)


def _ranges(convert: Converter, text: str) -> bytes:
    ranges = [convert(found[0]) for found in _RANGE.finditer(text)]
    return struct.pack("!i", len(ranges)) + sized(ranges)


def _address(text: str, *, is_network: bool) -> bytes:
    address = ipaddress.ip_interface(text)
    return bytes([_FAMILIES[len(address.packed)], address.network.prefixlen, is_network, len(address.packed)]) + address.packed


def address_text(data: bytes) -> str:
    """The inverse for `inet` and `cidr`, which clients pass as parameters."""
    _, prefix_length, _, _ = data[:4]
    address = ipaddress.ip_address(data[4:])
    return str(address) if prefix_length == address.max_prefixlen else f"{address}/{prefix_length}"


def _time_with_zone(text: str) -> bytes:
    clock, sign, offset = re.split(r"([+-])", text)
    east_s = sum(int(part) * unit for part, unit in zip(offset.split(":"), (3_600, 60, 1), strict=False))
    return struct.pack("!qi", timestamps.parse_time(clock), east_s if sign == "-" else -east_s)


def _bits(text: str) -> bytes:
    padded = text + "0" * (-len(text) % 8)
    return struct.pack("!i", len(text)) + int(padded or "0", 2).to_bytes(len(padded) // 8)


def _money(text: str) -> bytes:
    amount = int(re.sub(r"[^0-9]", "", text))
    return struct.pack("!q", -amount if "-" in text or "(" in text else amount)


def _log_position(text: str) -> bytes:
    high, low = text.split("/")
    return struct.pack("!II", int(high, 16), int(low, 16))


def _coordinates(text: str) -> bytes:
    numbers = list(map(float, _COORDINATE.findall(text)))
    return struct.pack(f"!{len(numbers)}d", *numbers)


def _points(text: str) -> bytes:
    coordinates = _coordinates(text)
    return struct.pack("!i", len(coordinates) // 16) + coordinates


def _hstore(text: str) -> bytes:
    pairs = _HSTORE_PAIR.findall(text)
    return struct.pack("!i", len(pairs)) + sized(None if part == "NULL" else _unquoted(part).encode() for pair in pairs for part in pair)


def _text_vector(text: str) -> bytes:
    lexemes = _LEXEME.findall(text)
    parts = [struct.pack("!i", len(lexemes))]
    for lexeme, written in lexemes:
        # The two highest bits of a position are its weight.
        positions = [int(number) | "DCBA".index(weight or "D") << 14 for number, weight in re.findall(r"([0-9]+)([A-D]?)", written)]
        word = re.sub(r"(?s)\\(.)|'(')", lambda found: found[1] or found[2], lexeme)
        parts += [word.encode(), b"\0", struct.pack(f"!H{len(positions)}H", len(positions), *positions)]
    return b"".join(parts)


def _number(layout: str, parse: Callable[[str], Any]) -> Converter:
    return lambda text: struct.pack(layout, parse(text))


_CONVERTERS: Final[dict[str, Converter]] = {
    **dict.fromkeys(("text", "varchar", "bpchar", "name", "citext", "xml", "json"), str.encode),
    **dict.fromkeys(("point", "line", "lseg", "box", "circle"), _coordinates),
    **dict.fromkeys(("uuid", "macaddr", "macaddr8"), lambda text: bytes.fromhex(re.sub("[-:]", "", text))),
    **dict.fromkeys(("bit", "varbit"), _bits),
    "int2": _number("!h", int),
    "oid": _number("!I", int),
    "float4": _number("!f", float),
    "inet": partial(_address, is_network=False),
    "cidr": partial(_address, is_network=True),
    "timetz": _time_with_zone,
    "money": _money,
    "pg_lsn": _log_position,
    "polygon": _points,
    "path": lambda text: bytes([text.startswith("(")]) + _points(text),
    "hstore": _hstore,
    "ltree": lambda text: b"\1" + text.encode(),
    "tsvector": _text_vector,
}
