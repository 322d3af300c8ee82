"""Decodes the values of a persistent query's backlog in columns, before its record loop runs.

The loop stays as it is, because each record can move stream time, close a window or change a store. It only finds the row of a value in
a dict instead of decoding it. A value that is not in the dict, such as a malformed one, goes to the format's reader at its usual time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from itertools import repeat
from typing import Any, final

import pyarrow as pa

from odradek.serde.errors import RegistryError
from odradek.sql.engines.adhoc.arrays import binary_array
from odradek.sql.engines.adhoc.bulk_decoding import ValueDecoder, decoded_runs, has_id_headers, has_scalar_array, value_decoder
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.types.sql_types import TIMESTAMP_TZ, TIMESTAMP_US, Row
from odradek.streams.records import RawRecord
from odradek.streams.topology.nodes import ReadAhead


def open_read_ahead(source: Source, used: Collection[str] | None, formats: Formats) -> ReadAhead | None:
    """Return None if columns cannot give the reader's rows, or would be slower."""
    is_json, columns = source.value_format.name == "JSON", source.schema.values
    # Only the JSON reader leaves the unused columns out. The others reach the stores and the processing log.
    decoded = [column for column in columns if not is_json or used is None or column.name in used]
    # The JSON reader makes rows as fast as columns can be converted to them, unless it has to parse times.
    if is_json and not any(column.type in (TIMESTAMP_US, TIMESTAMP_TZ) for column in decoded):
        return None
    if not all(has_scalar_array(column.type) for column in decoded):
        return None
    decoder = value_decoder(source, {column.name for column in decoded}, formats)
    return None if decoder is None else _ValueRows(source, decoder).rows_by_value


@final
class _ValueRows:
    def __init__(self, source: Source, decoder: ValueDecoder) -> None:
        self._names = [column.name for column in source.schema.values]
        self._uses_registry = source.value_format.uses_registry
        self._decoder = decoder

    def rows_by_value(self, records: Sequence[RawRecord]) -> Iterable[tuple[bytes, Row]]:
        if self._uses_registry and has_id_headers(records):
            # The same bytes could then have two schemas.
            return ()
        pairs: list[tuple[bytes, Row]] = []
        # The reader meets the same error at its record, where the query's handler gets it.
        with suppress(RegistryError):
            for _, decoded in decoded_runs(records, self._decode):
                pairs += decoded or ()
        return pairs

    def _decode(self, records: Sequence[RawRecord]) -> Iterable[tuple[bytes, Row]] | None:
        values = [value for record in records if (value := record.value) is not None]
        arrays = self._decoder.decode(binary_array(values))
        if arrays is None:
            return None
        by_name: dict[str, pa.Array] = dict(zip(self._decoder.names, arrays, strict=True))
        columns: list[Iterable[Any]] = [by_name[name].to_pylist() if name in by_name else repeat(None) for name in self._names]
        pairs = zip(values, zip(*columns, strict=False), strict=False)
        # The reader gets the first value. A JSON reader validates an unused field only until it has seen it.
        next(pairs, None)
        return pairs
