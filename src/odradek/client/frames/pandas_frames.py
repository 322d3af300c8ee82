"""Converts what only pandas has to plain Arrow columns: indexes, periods and the bins of `cut`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pyarrow as pa


def table_of(frame: Any, on_note: Callable[[str], None]) -> pa.Table:
    """An index without a name only numbers the rows, unless it holds other values, such as times."""
    is_data = any(name is not None for name in frame.index.names) or frame.index.dtype.kind not in "iu"
    is_copy = all(name in frame.columns and frame.index.to_frame()[name].equals(frame[name]) for name in frame.index.names)
    # Years or ids cannot be told apart from the row numbers that a filter has left.
    if not is_data and 0 < len(frame) <= frame.index.min():
        on_note("the frame's index has no name, so it is not sent; if it holds data, name it with rename_axis")
    return pa.Table.from_pandas(frame.reset_index() if is_data and not is_copy else frame, preserve_index=False)


def without_pandas_types(batch: pa.RecordBatch) -> pa.RecordBatch:
    """A period becomes text such as 2026-01, and a bin a struct of `left` and `right`. The text of a bin would sort wrongly."""
    return pa.record_batch(list(map(_plain, batch.columns)), names=batch.schema.names)


def _plain(column: pa.Array) -> pa.Array:
    if pa.types.is_dictionary(column.type) and isinstance(column.type.value_type, pa.ExtensionType):
        return _plain(column.dictionary).take(column.indices)
    match getattr(column.type, "extension_name", None):
        case "pandas.interval":
            return column.storage
        case "pandas.period":
            periods = column.to_pandas()
            return pa.array(list(map(str, periods)), pa.string(), mask=periods.isna().to_numpy())
    return column
