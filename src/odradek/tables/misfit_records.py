"""Describes the records that the widest columns still cannot hold. A writer fails on them until its user accepts the null."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

import pyarrow as pa

from odradek.tables.layout import misfits_text


def describe_misfits(raw: pa.Table, misfits_of: Callable[[pa.Table], Counter[str]]) -> str:
    """Describe the first of the `raw` records that has a misfit. The search converts each record about once."""
    while len(raw) > 1:
        first_half = raw.slice(0, len(raw) // 2)
        raw = first_half if misfits_of(first_half) else raw.slice(len(first_half))
    paths = misfits_of(raw)
    position = f"the record at partition {raw['partition'][0]}, offset {raw['offset'][0]}"
    for part in ("key", "value"):
        if part in paths:
            return f"the {part} of {position} does not have the format of the {part} column"
    if "timestamp" in paths:
        return f"{position} has a timestamp after the year 9999"
    return f"{position} has fields that no column can hold: {misfits_text(paths)}"
