"""The findings and the progress of the background check of closed segments."""

from __future__ import annotations

from collections.abc import Iterator, Sized
from typing import Final, Protocol

from odradek.base.prometheus import COUNTER, Family, Metric

CORRUPT: Final = Metric("odradek_log_corrupt_segments", (), "Local segments with a corrupt or unreadable batch, and `.truncated` files.")
LOW_TIMESTAMP: Final = Metric("odradek_log_low_timestamp_segments", (), "Local segments in which a lookup by time can miss records.")
PASSES: Final = Metric("odradek_log_scrub_passes_total", (), "Completed checks of all local segments.", COUNTER)


class ScrubResults(Protocol):
    """What the metrics need of `logs.scrubber.Scrubber`."""

    passes_count: int

    def corrupt_partitions(self) -> Sized: ...

    def truncated_files_count(self) -> int: ...

    def low_timestamp_partitions(self) -> Sized: ...


def scrubber_families(results: ScrubResults | None) -> Iterator[Family]:
    """`results` is None before the first pass."""
    corrupt_count = low_timestamp_count = passes_count = 0
    if results is not None:
        corrupt_count = len(results.corrupt_partitions()) + results.truncated_files_count()
        low_timestamp_count = len(results.low_timestamp_partitions())
        passes_count = results.passes_count
    yield CORRUPT, [((), corrupt_count)]
    yield LOW_TIMESTAMP, [((), low_timestamp_count)]
    yield PASSES, [((), passes_count)]
