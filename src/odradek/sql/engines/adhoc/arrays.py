"""Builds Arrow arrays from their buffers, and reads them as NumPy arrays. `pa.array` would import pandas, which takes half a second."""

from __future__ import annotations

from collections.abc import Sequence
from types import NoneType
from typing import Any, Final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.avro_cursor import Numbers
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.types.sql_types import SqlType

# By DuckDB's name of a storage type.
_PYTHON_TYPES: Final[dict[str, type]] = {"BOOLEAN": bool, "BIGINT": int, "DOUBLE": float, "VARCHAR": str, "BLOB": bytes}
_DATA_BYTES_MAX: Final = 2**31 - 1


def arrow_of(numbers: Numbers) -> pa.Array:
    data = np.packbits(numbers, bitorder="little") if numbers.dtype == bool else np.ascontiguousarray(numbers)
    return pa.Array.from_buffers(pa.from_numpy_dtype(numbers.dtype), len(numbers), [None, pa.py_buffer(data)])


def numbers_of(array: pa.Array, layout: Any = np.int64) -> Numbers:
    """The array must have this layout. The number of a null is arbitrary."""
    if not len(array):
        return np.empty(0, layout)
    return np.frombuffer(array.buffers()[1], layout, len(array), array.offset * np.dtype(layout).itemsize)


def flags_of(array: pa.Array) -> Numbers:
    """For booleans without nulls."""
    return numbers_of(array.cast(pa.uint8()), bool)


def repeated(single: pa.Array, count: int) -> pa.Array:
    return single.take(arrow_of(np.zeros(count, np.int32)))


def binary_array(values: Sequence[Any]) -> pa.Array:
    """Each value is bytes or None. Raises OverflowError if they exceed 2 GiB."""
    try:
        data = b"".join(values)
    except TypeError:
        return _with_nulls(binary_array([value or b"" for value in values]), values)
    if len(data) > _DATA_BYTES_MAX:
        raise OverflowError("the values are too large for one array")
    ends = np.zeros(len(values) + 1, np.int32)
    np.cumsum(np.fromiter(map(len, values), np.int32, len(values)), out=ends[1:])
    return pa.Array.from_buffers(pa.binary(), len(values), [None, pa.py_buffer(ends), pa.py_buffer(data)])


def python_type_of(sql_type: SqlType | None) -> type | None:
    """Return the class of a type's values, if `exact_array` supports it."""
    storage = storage_of(sql_type)
    return _PYTHON_TYPES.get(storage.name) if storage.is_plain else None


def exact_array(values: Sequence[Any], sql_type: SqlType | None) -> pa.Array | None:
    """Return None unless the array gives the same values back. It could not hold 2**64, or half a surrogate pair."""
    expected, found = python_type_of(sql_type), set(map(type, values))
    if expected is None or not found <= {expected, NoneType}:
        return None
    filled = [expected() if value is None else value for value in values] if NoneType in found else values
    try:
        if expected is str:
            array = binary_array(list(map(str.encode, filled))).view(pa.string())
        elif expected is bytes:
            array = binary_array(filled)
        else:
            array = arrow_of(np.array(filled, np.int64 if expected is int else expected))
    except OverflowError, UnicodeEncodeError:
        return None
    return _with_nulls(array, values) if NoneType in found else array


def _with_nulls(array: pa.Array, values: Sequence[Any]) -> pa.Array:
    validity = arrow_of(np.array([value is not None for value in values], bool))
    return pa.Array.from_buffers(array.type, len(array), [validity.buffers()[1], *array.buffers()[1:]])
