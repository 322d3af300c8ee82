"""Reads what a migration needs to know about a log directory. It changes nothing, and the old broker may be running."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from odradek.base.identifiers import METADATA_TOPIC_NAME, NO_LEADER_EPOCH, TopicPartition, Uuid
from odradek.config.properties import parse_properties
from odradek.migration.format_check import FormatCheck, leader_epochs_of
from odradek.migration.journal import Journal, read_journal
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.snapshot_files import list_snapshots
from odradek.storage.directories.clean_shutdown import has_clean_shutdown
from odradek.storage.directories.meta_properties import META_PROPERTIES
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import FUTURE_DIRECTORY_SUFFIX, LOG_SUFFIX, parse_log_directory_name
from odradek.storage.recovery.found_logs import UNREADABLE_ID, topic_id_in

# The epoch of a migrated snapshot. Kafka reserves 0 for the bootstrap snapshot, and every leader of the new quorum has a higher one.
MIGRATED_EPOCH: Final = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundLog:
    """A partition's directory. `topic_id` is None if it has no partition.metadata."""

    partition: TopicPartition
    topic_id: Uuid | None
    last_leader_epoch: int
    has_old_format: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundDirectory:
    """A log directory. `meta_properties` is the file as the old broker left it, or None if the directory had none."""

    path: str
    meta_properties: str | None = None
    journal: Journal | None = None
    was_clean: bool = False
    has_run_kraft: bool = False
    has_lost_metadata_log: bool = False
    logs: Sequence[FoundLog] = ()
    future_logs: Sequence[str] = ()

    @property
    def identity(self) -> Mapping[str, str]:
        """The content of `meta_properties`."""
        return parse_properties(self.meta_properties or "")


def survey_directory(filesystem: FileSystem, path: str, formats: FormatCheck | None = None) -> FoundDirectory:
    """Describe the directory at `path`, which may not exist.

    Raises:
        MigrationFailed: its journal is corrupt.
        OSError: it cannot be read.
    """
    if not filesystem.is_directory(path):
        return FoundDirectory(path=path)
    journal = read_journal(filesystem, path)
    names = sorted(filesystem.list_directories(path))
    formats = formats or FormatCheck()
    logs = []
    for number, name in enumerate(names, start=1):
        partition = parse_log_directory_name(name)
        if partition is not None and partition.topic != METADATA_TOPIC_NAME:
            label = f"log {number:,} of {len(names):,} in {path}"
            # A running broker may delete the log at any time.
            with suppress(FileNotFoundError):
                logs.append(_survey_log(filesystem, f"{path}/{name}", partition, formats, label))
    # A power loss can tear the partition.metadata that an earlier run was writing.
    given_ids = set(journal.logs_given_ids if journal else ())
    logs = [replace(log, topic_id=None) if log.topic_id == UNREADABLE_ID and str(log.partition) in given_ids else log for log in logs]
    return FoundDirectory(
        path=path,
        meta_properties=_text_of(filesystem, f"{path}/{META_PROPERTIES}") if journal is None else journal.meta_properties,
        journal=journal,
        was_clean=_was_clean(filesystem, path, journal),
        has_run_kraft=has_run_kraft(filesystem, path),
        has_lost_metadata_log=has_lost_metadata_log(filesystem, path),
        logs=logs,
        future_logs=[name for name in names if name.endswith(FUTURE_DIRECTORY_SUFFIX)],
    )


def _was_clean(filesystem: FileSystem, path: str, journal: Journal | None) -> bool:
    """A run can be interrupted after it has written only the journal. The old broker can then run again, so that journal is out of date."""
    version = parse_properties(_text_of(filesystem, f"{path}/{META_PROPERTIES}") or "").get("version", "0")
    return has_clean_shutdown(filesystem, path) if journal is None or version == "0" else journal.was_clean


def has_run_kraft(filesystem: FileSystem, path: str) -> bool:
    """Whether the directory has any metadata other than the migrated snapshot, which means that the node has joined a quorum."""
    directory = metadata_log_directory(path)
    if not filesystem.is_directory(directory):
        return False
    segments = [name for name in filesystem.list_names(directory) if name.endswith(LOG_SUFFIX)]
    has_records = any(filesystem.size(f"{directory}/{name}") for name in segments)
    return has_records or any(snapshot.epoch != MIGRATED_EPOCH for snapshot in list_snapshots(filesystem, directory))


def is_converted(filesystem: FileSystem, path: str) -> bool:
    """Whether a migration has made the directory ready for a KRaft node."""
    identity = parse_properties(_text_of(filesystem, f"{path}/{META_PROPERTIES}") or "")
    return identity.get("version") == "1" and read_journal(filesystem, path) is not None


def has_lost_metadata_log(filesystem: FileSystem, path: str) -> bool:
    """Whether the directory is converted but its node has no snapshot, so that nothing shows whether the node has joined a quorum."""
    journal = read_journal(filesystem, path)
    if journal is None or not is_converted(filesystem, path):
        return False
    directory = metadata_log_directory(journal.metadata_directory)
    return not filesystem.is_directory(directory) or not list_snapshots(filesystem, directory)


def _text_of(filesystem: FileSystem, path: str) -> str | None:
    return filesystem.read_bytes(path).decode("iso-8859-1") if filesystem.exists(path) else None


def _survey_log(filesystem: FileSystem, directory: str, partition: TopicPartition, formats: FormatCheck, label: str) -> FoundLog:
    epochs = leader_epochs_of(filesystem, directory)
    return FoundLog(
        partition=partition,
        topic_id=topic_id_in(filesystem, directory),
        last_leader_epoch=max((entry.epoch for entry in epochs), default=NO_LEADER_EPOCH),
        has_old_format=formats.finds_old_format(filesystem, directory, label),
    )
