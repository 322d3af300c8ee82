"""Counts a view's late records in the offset metadata of its readers, and describes them for its status.

`skipped_records` lists those that are late by the order of their partition. The others, which have arrived after the view had
passed an idle partition, are noted with their first and last offset.
"""

from __future__ import annotations

from collections.abc import Mapping, MutableMapping
from typing import Final

from odradek.sql.language.catalog.skips import SKIPPED_SCHEMA

# Each starts a name whose further parts follow after a NUL: the source, and then also the partition and two offsets.
_LISTED: Final = "view:late\0"
_SPANNED: Final = "view:late-span\0"


def count_listed(values: MutableMapping[str, int], source: str) -> None:
    values[_LISTED + source] = values.get(_LISTED + source, 0) + 1


def count_in_span(values: MutableMapping[str, int], source: str, partition: int, offset: int) -> None:
    prefix = f"{_SPANNED}{source}\0{partition}\0"
    earlier = next((name for name in values if name.startswith(prefix)), f"{prefix}{offset}\0")
    first = earlier.removeprefix(prefix).partition("\0")[0]
    values[f"{prefix}{first}\0{offset}"] = values.pop(earlier, 0) + 1


def late_count(counts: Mapping[str, int]) -> int:
    return sum(count for name, count in counts.items() if name.startswith((_LISTED, _SPANNED)))


def late_warnings(counts: Mapping[str, int]) -> list[str]:
    warnings = []
    for name in sorted(counts):
        if name.startswith(_LISTED):
            source = name.removeprefix(_LISTED)
            listing = f"SELECT * FROM {SKIPPED_SCHEMA.lower()}.{source} WHERE cause = 'late';"
            warnings.append(f"Late records of {source}, which the view lacks: {counts[name]:,}. To list them: {listing}")
        elif name.startswith(_SPANNED):
            source, partition, first, last = name.removeprefix(_SPANNED).split("\0")
            offsets = f"offset {first}" if first == last else f"offsets {first} to {last}"
            warnings.append(
                f"Records of {source} that arrived after the view had passed their time: {counts[name]:,}, in partition {partition}, "
                f"{offsets}. The processing log has each offset. For an idle partition, raise watermark.idle.partition.ms."
            )
    return warnings
