"""Decodes a run of records into the columns of a view's source, as `ViewSource.open_rows` would decode each into a row."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.arrays import exact_array, flags_of, python_type_of
from odradek.sql.engines.adhoc.bulk_decoding import KeyDecoder, ValueDecoder, decoded_runs, has_scalar_array, value_decoder
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.views.columns.record_arrays import METADATA, has_schema_id_headers, key_array, metadata_array, value_array
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.source_rows import timestamp_converter
from odradek.sql.language.types.sql_types import BIGINT
from odradek.streams.records import RawRecord
from odradek.tables.rounded_numbers import may_have_rounded


def open_decoder(step: ReadStep, formats: Formats) -> SourceDecoder | None:
    """Return None if the step needs a format or a column that only rows support."""
    source, names = step.source.definition, [column.name for column in step.columns]
    used = {*names, source.timestamp.column} if source.timestamp else set(names)
    if source.window is not None or not used <= _supported_names(source):
        return None
    # In an undeclared topic, each record is a row, and the parts that a view does not use are not decoded.
    is_topic = not step.source.is_declared and bool(source.schema.headers)
    reads_keys = any(column.name in used or not is_topic for column in source.schema.keys)
    reads_values = not is_topic or any(column.name in used for column in source.schema.values)
    values = value_decoder(source, used, step.source.value_formats(formats)) if reads_values else None
    if reads_values and values is None:
        return None
    if values is not None and step.source.checked_doubles(used):
        values = values._replace(decode=partial(_unless_rounded, values.decode))
    return SourceDecoder(source, names, KeyDecoder(source, used, formats) if reads_keys else None, values, is_topic=is_topic)


def _unless_rounded(decode: Callable[[pa.Array], list[pa.Array] | None], values: pa.Array) -> list[pa.Array] | None:
    arrays = decode(values)
    return None if arrays is None or may_have_rounded(values, arrays) else arrays


def _supported_names(source: Source) -> set[str]:
    """A reader decodes the keys, and its decimals can be negative zeros, which Arrow lacks."""
    keys = {column.name for column in source.schema.keys if python_type_of(column.type)}
    values = {column.name for column in source.schema.values if has_scalar_array(column.type)}
    return keys | values | METADATA.keys()


@final
class SourceDecoder:
    def __init__(
        self, source: Source, names: Sequence[str], keys: KeyDecoder | None, values: ValueDecoder | None, *, is_topic: bool
    ) -> None:
        self._source, self._names = source, names
        self._keys, self._values = keys, values
        self._is_topic = is_topic
        self._uses_registry = source.key_format.uses_registry or source.value_format.uses_registry
        self._convert_time = timestamp_converter(source) if source.timestamp else None

    def runs(self, records: Sequence[RawRecord]) -> Iterator[tuple[Sequence[RawRecord], ColumnBatch | None]]:
        """Yield runs of the records with their rows, or with None. A declared source has no row for a record without a value."""
        return decoded_runs(records, self._decode)

    def _decode(self, records: Sequence[RawRecord]) -> ColumnBatch | None:
        if self._uses_registry and has_schema_id_headers(records):
            return None
        arrays: dict[str, pa.Array] = {}
        # Which records have a row, unless all do.
        has_row: pa.Array | None = None
        row_count = len(records)

        def of_rows(array: pa.Array) -> pa.Array:
            return array if has_row is None else array.filter(has_row)

        if self._values is not None:
            values = value_array(records)
            present = values.drop_null() if values.null_count else values
            decoded = self._values.decode(present)
            if decoded is None:
                return None
            if values.null_count and self._is_topic:
                decoded = [array.take(_positions_among_present(values)) for array in decoded]
            elif values.null_count:
                has_row, row_count = values.is_valid(), len(present)
            arrays.update(zip(self._values.names, decoded, strict=True))
        if self._keys is not None:
            keys = self._keys.decode(of_rows(key_array(records)))
            if keys is None:
                return None
            arrays.update(keys)
        if self._convert_time is not None:
            times = self._extracted_times(arrays)
            if times is None:
                return None
            arrays["ROWTIME"] = times
        for name in set(self._names) - arrays.keys():
            arrays[name] = of_rows(metadata_array(records, name))
        return ColumnBatch(row_count, [arrays[name] for name in self._names])

    def _extracted_times(self, arrays: dict[str, pa.Array]) -> pa.Array | None:
        assert self._source.timestamp is not None
        assert self._convert_time is not None
        try:
            return exact_array(list(map(self._convert_time, arrays[self._source.timestamp.column].to_pylist())), BIGINT)
        except ValueError:
            return None


def _positions_among_present(values: pa.Array) -> pa.Array:
    """For [a, null, b], return [0, null, 1]."""
    is_present = values.is_valid()
    positions = np.cumsum(flags_of(is_present), dtype=np.int64) - 1
    return pa.Array.from_buffers(pa.int64(), len(values), [is_present.buffers()[1], pa.py_buffer(positions)])
