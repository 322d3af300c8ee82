"""Renders Arrow columns as JSON with Arrow's kernels, so that no Python object is made for a cell.

Nothing is rounded. Times are in ISO 8601, and bytes in base64. A decimal is a string if its type has more digits than a double holds.
NaN and the infinities, which JSON lacks, are the strings that Protobuf's JSON mapping uses.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.base.errors import Misuse
from odradek.records.record import Header
from odradek.values.decimal_header import DECIMALS_HEADER, PRECISION
from odradek.values.text import base64_text

DOUBLE_DIGITS: Final = 15
_NEEDS_NO_ESCAPE: Final = bytes(code for code in range(0x20, 0x100) if code not in b'"\\')
_SPECIAL_FLOATS: Final = {"nan": '"NaN"', "inf": '"Infinity"', "-inf": '"-Infinity"'}
_FRACTION_DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
# A constant, or a column of text.
Piece = Any


def json_rows(batch: pa.RecordBatch) -> list[bytes]:
    """Return each row as a JSON object. Raises Misuse for a column type that has no JSON form."""
    return as_bytes(_joined(_members(zip(batch.schema.names, batch.columns, strict=True))))


def json_headers(columns: pa.Schema) -> list[Header]:
    """Return the headers that go with each of `json_rows`."""
    scales = _decimal_scales(pa.struct(columns))
    return [Header(DECIMALS_HEADER, json.dumps(scales, separators=(",", ":")).encode())] if scales else []


def _decimal_scales(kind: pa.DataType) -> object:
    if is_list(kind) or pa.types.is_dictionary(kind):
        return _decimal_scales(kind.value_type)
    if pa.types.is_struct(kind):
        return {one.name: scales for one in kind if (scales := _decimal_scales(one.type)) is not None} or None
    return max(0, kind.scale) if pa.types.is_decimal(kind) and kind.precision <= PRECISION else None


def cell_texts(column: pa.Array) -> list[Any]:
    """Return each cell as a whole key or value: bytes unchanged, null as None, and anything else as its JSON without outer quotes."""
    column = plain_column(column)
    if pa.types.is_string(column.type) or pa.types.is_binary(column.type):
        return as_bytes(column)
    return as_bytes(_text(column)[0])


def as_bytes(texts: pa.Array) -> list[Any]:
    if texts.null_count or not len(texts):
        return list(texts.view(pa.binary()).to_pylist())
    # Splitting one buffer is several times faster than converting each cell.
    joined = pc.binary_join(pa.ListArray.from_arrays([0, len(texts)], texts.view(pa.binary())), b"\n")[0].as_py()
    return lines if len(lines := joined.split(b"\n")) == len(texts) else list(texts.view(pa.binary()).to_pylist())


def plain_column(column: pa.Array) -> pa.Array:
    """Undo the encodings that differ only in their memory layout."""
    kind, types = column.type, pa.types
    if types.is_dictionary(kind):
        return plain_column(column.dictionary).take(column.indices)
    if types.is_large_string(kind) or types.is_string_view(kind):
        return column.cast(pa.string())
    if types.is_large_binary(kind) or types.is_binary_view(kind) or types.is_fixed_size_binary(kind):
        return column.cast(pa.binary())
    return column.cast(pa.float32()) if types.is_float16(kind) else column.cast(pa.date32()) if types.is_date64(kind) else column


def is_list(kind: pa.DataType) -> bool:
    return bool(pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind))


@lru_cache(maxsize=1_024)
def _constant(text: str) -> pa.Scalar:
    return pa.scalar(text, pa.string())


def _joined(pieces: Iterable[Piece]) -> pa.Array:
    merged: list[Piece] = []
    for piece in pieces:
        merged.append(merged.pop() + piece if merged and isinstance(piece, str) and isinstance(merged[-1], str) else piece)
    return pc.binary_join_element_wise(*(_constant(one) if isinstance(one, str) else one for one in merged), _constant(""))


def _members(columns: Iterable[tuple[str, pa.Array]]) -> list[Piece]:
    pieces: list[Piece] = []
    for name, column in columns:
        try:
            pieces += [",", json.dumps(name, ensure_ascii=False), ":", *_value(column)]
        except (Misuse, pa.ArrowException) as error:
            raise Misuse(f"column {name!r}: {error}") from None
    return ["{", *pieces[1:], "}"]


def _value(column: pa.Array) -> list[Piece]:
    text, is_quoted = _text(plain_column(column))
    pieces = ['"', text, '"'] if is_quoted else [text]
    return [(_joined(pieces) if is_quoted else text).fill_null(_constant("null"))] if text.null_count else pieces


def _text(column: pa.Array) -> tuple[pa.Array, bool]:
    """Return the JSON text, which is null for null, and whether it still needs quotes."""
    kind, types = column.type, pa.types
    if types.is_string(kind):
        return _escaped(column), True
    if types.is_integer(kind) or types.is_boolean(kind) or types.is_null(kind):
        return column.cast(pa.string()), False
    if types.is_floating(kind):
        return _floats(column), False
    if types.is_decimal(kind):
        return column.cast(pa.string()), kind.precision > DOUBLE_DIGITS
    if types.is_temporal(kind) and not types.is_interval(kind):
        return _times(column), True
    if types.is_binary(kind) or kind == pa.uuid():
        return _each(column, base64_text if types.is_binary(kind) else str), True
    if types.is_struct(kind):
        return pc.if_else(column.is_valid(), _joined(_members(zip(kind.names, column.flatten(), strict=True))), None), False
    if is_list(kind):
        return _collection("[", column, _joined(_value(column.flatten())), "]"), False
    if types.is_map(kind):
        entries = column.view(pa.list_(pa.struct([kind.key_field, kind.item_field])))
        keys, items = entries.flatten().flatten()
        names, is_escaped = _text(plain_column(keys))
        return _collection("{", entries, _joined(['"', names if is_escaped else _escaped(names), '":', *_value(items)]), "}"), False
    raise Misuse(f"the type {kind} has no JSON form; cast it to another type")


def _collection(opening: str, lists: pa.Array, items: pa.Array, closing: str) -> pa.Array:
    ends = pc.cumulative_sum(pc.list_value_length(lists).fill_null(0)).cast(pa.int32())
    texts = pa.ListArray.from_arrays(pa.concat_arrays([pa.array([0], pa.int32()), ends]), items, mask=lists.is_null())
    return _joined([opening, pc.binary_join(texts, _constant(",")), closing])


def _each(column: pa.Array, render: Callable[[Any], str]) -> pa.Array:
    return pa.array([None if one is None else render(one) for one in column.to_pylist()], pa.string())


def _escaped(column: pa.Array) -> pa.Array:
    # The copy has only the bytes of this slice.
    data = pa.concat_arrays([column]).buffers()[2]
    # The backslash has the highest code, and must be replaced first.
    for code in sorted(set(b"" if data is None else data.to_pybytes().translate(None, _NEEDS_NO_ESCAPE)), reverse=True):
        column = pc.replace_substring(column, chr(code), json.dumps(chr(code))[1:-1])
    return column


def _floats(column: pa.Array) -> pa.Array:
    text = column.cast(pa.string())
    is_unusual = pc.or_(pc.equal(pc.floor(column), column), pc.is_nan(column)).fill_null(False)
    if not is_unusual.true_count:
        return text
    # A whole number keeps its point, so that readers do not infer an integer column.
    unusual = text.filter(is_unusual)
    unusual = pc.if_else(pc.match_substring(unusual, "e"), unusual, _joined([unusual, ".0"]))
    for spelling, name in _SPECIAL_FLOATS.items():
        unusual = pc.if_else(pc.equal(unusual, _constant(f"{spelling}.0")), _constant(name), unusual)
    return pc.replace_with_mask(text, is_unusual, unusual)


def _times(column: pa.Array) -> pa.Array:
    kind = column.type
    if pa.types.is_duration(kind):
        return _each(column.view(pa.int64()), lambda count: f"PT{Decimal(count).scaleb(-_FRACTION_DIGITS[kind.unit]):f}S")
    if pa.types.is_time(kind):
        return column.cast(pa.string())
    naive = column.view(pa.timestamp(kind.unit)) if pa.types.is_timestamp(kind) else column
    if not all(re.match(r"\d{4}-", one.cast(pa.string()).as_py()) for one in pc.min_max(naive).values() if one.is_valid):
        raise Misuse("a date is outside the years 0 to 9999")
    if not pa.types.is_timestamp(kind):
        return column.cast(pa.string())
    text = pc.binary_replace_slice(naive.cast(pa.string()), 10, 11, "T")
    return _joined([text, "Z"]) if kind.tz else text
