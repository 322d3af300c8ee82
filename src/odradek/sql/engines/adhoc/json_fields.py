"""Decodes scalar fields of JSON objects straight into Arrow arrays, with `sql/_json_fields.c`.

Its Python equivalents are `FieldParser` for topics and `json_reader` for streams. They read every batch that it declines.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import pyarrow as pa

from odradek.base.source_finder import c_module
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.types.sql_types import SqlType

_C: Final = c_module("odradek.sql._json_fields")
_KINDS: Final = {"BOOLEAN": "b", "INTEGER": "i", "BIGINT": "l", "DOUBLE": "d", "STRING": "s"}
_OFFSET_BYTES: Final = 4


def can_decode(fields: Mapping[str, SqlType], *, folds_case: bool) -> bool:
    if folds_case and len({name.upper() for name in fields}) < len(fields):
        # One key could fill two columns.
        return False
    return _C is not None and all(sql_type.base in _KINDS for sql_type in fields.values())


def decode_fields(
    values: pa.Array, fields: Mapping[str, SqlType], *, folds_case: bool = False, declines_other_keys: bool = False
) -> list[pa.Array] | None:
    """Return one array per field, or None unless each of the binary values is an object whose fields need no conversion.

    With `folds_case`, a key also matches the name that is its upper case.
    """
    if _C is None or values.null_count or not can_decode(fields, folds_case=folds_case):
        return None
    _, all_offsets, data = values.buffers()
    offsets = all_offsets.slice(_OFFSET_BYTES * values.offset, _OFFSET_BYTES * (len(values) + 1))
    kinds = tuple((name.encode(errors="surrogatepass"), _KINDS[sql_type.base]) for name, sql_type in fields.items())
    decoded = _C.decode(data or b"", offsets, kinds, folds_case, declines_other_keys)
    if decoded is None:
        return None
    arrays = []
    for sql_type, parts in zip(fields.values(), decoded, strict=True):
        arrow_type = storage_of(sql_type).arrow
        buffers = [pa.py_buffer(part) for part in parts[: arrow_type.num_buffers]]
        arrays.append(pa.Array.from_buffers(arrow_type, len(values), buffers))
    return arrays
