"""Metadata snapshot files: `<end offset>-<epoch>.checkpoint`, next to the log segments (KIP-630; `Snapshots.java`).

A snapshot covers all records below its end offset. Its batches have their own offsets, starting at 0: a control batch with the header and
the voters, batches of values, and a control batch with the footer. It is written under a temporary name and renamed once it is flushed, so
a file with the final name is always complete. A log directory's `bootstrap.checkpoint` has the same format.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from struct import Struct

from odradek.base.errors import CorruptRecords
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.protocol.internal_records.raft import SnapshotHeaderRecord
from odradek.raft.batches import pack, read_batches
from odradek.raft.control_records import QuorumHistory, quorum_records, snapshot_footer, snapshot_header
from odradek.records.control import ControlRecord, ControlType, encode_control_batch
from odradek.storage.files.filesystem import File, FileSystem

CHECKPOINT_SUFFIX = ".checkpoint"
PARTIAL_SUFFIX = ".checkpoint.part"
# Enough values per batch to amortize the header, and few enough to decode in one step.
VALUES_PER_BATCH = 1024
# The start of a batch, which its checksum does not cover: base offset, length and leader epoch.
_BATCH_START = Struct(">q4si")
_NAME = re.compile(r"(\d{20})-(\d{10})\.checkpoint", re.ASCII)


class SnapshotId(NamedTuple):
    """Identifies a snapshot of all records below `end_offset`. `epoch` is the epoch of the last record."""

    end_offset: int
    epoch: int


BOOTSTRAP_SNAPSHOT = SnapshotId(0, 0)


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A decoded snapshot. `quorum` is None if it contains neither a kraft.version nor voters."""

    last_contained_log_timestamp_ms: int
    quorum: QuorumHistory | None
    values: Sequence[bytes]


def snapshot_name(snapshot_id: SnapshotId) -> str:
    return f"{snapshot_id.end_offset:020d}-{snapshot_id.epoch:010d}{CHECKPOINT_SUFFIX}"


def partial_name(snapshot_id: SnapshotId) -> str:
    """Return the file name of an incomplete snapshot."""
    return snapshot_name(snapshot_id).removesuffix(CHECKPOINT_SUFFIX) + PARTIAL_SUFFIX


def list_snapshots(filesystem: FileSystem, directory: str) -> list[SnapshotId]:
    """Return the complete snapshots of a metadata log, oldest first."""
    return sorted(filter(None, map(snapshot_id_of, filesystem.list_names(directory))))


def snapshot_id_of(name: str) -> SnapshotId | None:
    """Parse the file name of a complete snapshot."""
    match = _NAME.fullmatch(name)
    return None if match is None else SnapshotId(int(match[1]), int(match[2]))


def encode_snapshot(
    values: Iterable[bytes],
    *,
    epoch: int,
    last_contained_log_timestamp_ms: int,
    now_ms: int,
    quorum: QuorumHistory | None = None,
) -> Iterator[bytes]:
    """Yield the encoded batches of a snapshot."""
    opening: list[ControlRecord] = [snapshot_header(last_contained_log_timestamp_ms)]
    if quorum is not None and quorum.kraft_version >= 1 and quorum.voters is not None:
        opening += quorum_records(quorum.kraft_version, quorum.voters)
    yield encode_control_batch(opening, timestamp=now_ms, leader_epoch=epoch)
    offset = len(opening)
    remaining = iter(values)
    while gathered := list(islice(remaining, VALUES_PER_BATCH)):
        for batch in pack([gathered], timestamp_ms=now_ms):
            _, length, _ = _BATCH_START.unpack_from(batch.data)
            yield _BATCH_START.pack(offset, length, epoch) + batch.data[_BATCH_START.size :]
            offset += batch.record_count
    yield encode_control_batch([snapshot_footer()], timestamp=now_ms, base_offset=offset, leader_epoch=epoch)


def write_snapshot(filesystem: FileSystem, directory: str, snapshot_id: SnapshotId, batches: Iterable[bytes]) -> int:
    """Write a snapshot durably and return its size in bytes.

    Raises:
        OSError: the write failed, and the partial file has been removed.
    """
    final_path = f"{directory}/{snapshot_name(snapshot_id)}"
    partial_path = f"{directory}/{partial_name(snapshot_id)}"
    filesystem.unlink(partial_path)
    try:
        size = _write_batches(filesystem.open(partial_path, create=True), batches)
        filesystem.rename(partial_path, final_path)
    except OSError:
        with suppress(OSError):
            filesystem.unlink(partial_path)
        raise
    filesystem.fsync_directory(directory)
    return size


def _write_batches(file: File, batches: Iterable[bytes]) -> int:
    size = 0
    for batch in batches:
        file.append(batch)
        size += len(batch)
    file.fsync()
    return size


def read_snapshot(data: bytes) -> Snapshot:
    """Decode a snapshot file.

    Raises:
        CorruptRecords: the file is corrupt, has no header, or is incomplete.
    """
    timestamp_ms: int | None = None
    is_ended = False
    quorum: QuorumHistory | None = None
    values: list[bytes] = []
    for batch in read_batches(data):
        if timestamp_ms is None and not batch.control_records:
            raise CorruptRecords("the snapshot does not start with its header")
        for record in batch.control_records:
            if record.control_type is ControlType.SNAPSHOT_HEADER:
                timestamp_ms = SnapshotHeaderRecord.decode(record.value, 0, 0)[0].last_contained_log_timestamp
            elif record.control_type is ControlType.SNAPSHOT_FOOTER:
                is_ended = True
            else:
                quorum = quorum or QuorumHistory()
                # Voters in a snapshot have no log offset. The caller sets the offset at which the log continues.
                quorum.replay(record, quorum.voters_offset)
        values.extend(batch.values)
    if timestamp_ms is None or not is_ended:
        raise CorruptRecords("the snapshot is incomplete: its footer is missing")
    if quorum is not None:
        # A snapshot holds committed records only.
        quorum.commit(0)
    return Snapshot(timestamp_ms, quorum, values)
