"""Splits a task's output into parts that the producer handles in a few milliseconds each."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.streams.records import OutputRecord
from odradek.streams.runtime.batch_scans import end_within, size_bytes_of

PART_RECORDS: Final = 2_048
PART_BYTES: Final = 128 << 10


def output_parts(output: list[OutputRecord]) -> Iterator[tuple[list[OutputRecord], bool]]:
    """Yield each part, and whether it has reached a limit. Empty output is one empty part."""
    start = 0
    while True:
        end = end_within(output, start, min(start + PART_RECORDS, len(output)), PART_BYTES)
        part = output[start:end]
        yield part, end < len(output) or len(part) == PART_RECORDS or size_bytes_of(part) > PART_BYTES
        start = end
        if start == len(output):
            return
