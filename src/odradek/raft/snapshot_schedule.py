"""Decides when to write a snapshot and which old ones to delete (`SnapshotGenerator.java`, `KafkaRaftLog#maybeClean`).

A snapshot is due after enough new record bytes, or after enough time if there are any new records. It is also due soon after a startup that
replayed much of the log; Kafka would replay the same records at the next startup.

Snapshots are deleted oldest first when they are too old, or when the snapshots and the log together are too large. The latest is always
kept, because it holds records that the log no longer has.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.quick_dataclass import dataclass
from odradek.raft.snapshot_files import SnapshotId

# The delay before retrying a failed snapshot.
RETRY_MS = 60_000
# Replaying this many bytes at startup means about ten thousand records, most of which a snapshot saves the next startup. The snapshot is
# delayed until the node is serving.
REPLAYED_BYTES_MAX = 1 << 20
AFTER_START_MS = 5_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotSettings:
    """The settings `metadata.log.max.*` and `metadata.max.retention.*`. Sizes are in bytes; 0 or less disables a limit."""

    record_bytes_between_snapshots_max: int = 20 << 20
    interval_ms_max: int = 3_600_000
    retention_bytes: int = 100 << 20
    retention_ms: int = 604_800_000


class SnapshotSchedule:
    """Counts bytes and time since the last snapshot."""

    __slots__ = ("_bytes", "_last_ms", "_next_ms", "_settings")

    def __init__(self, settings: SnapshotSettings, now_ms: int) -> None:
        self._settings = settings
        self._bytes = 0
        self._last_ms = now_ms
        self._next_ms: int | None = None

    def on_records(self, size: int) -> None:
        """Count `size` committed bytes."""
        self._bytes += size

    def on_snapshot(self, now_ms: int) -> None:
        """Reset the counters after a snapshot was started or loaded."""
        self._bytes = 0
        self._last_ms = now_ms
        self._next_ms = None

    def on_start(self, now_ms: int) -> None:
        """Schedule an early snapshot if startup replayed many bytes."""
        if self._bytes >= REPLAYED_BYTES_MAX:
            self._next_ms = now_ms + AFTER_START_MS

    def on_failure(self, now_ms: int) -> None:
        """Schedule a retry after the last snapshot failed."""
        self._next_ms = now_ms + RETRY_MS

    def is_due(self, now_ms: int) -> bool:
        if self._next_ms is not None:
            return now_ms >= self._next_ms
        if self._bytes == 0:
            return False
        if self._bytes >= self._settings.record_bytes_between_snapshots_max:
            return True
        return self._settings.interval_ms_max > 0 and now_ms - self._last_ms >= self._settings.interval_ms_max


@dataclass(frozen=True, slots=True)
class KeptSnapshot:
    """A snapshot on disk."""

    id: SnapshotId
    size: int
    modified_ms: int


def snapshots_to_delete(snapshots: Sequence[KeptSnapshot], log_size: int, settings: SnapshotSettings, now_ms: int) -> list[SnapshotId]:
    """Return the snapshots to delete. `snapshots` must list all of them, oldest first."""
    doomed: list[SnapshotId] = []
    total = log_size + sum(snapshot.size for snapshot in snapshots)
    for snapshot in snapshots[:-1]:
        is_over_age = settings.retention_ms > 0 and now_ms - snapshot.modified_ms > settings.retention_ms
        is_over_size = settings.retention_bytes > 0 and total > settings.retention_bytes
        if not is_over_age and not is_over_size:
            break
        doomed.append(snapshot.id)
        total -= snapshot.size
    return doomed
