"""Writes snapshots of the committed metadata on the thread pool, one at a time, and deletes what they make obsolete.

The order keeps every record readable: a snapshot is durable before older snapshots are deleted, and those are deleted before the log
segments that only they needed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor
from typing import TypeVar, final

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.broker.quorum.raft_driver import RaftDriver
from odradek.metadata.image import MetadataImage
from odradek.metadata.snapshot_encoding import encode_image
from odradek.raft.control_records import QuorumHistory
from odradek.raft.snapshot_files import SnapshotId, encode_snapshot
from odradek.raft.snapshot_schedule import SnapshotSchedule, SnapshotSettings, snapshots_to_delete

log = logging.getLogger(__name__)

# A snapshot id or a file path.
Obsolete = TypeVar("Obsolete")


@final
class SnapshotWriter:
    """The snapshots of one node."""

    def __init__(self, raft: RaftDriver, clock: Clock, pool: Executor, settings: SnapshotSettings) -> None:
        self._raft = raft
        self._clock = clock
        self._pool = pool
        self._settings = settings
        self._schedule = SnapshotSchedule(settings, clock.monotonic_ms())
        self._task: asyncio.Future[int] | None = None
        # The newest snapshot that this node has written or is writing.
        self._snapshot_id = SnapshotId(0, 0)

    def on_records(self, size: int) -> None:
        """Record that the log has grown by `size` bytes."""
        self._schedule.on_records(size)

    def on_start(self) -> None:
        """Called once the log has been replayed up to the high watermark."""
        self._schedule.on_start(self._clock.monotonic_ms())

    def write_when_due(self, image: MetadataImage) -> None:
        """Write a snapshot of `image`, the latest committed image, if one is due."""
        now_ms = self._clock.monotonic_ms()
        if self._task is not None or not self._schedule.is_due(now_ms):
            return
        self._schedule.on_snapshot(now_ms)
        node = self._raft.node
        self._snapshot_id = SnapshotId(image.offset + 1, image.epoch)
        quorum = node.committed_quorum
        self._task = asyncio.get_running_loop().run_in_executor(self._pool, self._write, image, quorum)
        self._task.add_done_callback(self._on_written)

    async def finish(self) -> None:
        """Wait for the work in progress on the pool."""
        while self._task is not None:
            await asyncio.wait([self._task])

    def _write(self, image: MetadataImage, quorum: QuorumHistory) -> int:
        batches = encode_snapshot(
            encode_image(image),
            epoch=image.epoch,
            last_contained_log_timestamp_ms=image.last_append_time_ms,
            now_ms=self._clock.now_ms(),
            quorum=quorum,
        )
        return self._raft.log.write_snapshot(SnapshotId(image.offset + 1, image.epoch), batches)

    def _on_written(self, task: asyncio.Future[int]) -> None:
        self._task = None
        error = task.exception()
        if error is not None:
            self._schedule.on_failure(self._clock.monotonic_ms())
            log.error("metadata snapshot failed; retrying", extra={"reason": str(error)})
            return
        log.info("metadata snapshot written", extra={"bytes": task.result()})
        self._raft.on_snapshot_written(self._snapshot_id)
        metadata_log = self._raft.log
        try:
            kept = metadata_log.snapshots()
        except OSError as refusal:
            # Retried after the next snapshot.
            log.error("old metadata could not be removed", extra={"reason": str(refusal)})
            return
        obsolete = snapshots_to_delete(kept, metadata_log.size, self._settings, self._clock.now_ms())
        if obsolete:
            self._remove(metadata_log.unlink_snapshots, obsolete, self._on_snapshots_removed)

    def _on_snapshots_removed(self) -> None:
        metadata_log = self._raft.log
        try:
            obsolete = metadata_log.drop_what_snapshots_hold()
        except (OSError, StorageFailure) as error:
            log.error("old metadata could not be removed", extra={"reason": str(error)})
            return
        self._raft.on_snapshot_written(self._snapshot_id)
        if obsolete:
            self._remove(metadata_log.unlink, obsolete, lambda: None)

    def _remove(self, remove: Callable[[list[Obsolete]], int], obsolete: list[Obsolete], then: Callable[[], None]) -> None:
        """Delete files on the pool, then call `then`."""

        def done(task: asyncio.Future[int]) -> None:
            self._task = None
            error = task.exception()
            if error is not None:
                log.error("old metadata could not be removed", extra={"reason": str(error)})
                return
            then()

        self._task = asyncio.get_running_loop().run_in_executor(self._pool, remove, obsolete)
        self._task.add_done_callback(done)
