"""`bootstrap.checkpoint`, which formatting writes to a log directory: the initial metadata records of a new cluster."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.controller.activation import bootstrap_records
from odradek.metadata.feature_levels import METADATA_VERSION_LATEST
from odradek.metadata.record_codec import MetadataRecord, decode_metadata_record, encode_metadata_record
from odradek.raft.snapshot_files import encode_snapshot, read_snapshot
from odradek.storage.files.filesystem import FileSystem

BOOTSTRAP_CHECKPOINT = "bootstrap.checkpoint"


def write_bootstrap(filesystem: FileSystem, directory: str, records: Sequence[MetadataRecord], metadata_version: int, now_ms: int) -> None:
    """Write `records` in the format of `metadata_version`, and fsync the file."""
    values = [encode_metadata_record(record, metadata_version) for record in records]
    batches = b"".join(encode_snapshot(values, epoch=0, last_contained_log_timestamp_ms=0, now_ms=now_ms))
    filesystem.replace(f"{directory}/{BOOTSTRAP_CHECKPOINT}", batches, sync=True)


def read_bootstrap(filesystem: FileSystem, directory: str) -> list[MetadataRecord]:
    """Read the bootstrap records. Without a file, returns those for the latest metadata version.

    Raises:
        CorruptRecords: the file is damaged.
    """
    path = f"{directory}/{BOOTSTRAP_CHECKPOINT}"
    if not filesystem.exists(path):
        return list(bootstrap_records(METADATA_VERSION_LATEST))
    return [decode_metadata_record(value) for value in read_snapshot(filesystem.read_bytes(path)).values]
