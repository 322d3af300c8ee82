"""The bytes of the indexes of views and followed tables. A view's `rows` store knows an index by the positions of its columns in a row."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import takewhile
from typing import Any, Final, NamedTuple, TypeAlias, final

from odradek.sql.engines.views.encoding import order_encoder, row_decoder
from odradek.sql.engines.views.plan import ROW_ID
from odradek.sql.engines.views.relations import SortKey, Variable
from odradek.sql.language.types.schema import Schema
from odradek.sql.language.types.sql_types import BYTES, DOUBLE, NUMERIC, STRING, DecimalType, Row, SqlType

_PRESENT: Final = 1
_NAN: Final = 2


class TextKey(NamedTuple):
    """The call by which a bound query compares text as its source does, such as SOURCE_SORT_KEY with a collation."""

    function: str
    source_type: str


class IndexedColumn(NamedTuple):
    """With a `text_key`, the index has the results of that call instead of the column's values."""

    name: str
    text_key: TextKey | None = None


# They identify a secondary index of a followed table.
IndexColumns: TypeAlias = tuple[IndexedColumn, ...]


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


def value_end(sql_type: SqlType, data: bytes, start: int) -> int:
    """Return where the bytes of `value_encoder` that begin at `start` end."""
    if data[start] != _PRESENT:
        return start + 1
    if sql_type in (STRING, BYTES):
        return data.index(b"\0\0", start + 1) + 2
    if sql_type in (DOUBLE, NUMERIC):
        return start + (2 if data[start + 1] == _NAN else 10)
    if isinstance(sql_type, DecimalType):
        # The length of a negative number is inverted.
        biased_length = int.from_bytes(data[start + 1 : start + 3])
        return start + 3 + max(biased_length - 0x8000, 0x7FFF - biased_length)
    return start + 9


@final
class IndexLayout:
    """For a followed table, `own_count` is the number of columns that define the index. Those of the key follow them."""

    def __init__(self, schema: Schema, names: Sequence[str], own_count: int = 0) -> None:
        self.own_count = own_count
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
