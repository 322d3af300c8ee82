"""Reads committed metadata from the log and its snapshots into the controller, and publishes it to the node.

This is all that a standby controller does. The active controller has applied its records before they are committed, and only publishes.

A node stops if the cluster has a feature level that it does not support, before it can serve, write a snapshot or become active.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.base.errors import CorruptRecords
from odradek.broker.quorum.decision_gate import serve_others
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.raft_driver import RaftDriver
from odradek.broker.quorum.snapshot_writer import SnapshotWriter
from odradek.broker.quorum.stored_quorum import snapshot_to_load
from odradek.controller.controller import Controller, MetadataUpdate
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import KRAFT_VERSION, require_supported
from odradek.metadata.image import EMPTY_IMAGE
from odradek.metadata.record_codec import decode_metadata_records
from odradek.metadata.snapshot_replay import SnapshotReplay
from odradek.raft.batches import ReadBatch

# Replaying the log or a snapshot yields to the event loop after this many records.
SLICE_RECORDS_MAX = 3_000


class CommittedMetadata:
    """Follows the metadata log up to its high watermark."""

    def __init__(self, controller: Controller, raft: RaftDriver, publisher: MetadataPublisher, snapshots: SnapshotWriter) -> None:
        self._controller = controller
        self._raft = raft
        self._publisher = publisher
        self._snapshots = snapshots
        self._installed_count = 0
        # A standby has replayed all records below this offset.
        self.next_offset = 0

    def rewind(self) -> None:
        """Discard what the controller has applied since the last published image, and follow the log from there."""
        self._controller.go_back_to(self._publisher.image)
        self.next_offset = max(self._publisher.image.offset + 1, self._raft.log.start_offset)

    async def load(self) -> None:
        """Load the newest snapshot, replay the log up to the high watermark, and publish the result."""
        while not await self._try_to_load():
            pass
        self._require_supported_levels()
        self._installed_count = self._raft.installed_count
        self._snapshots.on_start()
        image = self._controller.image
        self._publisher.publish(MetadataDelta.of_everything(image, known=self._publisher.image), image)

    async def _try_to_load(self) -> bool:
        """Load in slices, between which the node serves the quorum. Returns False if the log's start has changed meanwhile."""
        metadata_log = self._raft.log
        start = (self._raft.installed_count, metadata_log.start_offset)
        self._controller.begin(self._raft.node.kraft_version)
        self.next_offset = await self._load_snapshot()
        while start == (self._raft.installed_count, metadata_log.start_offset):
            if self._replay_slice(publishes=False):
                return True
            await serve_others()
        return False

    async def _load_snapshot(self) -> int:
        """Load the newest snapshot, if there is one, and return the offset at which the log continues."""
        loaded = snapshot_to_load(self._raft.log)
        if loaded is None:
            return self._raft.log.start_offset
        (end_offset, epoch), snapshot = loaded
        replay = SnapshotReplay(MetadataDelta(EMPTY_IMAGE))
        for first in range(0, len(snapshot.values), SLICE_RECORDS_MAX):
            if first > 0:
                await serve_others()
            try:
                replay.feed(snapshot.values[first : first + SLICE_RECORDS_MAX])
            except CorruptRecords:
                require_supported(replay.delta.features.apply().levels())
                raise
        self._controller.load_snapshot(replay.delta.apply(end_offset - 1, epoch, snapshot.last_contained_log_timestamp_ms))
        return end_offset

    async def apply_committed(self) -> None:
        """Replay and publish what has been committed since the last call."""
        while True:
            if self._raft.installed_count != self._installed_count:
                await self.load()
                return
            if self._replay_slice(publishes=True):
                break
            await serve_others()
        self._require_supported_levels()
        self.write_snapshot_when_due()

    def _replay_slice(self, *, publishes: bool) -> bool:
        """Replay about `SLICE_RECORDS_MAX` committed records, and return whether there are no more.

        Each call reads the log again, because its uncommitted tail may have been replaced since the previous one.
        """
        count = 0
        for batch in self._raft.log.read(self.next_offset):
            if batch.next_offset > self._raft.high_watermark:
                break
            if count >= SLICE_RECORDS_MAX:
                return False
            count += len(batch.values)
            self.next_offset = batch.next_offset
            self._snapshots.on_records(batch.size)
            if batch.values:
                update = self._replay(batch)
                if publishes:
                    self.publish(update)
        return True

    def write_snapshot_when_due(self) -> None:
        if not self._controller.has_open_transaction:
            self._snapshots.write_when_due(self._publisher.image)

    def publish(self, update: MetadataUpdate) -> None:
        """Publish committed metadata. `kraft.version` is added here because it is in control records, which the controller does not see."""
        kraft_version = self._raft.node.kraft_version
        image = update.image if update.image.kraft_version == kraft_version else replace(update.image, kraft_version=kraft_version)
        self._publisher.publish(update.delta, image)

    def _replay(self, batch: ReadBatch) -> MetadataUpdate:
        try:
            records = decode_metadata_records(batch.values)
        except CorruptRecords:
            # A newer level is the better explanation of an unknown record.
            self._require_supported_levels()
            raise
        return self._controller.replay(records, base_offset=batch.base_offset, epoch=batch.epoch, append_time_ms=batch.max_timestamp_ms)

    def _require_supported_levels(self) -> None:
        """Only the latest levels count, because the log may have a level that was downgraded later."""
        require_supported(self._controller.image.features.levels() | {KRAFT_VERSION: self._raft.node.kraft_version})
