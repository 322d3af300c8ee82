"""The layout of a view's indexes in its `rows` store. An index is known there by the positions of its columns in a stored row."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import takewhile
from typing import Any, final

from odradek.sql.types.schema import Schema
from odradek.sql.types.sql_types import DOUBLE, NUMERIC, Row, SqlType
from odradek.sql.views.encoding import order_encoder, row_decoder
from odradek.sql.views.plan import ROW_ID
from odradek.sql.views.relations import SortKey, Variable


def is_indexable(sql_type: SqlType) -> bool:
    return sql_type.base not in ("ARRAY", "MAP", "STRUCT", "JSON", "JSONB", "INTERVAL")


def key_index_columns(schema: Schema) -> tuple[str, ...]:
    """The columns of the index that serves ranges and prefixes of the key."""
    return tuple(one.name for one in takewhile(lambda key: key.name != ROW_ID and is_indexable(key.type), schema.keys))


@lru_cache(maxsize=256)
def value_encoder(sql_type: SqlType) -> Callable[[Any], bytes]:
    """The bytes sort as the values do, with NULL last. Close NUMERIC values can have the same bytes."""
    column = Variable("", number=0, type=DOUBLE if sql_type == NUMERIC else sql_type)
    encode = order_encoder([SortKey(column)], [column])
    if sql_type == NUMERIC:
        return lambda value: encode((None if value is None else float(value),))
    return lambda value: encode((value,))


@final
class IndexLayout:
    def __init__(self, schema: Schema, names: Sequence[str]) -> None:
        stored = (*schema.keys, *schema.values)
        positions = list(map([one.name for one in stored].index, names))
        self.id = ",".join(map(str, positions))
        self.columns = [stored[position] for position in positions]
        self._encoders = [(position, value_encoder(stored[position].type)) for position in positions]

    def sort_key(self, row: Row) -> bytes:
        return b"".join([encode(row[position]) for position, encode in self._encoders])


def stored_sort_key(schema: Schema, index_id: str) -> Callable[[bytes, bytes], bytes]:
    """Like `IndexLayout.sort_key`, for a serialized key and value."""
    stored = (*schema.keys, *schema.values)
    layout = IndexLayout(schema, [stored[int(position)].name for position in index_id.split(",")])
    decode_key, decode_value = (row_decoder(one.type for one in part) for part in (schema.keys, schema.values))
    return lambda key, value: layout.sort_key(decode_key(key) + decode_value(value))
