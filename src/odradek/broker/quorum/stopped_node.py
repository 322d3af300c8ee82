"""Reads the metadata of a stopped node without changing its files, and replaces it with a snapshot, for `odradek cluster rebuild`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from odradek.base.errors import CorruptRecords
from odradek.broker.quorum.stored_levels import require_supported_levels
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.record_codec import decode_metadata_records
from odradek.metadata.snapshot_encoding import encode_image
from odradek.metadata.snapshot_replay import SnapshotReplay
from odradek.metadata.transactions import MetadataTransactions
from odradek.raft.batches import ReadBatch, read_batches
from odradek.raft.control_records import QuorumHistory
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.raft.restore_file import read_restore
from odradek.raft.snapshot_files import (
    BOOTSTRAP_SNAPSHOT,
    Snapshot,
    SnapshotId,
    encode_snapshot,
    list_snapshots,
    read_snapshot,
    snapshot_name,
    write_snapshot,
)
from odradek.raft.voters import VoterSet
from odradek.storage.files.filesystem import FileSystem


@dataclass(frozen=True, slots=True)
class StoredMetadata:
    """Everything in a node's metadata log. It includes the uncommitted tail, because the lost majority may have committed that.

    `voters` is None for a static quorum. `damage` describes why the log could be read only up to `image`.
    """

    image: MetadataImage
    voters: VoterSet | None
    quorum_epoch: int
    damage: str | None = None


def read_stored_metadata(filesystem: FileSystem, log_directory: str) -> StoredMetadata:
    """Read the newest snapshot and the log after it.

    Raises:
        StartRefused: a newer release wrote the metadata, whose records would be taken for damage.
        CorruptRecords: the newest snapshot is damaged.
        OSError: a file is unreadable.
    """
    require_supported_levels(filesystem, log_directory)
    directory = metadata_log_directory(log_directory)
    image, quorum = EMPTY_IMAGE, QuorumHistory()
    if snapshots := list_snapshots(filesystem, directory):
        snapshot = read_snapshot(filesystem.read_bytes(f"{directory}/{snapshot_name(snapshots[-1])}"))
        quorum = snapshot.quorum or quorum
        if snapshots[-1] != BOOTSTRAP_SNAPSHOT:
            image = image_of(snapshots[-1], snapshot)
    delta = MetadataDelta(image)
    transactions = MetadataTransactions()
    last_record = (image.offset, image.epoch, image.last_append_time_ms)
    damage = None
    try:
        for batch in _batches_from(filesystem, directory, image.offset + 1):
            for index, control_record in enumerate(batch.control_records):
                quorum.replay(control_record, batch.base_offset + index)
            for record in decode_metadata_records(batch.values):
                for effective in transactions.feed(record):
                    delta.replay(effective)
            last_record = (batch.next_offset - 1, batch.epoch, batch.max_timestamp_ms)
    except CorruptRecords as error:
        damage = str(error)
    image = delta.apply(*last_record)
    epochs = [image.epoch]
    with suppress(CorruptRecords):
        epochs.append(QuorumStateFile(filesystem, directory).read().epoch)
    if (restore := read_restore(filesystem, log_directory)) is not None:
        epochs.append(restore.abandoned_epoch)
    return StoredMetadata(image, quorum.voters, max(epochs), damage)


def image_of(snapshot_id: SnapshotId, snapshot: Snapshot) -> MetadataImage:
    replay = SnapshotReplay(MetadataDelta(EMPTY_IMAGE))
    replay.feed(snapshot.values)
    return replay.delta.apply(snapshot_id.end_offset - 1, snapshot_id.epoch, snapshot.last_contained_log_timestamp_ms)


def install_image(filesystem: FileSystem, log_directory: str, image: MetadataImage, voters: VoterSet | None) -> str:
    """Write `image`, which is past the log's end, as a snapshot, and return its path. A static quorum has no `voters`.

    One rename commits the change: at its next start, the node discards a log that ends before its newest snapshot.
    """
    directory = metadata_log_directory(log_directory)
    snapshot_id = SnapshotId(image.offset + 1, image.epoch)
    batches = encode_snapshot(
        encode_image(image),
        epoch=image.epoch,
        last_contained_log_timestamp_ms=image.last_append_time_ms,
        now_ms=image.last_append_time_ms,
        quorum=QuorumHistory(kraft_version=1, voters=voters),
    )
    write_snapshot(filesystem, directory, snapshot_id, batches)
    return f"{directory}/{snapshot_name(snapshot_id)}"


def _batches_from(filesystem: FileSystem, directory: str, offset: int) -> Iterator[ReadBatch]:
    names = sorted(name for name in filesystem.list_names(directory) if name.endswith(".log"))
    first = max((name for name in names if int(name.removesuffix(".log")) <= offset), default="")
    for name in (name for name in names if name >= first):
        for batch in read_batches(filesystem.read_bytes(f"{directory}/{name}")):
            if batch.base_offset > offset:
                raise CorruptRecords(f"the records from offset {offset} to {batch.base_offset - 1} are missing")
            if batch.next_offset > offset:
                yield batch
                offset = batch.next_offset
