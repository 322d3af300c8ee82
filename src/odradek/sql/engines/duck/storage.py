"""How DuckDB stores each SQL type without loss.

Times are integers, as in the engine. Struct fields are numbered, because DuckDB's names ignore case. A map is a list of entries, because
its key may be NULL. A decimal of more than 38 digits is text of a fixed width, which sorts as the number does.
A NUMERIC is its plain text, which keeps its scale.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from struct import error as PackingError
from struct import pack
from typing import Any, Final, NamedTuple

import pyarrow as pa

from odradek.sql.errors import SqlError
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.types.sql_types import ArrayType, DecimalType, MapType, Row, SqlType, StructType

DECIMAL_DIGITS_MAX: Final = 38


def _same(value: Any) -> Any:
    return value


class Storage(NamedTuple):
    """`name` is DuckDB's type. `store` and `load` convert one value, which may be None."""

    name: str
    arrow: pa.DataType
    store: Callable[[Any], Any] = _same
    load: Callable[[Any], Any] = _same

    @property
    def is_plain(self) -> bool:
        return self.store is _same

    def array(self, values: Sequence[Any]) -> pa.Array:
        if self.name == "BIGINT":
            # This is twice as fast as Arrow's conversion, and rejects NULL.
            with suppress(PackingError):
                return pa.Array.from_buffers(self.arrow, len(values), [None, pa.py_buffer(pack(f"{len(values)}q", *values))])
        try:
            return pa.array(values if self.is_plain else list(map(self.store, values)), self.arrow)
        except (ValueError, OverflowError, TypeError) as error:
            raise SqlError(f"A value does not fit its type: {error}", hint="Cast the expression to a wider type.") from error

    def values(self, array: pa.ChunkedArray) -> list[Any]:
        values: list[Any] = array.to_pylist()
        return values if self.is_plain else list(map(self.load, values))


_PRIMITIVES: Final = {
    "BOOLEAN": Storage("BOOLEAN", pa.bool_()),
    "DOUBLE": Storage("DOUBLE", pa.float64()),
    **dict.fromkeys(("STRING", "INTERVAL", "JSON", "JSONB"), Storage("VARCHAR", pa.string())),
    "DECFLOAT": Storage("VARCHAR", pa.string(), lambda one: None if one is None else f"{one:f}", lambda text: text and Decimal(text)),
    "BYTES": Storage("BLOB", pa.binary()),
    **dict.fromkeys(
        ("INTEGER", "BIGINT", "DATE", "TIME", "TIMESTAMP", "TIME_US", "TIMESTAMP_US", "TIMESTAMP_TZ"), Storage("BIGINT", pa.int64())
    ),
}


@lru_cache(maxsize=512)
def storage_of(sql_type: SqlType | None) -> Storage:
    match sql_type:
        case None:
            return _PRIMITIVES["STRING"]
        case DecimalType(precision, scale):
            if precision > DECIMAL_DIGITS_MAX:
                return _wide_decimal(precision, scale)
            # ksqlDB's result types have no digit for the carry of ROUND(9.9).
            digits = min(precision + 1, DECIMAL_DIGITS_MAX)
            return Storage(f"DECIMAL({digits}, {scale})", pa.decimal128(digits, scale))
        case ArrayType():
            return _list(storage_of(sql_type.item))
        case MapType():
            entries = _list(tuple_storage([sql_type.key, sql_type.value]))
            return _converted(entries, lambda value: entries.store(value.items()), lambda value: dict(entries.load(value)))
        case StructType(fields):
            names, parts = [field.name for field in fields], tuple_storage([field.type for field in fields])
            return _converted(
                parts, lambda value: parts.store(map(value.get, names)), lambda value: dict(zip(names, parts.load(value), strict=True))
            )
    return _PRIMITIVES[sql_type.base]


def tuple_storage(types: Sequence[SqlType | None]) -> Storage:
    """Store tuples as structs with the fields f0, f1 and so on. A struct needs a field, so the empty tuple has a NULL one."""
    parts = {f"f{index}": storage_of(one) for index, one in enumerate(types)}
    declared = parts or {"f0": storage_of(None)}
    return Storage(
        f"STRUCT({', '.join(f'{name} {part.name}' for name, part in declared.items())})",
        pa.struct([(name, part.arrow) for name, part in declared.items()]),
        lambda values: {name: part.store(value) for (name, part), value in zip(parts.items(), values, strict=True)},
        lambda struct: tuple([part.load(struct[name]) for name, part in parts.items()]),
    )


def _converted(storage: Storage, store: Callable[[Any], Any], load: Callable[[Any], Any]) -> Storage:
    return storage._replace(store=lambda one: None if one is None else store(one), load=lambda one: None if one is None else load(one))


def _list(item: Storage) -> Storage:
    plain = Storage(f"{item.name}[]", pa.list_(item.arrow))
    return plain if item.is_plain else _converted(plain, lambda one: list(map(item.store, one)), lambda one: list(map(item.load, one)))


def _wide_decimal(precision: int, scale: int) -> Storage:
    bias = 5 * 10 ** (precision + 1)
    return _converted(
        _PRIMITIVES["STRING"],
        lambda value: str(int(EXACT.scaleb(value, scale)) + bias),
        lambda text: EXACT.scaleb(Decimal(int(text) - bias), -scale),
    )


def rows_of(table: pa.Table, types: Sequence[SqlType | None]) -> list[Row]:
    if not types:
        return [()] * len(table)
    return list(zip(*(storage_of(one).values(column) for one, column in zip(types, table.columns, strict=True)), strict=True))


def literal(value: Any, sql_type: SqlType | None) -> str:
    """Write a scalar in DuckDB's syntax. Unusual text is written in hexadecimal, so that no quoting rule matters."""
    storage = storage_of(sql_type)
    match storage.store(value):
        case None:
            return "NULL" if sql_type is None else f"NULL::{storage.name}"
        case bytes() as data:
            return f"unhex('{data.hex()}')"
        case str() as text if not (text.isascii() and text.isprintable()) or "'" in text or "\\" in text:
            return f"decode(unhex('{text.encode(errors='replace').hex()}'))"
        case Decimal() as number:
            return f"'{number:f}'::{storage.name}"
        case stored:
            return f"'{stored}'::{storage.name}"
