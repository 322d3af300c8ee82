"""The initial metadata records of a new cluster.

Formatting writes them to `bootstrap.checkpoint`, which every release of Apache Kafka reads. Kafka's own tool has written them to the
snapshot at 0-0 since 4.4 (KIP-1170), and that snapshot takes precedence.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.controller.activation import bootstrap_records
from odradek.metadata.feature_levels import METADATA_VERSION_LATEST
from odradek.metadata.record_codec import MetadataRecord, decode_metadata_record, encode_metadata_record
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.snapshot_files import BOOTSTRAP_SNAPSHOT, encode_snapshot, read_snapshot, snapshot_name
from odradek.storage.files.filesystem import FileSystem

BOOTSTRAP_CHECKPOINT = "bootstrap.checkpoint"


def write_bootstrap(filesystem: FileSystem, directory: str, records: Sequence[MetadataRecord], metadata_version: int, now_ms: int) -> None:
    """Write `records` in the format of `metadata_version`, and fsync the file."""
    values = [encode_metadata_record(record, metadata_version) for record in records]
    batches = b"".join(encode_snapshot(values, epoch=0, last_contained_log_timestamp_ms=0, now_ms=now_ms))
    filesystem.replace(f"{directory}/{BOOTSTRAP_CHECKPOINT}", batches, sync=True)


def read_bootstrap(filesystem: FileSystem, directory: str) -> list[MetadataRecord]:
    """Read the bootstrap records. Without any, returns those for the latest metadata version.

    Raises:
        CorruptRecords: the file is damaged.
    """
    values = read_bootstrap_values(filesystem, directory)
    if not values:
        return bootstrap_records(METADATA_VERSION_LATEST)
    return [decode_metadata_record(value) for value in values]


def read_bootstrap_values(filesystem: FileSystem, directory: str) -> Sequence[bytes]:
    """Like `read_bootstrap`, but the records stay encoded and have no default."""
    for path in (f"{metadata_log_directory(directory)}/{snapshot_name(BOOTSTRAP_SNAPSHOT)}", f"{directory}/{BOOTSTRAP_CHECKPOINT}"):
        if filesystem.exists(path) and (values := read_snapshot(filesystem.read_bytes(path)).values):
            return values
    return ()
