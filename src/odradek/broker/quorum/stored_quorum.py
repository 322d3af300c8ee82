"""Reads the voter set, `kraft.version` and the initial snapshot from the metadata log at startup."""

from __future__ import annotations

from odradek.raft.control_records import VOTERS_NOT_IN_LOG, QuorumHistory
from odradek.raft.metadata_log import MetadataLog
from odradek.raft.snapshot_files import BOOTSTRAP_SNAPSHOT, Snapshot, SnapshotId


def quorum_history(metadata_log: MetadataLog) -> QuorumHistory:
    """Return `kraft.version` and the voter set, from the newest snapshot and the log after it."""
    history = QuorumHistory()
    newest = metadata_log.newest_snapshot()
    if newest is not None:
        snapshot = metadata_log.read_snapshot(newest)
        if snapshot.quorum is not None:
            history = snapshot.quorum
            history.voters_offset = VOTERS_NOT_IN_LOG if newest == BOOTSTRAP_SNAPSHOT else newest.end_offset - 1
    for batch in metadata_log.read_control(0 if newest is None else newest.end_offset):
        for index, record in enumerate(batch.control_records):
            history.replay(record, batch.base_offset + index)
    return history


def snapshot_to_load(metadata_log: MetadataLog) -> tuple[SnapshotId, Snapshot] | None:
    """Return the newest snapshot, unless it is the bootstrap snapshot, whose records are not part of the log yet."""
    newest = metadata_log.newest_snapshot()
    return None if newest is None or newest == BOOTSTRAP_SNAPSHOT else (newest, metadata_log.read_snapshot(newest))
