"""Recognizes values in the schema registry's wire format, which a node without a registry stores as bytes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import pyarrow as pa

from odradek.records.record import Header
from odradek.serde.frame import find_frame

# The number of values that are checked in each commit.
SAMPLE_VALUES_MAX: Final = 100
_LONG_SIZE: Final = 8


def has_schema_ids(records: pa.Table) -> bool:
    """Whether most of the first values name a schema. `records` has the raw columns."""
    present = records.select(["value", "headers"]).filter(records["value"].is_valid())
    sample = present.slice(0, SAMPLE_VALUES_MAX).to_pylist()
    found = [_has_schema_id(row) for row in sample]
    # Kafka's LongSerializer also writes a leading zero.
    are_longs = all(len(row["value"]) == _LONG_SIZE and row["value"][0] == 0 for row in sample)
    return 2 * sum(found) > len(sample) and not are_longs


def has_any_schema_id(records: pa.Table) -> bool:
    """Whether any key or value names a schema."""
    rows = records.select(["key", "value", "headers"]).to_pylist()
    return any(_has_schema_id(row, part) for row in rows for part in ("key", "value") if row[part] is not None)


def _has_schema_id(row: Mapping[str, Any], part: str = "value") -> bool:
    headers = [Header(header["key"], header["value"]) for header in row["headers"] or ()]
    frame = find_frame(row[part], headers, is_key=part == "key")
    return frame is not None and frame.schema_id != 0
