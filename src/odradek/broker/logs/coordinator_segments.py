"""Rolls the segments of the coordinators' topics early, so that loading a coordinator does not read a long history.

A coordinator reads its whole partition when it becomes the leader, and the active segment is never compacted. One exactly-once application
fills the 100 MiB of that segment with 300,000 transactions, which take five seconds to load, although only its last offsets matter.

So the cleaner rolls that segment at 4 MiB. If the rest of the log is larger, it waits for that size, because no compaction is due earlier.
"""

from __future__ import annotations

from typing import Final

from odradek.storage.log.log import Log

ROLL_BYTES_MIN: Final = 4 << 20
_TOPICS: Final = frozenset({"__consumer_offsets", "__transaction_state"})
# The default of both topics. An operator who has raised it wants more history, or fewer segments.
_SEGMENT_BYTES_MAX: Final = 100 << 20


def roll_if_mostly_history(held: Log) -> None:
    """Raises StorageFailure if a disk write fails."""
    if held.topic_partition.topic not in _TOPICS or held.configuration.segment_bytes > _SEGMENT_BYTES_MAX:
        return
    active_bytes = held.segments.active.size
    if active_bytes >= ROLL_BYTES_MIN and active_bytes > held.segments.size() - active_bytes:
        held.roll()
