"""Splits a task's output into parts that the producer handles in a few milliseconds each."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.streams.records import OutputRecord
from odradek.streams.runtime.batch_scans import size_bytes_of

PART_RECORDS: Final = 2_048
PART_BYTES: Final = 128 << 10


def output_parts(output: list[OutputRecord]) -> Iterator[tuple[list[OutputRecord], bool]]:
    """Yield each part, and whether it has reached a limit. Empty output is one empty part."""
    start = 0
    while True:
        part = output[start : start + PART_RECORDS]
        is_full = len(part) == PART_RECORDS
        while size_bytes_of(part) > PART_BYTES:
            is_full = True
            if len(part) == 1:
                break
            part = part[: len(part) // 2]
        yield part, is_full
        start += len(part)
        if start == len(output):
            return
