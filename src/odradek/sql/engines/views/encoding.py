"""The bytes of rows, keys and sort keys. They are part of the stored format.

No encoding is a prefix of another of its kind, and none starts with `END`. So they can be concatenated, and `prefix + END` ends a range.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Callable, Hashable, Iterable, Sequence
from decimal import Decimal
from functools import partial
from operator import itemgetter
from types import GenericAlias
from typing import Any, Final, TypeAlias

from odradek.changes.packing import pack as pack
from odradek.changes.packing import pack_all as pack_all
from odradek.changes.packing import typed_decoder as typed_decoder
from odradek.changes.packing import unpack as unpack
from odradek.sql.engines.streaming.serdes import state_annotation
from odradek.sql.engines.views.relations import SortKey, Variable
from odradek.sql.language.functions.java_numbers import EXACT, rescale
from odradek.sql.language.types.sql_types import BYTES, DOUBLE, STRING, ArrayType, DecimalType, MapType, Primitive, Row, SqlType

# A row and its weight.
Change: TypeAlias = tuple[Row, int]

END: Final = b"\xff"
_ROW: Final = itemgetter(0)
_WEIGHT: Final = itemgetter(1)
_SIGN: Final = 1 << 63
_INVERTED: Final = bytes(reversed(range(256)))
_pack_double: Final = struct.Struct(">d").pack


def _row_annotation(types: Iterable[SqlType]) -> Any:
    return GenericAlias(tuple, tuple(map(state_annotation, types)))


def row_decoder(types: Iterable[SqlType]) -> Callable[[bytes], Row]:
    return typed_decoder(_row_annotation(types))


def batch_decoder(types: Iterable[SqlType], state_types: Iterable[SqlType] | None = None) -> Callable[[bytes], list[Any]]:
    """Decode a list of changes, or of keys with the states of aggregates."""
    pair = _row_annotation(types), int if state_types is None else _row_annotation(state_types)
    return typed_decoder(GenericAlias(list, GenericAlias(tuple, pair)))


def are_plain(types: Iterable[SqlType]) -> bool:
    """Return whether such values are hashable, and are equal exactly if their bytes are."""
    return not any(one.base in ("DOUBLE", "DECIMAL", "DECFLOAT", "ARRAY", "MAP", "STRUCT") for one in types)


def consolidator(types: Sequence[SqlType]) -> Callable[[Iterable[Change]], list[Change]]:
    """Return the function that adds up the weights of identical rows, and drops the rows whose weights cancel."""

    is_plain = are_plain(types)

    def consolidate(changes: Iterable[Change]) -> list[Change]:
        listed = list(changes)
        rows = rows_in(listed)
        identities: Sequence[Hashable] = rows if is_plain else pack_all(rows)
        if len(set(identities)) < len(listed):
            found: dict[Hashable, Change] = {}
            for identity, change in zip(identities, listed, strict=True):
                earlier = found.get(identity)
                found[identity] = change if earlier is None else (earlier[0], earlier[1] + change[1])
            listed = list(found.values())
        return list(filter(_WEIGHT, listed))

    return consolidate


def rows_in(changes: Iterable[Change]) -> list[Row]:
    return list(map(_ROW, changes))


def weights_in(changes: Iterable[Change]) -> list[int]:
    return list(map(_WEIGHT, changes))


def normalized(sql_type: SqlType, value: Any) -> Any:
    """Return the one representation of all the values that GROUP BY treats as equal to this one."""
    if value is None:
        return None
    if isinstance(sql_type, Primitive):
        return value if sql_type.base != "DOUBLE" else value + 0.0 if value == value else math.nan
    if isinstance(sql_type, DecimalType):
        return rescale(value, sql_type.scale)
    if isinstance(sql_type, ArrayType):
        return [normalized(sql_type.item, item) for item in value]
    if isinstance(sql_type, MapType):
        entries = {normalized(sql_type.key, key): normalized(sql_type.value, item) for key, item in value.items()}
        return {key: entries[key] for key in sorted(entries, key=lambda key: (key is None, str(key)))}
    return {name: normalized(field_type, value[name]) for name, field_type in sql_type.fields}


def key_getter(keys: Sequence[Variable]) -> Callable[[Row], Row]:
    """Return the function from a row that starts with these columns to its normalized key."""
    types = [key.type for key in keys]
    irregular = [(index, sql_type) for index, sql_type in enumerate(types) if not are_plain([sql_type])]
    if not irregular:
        return itemgetter(slice(len(types)))

    def key_of(row: Row) -> Row:
        values = list(row[: len(types)])
        for index, sql_type in irregular:
            values[index] = normalized(sql_type, values[index])
        return tuple(values)

    return key_of


def order_encoder(keys: Sequence[SortKey], columns: Sequence[Variable]) -> Callable[[Row], bytes]:
    """Return the function from a row to bytes that sort as ORDER BY does."""
    parts = [_sort_key(key, columns.index(key.variable)) for key in keys]
    if len(parts) == 2:
        first, second = parts
        return lambda row: first(row) + second(row)
    return parts[0] if len(parts) == 1 else lambda row: b"".join([part(row) for part in parts])


def _sort_key(key: SortKey, index: int) -> Callable[[Row], bytes]:
    sql_type, null = key.variable.type, b"\0" if key.nulls_first else b"\2"
    encode: Callable[[Any], bytes]
    if isinstance(sql_type, ArrayType):
        encode = partial(_ordered_array, _sort_key(SortKey(Variable("", number=0, type=sql_type.item)), 0))
    elif isinstance(sql_type, DecimalType):
        encode = partial(_ordered_decimal, sql_type.scale)
    elif sql_type in (DOUBLE, STRING, BYTES):
        encode = _ordered_double if sql_type == DOUBLE else _ordered_text
    else:
        return _integer_sort_key(key, index, null)
    table = _INVERTED if key.descending else None
    return lambda row: null if (value := row[index]) is None else b"\1" + encode(value).translate(table)


def _integer_sort_key(key: SortKey, index: int, null: bytes) -> Callable[[Row], bytes]:
    """For a value of 64 bits, the first of the nine bytes is 1, as for the other types.

    Releases before 0.7.0 could store a larger time. If it has a key, that must stay the same, so that its row can be retracted.
    """
    zero, sign = 3 * _SIGN - key.descending, -1 if key.descending else 1

    def encode(row: Row) -> bytes:
        value: int | None = row[index]
        try:
            return null if value is None else (zero + sign * value).to_bytes(9)
        except OverflowError:
            raise OverflowError(
                f"A {key.variable.type} value does not fit 64 bits, so it cannot be sorted. "
                "Recompute the view if an earlier release has stored that value."
            ) from None

    return encode


def _ordered_array(item_key: Callable[[Row], bytes], items: Sequence[Any]) -> bytes:
    """No key of an item starts with NUL, so an array precedes those that extend it."""
    return b"".join([item_key((item,)) for item in items]) + b"\0"


def _ordered_text(value: str | bytes) -> bytes:
    return (value.encode(errors="surrogatepass") if isinstance(value, str) else value).replace(b"\0", b"\0\1") + b"\0\0"


def _ordered_double(value: float) -> bytes:
    if value != value:
        return b"\2"
    return b"\0" + _pack_double(value).translate(_INVERTED) if value < 0 else b"\1" + _pack_double(value + 0.0)


def _ordered_decimal(scale: int, value: Decimal) -> bytes:
    magnitude = abs(int(value.scaleb(scale, EXACT)))
    length = (magnitude.bit_length() + 7) // 8
    data = (0x8000 + length).to_bytes(2) + magnitude.to_bytes(length)
    return data.translate(_INVERTED) if value < 0 else data


def with_tail(head: bytes, tail: bytes) -> bytes:
    """Append a packed row to a sort key, so that `tail_of` can find it."""
    return head + tail + len(tail).to_bytes(4)


def tail_of(data: bytes) -> bytes:
    return data[-4 - int.from_bytes(data[-4:]) : -4]
