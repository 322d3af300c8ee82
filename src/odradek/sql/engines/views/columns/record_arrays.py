"""The raw columns of a run of records. Those of a `RecordBlock` come from the fetched bytes, without an object for each record."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.client.consumer.core.record_block import RecordBlock
from odradek.records.columns import PartColumn
from odradek.serde.frame import KEY_HEADER, VALUE_HEADER
from odradek.sql.engines.adhoc.arrays import arrow_of, binary_array
from odradek.sql.engines.adhoc.bulk_decoding import has_id_headers
from odradek.streams.records import RawRecord
from odradek.tables.record_columns import part_array

METADATA: Final = {"ROWTIME": attrgetter("timestamp_ms"), "ROWPARTITION": attrgetter("partition"), "ROWOFFSET": attrgetter("offset")}


def key_array(records: Sequence[RawRecord]) -> pa.Array:
    if isinstance(records, RecordBlock):
        return _parts(records, records.gathered.columns.keys)
    return binary_array([record.key for record in records])


def value_array(records: Sequence[RawRecord]) -> pa.Array:
    if isinstance(records, RecordBlock):
        return _parts(records, records.gathered.columns.values)
    return binary_array([record.value for record in records])


def _parts(block: RecordBlock, column: PartColumn) -> pa.Array:
    return part_array(pa.py_buffer(block.gathered.data), column, block.start, block.stop)


def metadata_array(records: Sequence[RawRecord], name: str) -> pa.Array:
    """`name` is one of `METADATA`."""
    if not isinstance(records, RecordBlock):
        return arrow_of(np.fromiter(map(METADATA[name], records), np.int64, len(records)))
    if name == "ROWPARTITION":
        return arrow_of(np.full(len(records), records[0].partition, np.int64))
    columns = records.gathered.columns
    numbers = columns.timestamps() if name == "ROWTIME" else columns.offsets()
    return arrow_of(np.frombuffer(numbers, np.int64)[records.start : records.stop])


def has_schema_id_headers(records: Sequence[RawRecord]) -> bool:
    if not isinstance(records, RecordBlock):
        return has_id_headers(records)
    columns = records.gathered.columns
    ends = memoryview(columns.header_ends()).cast("i")
    names = part_array(pa.py_buffer(records.gathered.data), columns.header_keys, ends[records.start], ends[records.stop])
    return not {KEY_HEADER.encode(), VALUE_HEADER.encode()}.isdisjoint(pc.unique(names).to_pylist())
