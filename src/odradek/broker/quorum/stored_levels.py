"""Finds the feature levels in a stopped node's metadata log, so that a newer release's data is rejected before anything is written.

Only the batches that may hold a level are decoded. Damage is not reported here, because recovery handles it at startup.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.broker.quorum.bootstrap_checkpoint import read_bootstrap_values
from odradek.metadata.feature_levels import KRAFT_VERSION, METADATA_VERSION, require_supported
from odradek.metadata.record_codec import FRAME_VERSION, decode_metadata_record
from odradek.protocol.internal_records.metadata import FeatureLevelRecord
from odradek.protocol.internal_records.raft import KRaftVersionRecord
from odradek.raft.batches import ReadBatch, read_batches
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.snapshot_files import BOOTSTRAP_SNAPSHOT, list_snapshots, snapshot_name
from odradek.records.batch import iterate_batches
from odradek.records.control import ControlType
from odradek.storage.files.filesystem import FileSystem

_LEVEL_PREFIX: Final = bytes([FRAME_VERSION, FeatureLevelRecord.API_KEY, 0])


def require_supported_levels(filesystem: FileSystem, log_directory: str) -> None:
    """Check the metadata in `log_directory`, which may be unformatted.

    Raises:
        StartRefused: it has a feature level that this release does not support.
    """
    require_supported(stored_levels(filesystem, log_directory), f"the metadata in {log_directory}")


def stored_levels(filesystem: FileSystem, log_directory: str) -> dict[str, int]:
    """The last level of each feature in the newest snapshot and the log after it, or else in the bootstrap records."""
    levels: dict[str, int] = {}
    with suppress(CorruptRecords, OSError):
        for batch in _candidate_batches(filesystem, metadata_log_directory(log_directory)):
            for record in batch.control_records:
                if record.control_type is ControlType.KRAFT_VERSION:
                    levels[KRAFT_VERSION] = KRaftVersionRecord.decode(record.value, 0, 0)[0].kraft_version
            levels |= _levels_in(batch.values)
    if METADATA_VERSION not in levels:
        with suppress(CorruptRecords, OSError):
            levels |= _levels_in(read_bootstrap_values(filesystem, log_directory))
    return levels


def _candidate_batches(filesystem: FileSystem, directory: str) -> Iterator[ReadBatch]:
    if not filesystem.is_directory(directory):
        return
    snapshots = list_snapshots(filesystem, directory)
    newest = snapshots[-1] if snapshots else BOOTSTRAP_SNAPSHOT
    if snapshots:
        yield from _candidates_in(filesystem.read_bytes(f"{directory}/{snapshot_name(newest)}"), 0)
    segments = sorted(name for name in filesystem.list_names(directory) if name.endswith(".log") and name[:-4].isdecimal())
    first = max((name for name in segments if int(name[:-4]) <= newest.end_offset), default="")
    for name in segments:
        if name >= first:
            yield from _candidates_in(filesystem.read_bytes(f"{directory}/{name}"), newest.end_offset)


def _candidates_in(data: bytes, start_offset: int) -> Iterator[ReadBatch]:
    """Yield the control batches, and the batches that contain the prefix of a FeatureLevelRecord. Metadata is never compressed."""
    for position, header in iterate_batches(data):
        end = position + header.size
        if header.next_offset() > start_offset and (header.is_control() or data.find(_LEVEL_PREFIX, position, end) >= 0):
            yield from read_batches(data[position:end])


def _levels_in(values: Sequence[bytes]) -> dict[str, int]:
    records = (decode_metadata_record(value) for value in values if value.startswith(_LEVEL_PREFIX))
    return {record.name: record.feature_level for record in records if isinstance(record, FeatureLevelRecord)}
