"""Converts a node's log directories to KRaft, and back. No segment is modified.

Both directions can be interrupted at any point and repeated. While they are at work, `meta.properties` has an invalid version, so neither
an old broker nor a KRaft node can start on a half-converted directory.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final

from odradek.broker.quorum.bootstrap_checkpoint import BOOTSTRAP_CHECKPOINT, write_bootstrap
from odradek.migration.cluster_metadata import MIGRATED_METADATA_VERSION, feature_records
from odradek.migration.derived_ids import derived_id
from odradek.migration.directory_survey import (
    MIGRATED_EPOCH,
    FoundDirectory,
    FoundLog,
    has_lost_metadata_log,
    has_run_kraft,
    is_converted,
)
from odradek.migration.findings import MigrationFailed
from odradek.migration.journal import JOURNAL, Journal, read_journal, write_journal
from odradek.migration.plan import NodePlan, Plan
from odradek.raft.metadata_log import metadata_log_directory
from odradek.raft.snapshot_files import SnapshotId, encode_snapshot, write_snapshot
from odradek.storage.directories.clean_shutdown import NO_BROKER_EPOCH, has_clean_shutdown, write_clean_shutdown
from odradek.storage.directories.log_directory import LOCK_FILE
from odradek.storage.directories.meta_properties import META_PROPERTIES, MetaProperties, write_meta_properties
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import PARTITION_METADATA
from odradek.storage.log.partition_metadata import write_partition_metadata

# Every broker prints the version in its error message.
_IN_PROGRESS: Final = b"version=interrupted: run odradek migrate again\n"


@contextmanager
def locked(filesystem: FileSystem, paths: Sequence[str]) -> Iterator[None]:
    """Hold the lock of each existing directory. A broker keeps its locks after its ZooKeeper session has ended.

    Raises:
        MigrationFailed: a process is using a directory.
    """
    with ExitStack() as stack:
        for path in filter(filesystem.is_directory, dict.fromkeys(paths)):
            lock = filesystem.lock(f"{path}/{LOCK_FILE}")
            if lock is None:
                raise MigrationFailed(f"{path} is in use by a running broker", "stop the broker and wait until its process has exited")
            stack.callback(lock.release)
        yield


def migrate_node(filesystem: FileSystem, plan: Plan, node: NodePlan, now_ms: int, progress: Callable[[str], None] = lambda _: None) -> None:
    """Convert the node's directories, which the caller has locked."""
    for directory in reversed(node.directories):
        filesystem.make_directories(directory.path)
        filesystem.fsync_directory(posixpath.dirname(directory.path) or ".")
        names = {str(log.partition) for log in _logs_without_id(plan, node, directory)}
        names.update(directory.journal.logs_given_ids if directory.journal else ())
        journal = Journal(
            meta_properties=directory.meta_properties,
            logs_given_ids=sorted(names),
            metadata_directory=node.directories[-1].path,
            was_clean=directory.was_clean,
        )
        write_journal(filesystem, directory.path, journal)
    for directory in reversed(node.directories):
        filesystem.replace(f"{directory.path}/{META_PROPERTIES}", _IN_PROGRESS, sync=True)
    for directory in node.directories:
        # Apache Kafka 4 treats a log without a topic id as a stray.
        logs = {f"{directory.path}/{log.partition}": log for log in _logs_without_id(plan, node, directory)}
        for path, log in logs.items():
            write_partition_metadata(filesystem, path, plan.cluster.partitions[log.partition].topic_id)
        # Flushing afterwards lets the file system commit many files together.
        for count, path in enumerate(logs):
            progress(f"writing topic ids in {directory.path}: {count:,} of {len(logs):,} logs")
            filesystem.fsync(f"{path}/{PARTITION_METADATA}")
            filesystem.fsync_directory(path)
        # An earlier run may have read another state.
        filesystem.remove_tree(metadata_log_directory(directory.path))
        write_bootstrap(filesystem, directory.path, feature_records(), MIGRATED_METADATA_VERSION, now_ms)
    _write_snapshot(filesystem, node.directories[-1].path, plan, now_ms)
    # The metadata directory comes last, because a KRaft node cannot start without it.
    for directory in node.directories:
        directory_id = derived_id(plan.cluster.cluster_id, node.node_id, directory.path, now_ms)
        meta = MetaProperties(cluster_id=plan.cluster.cluster_id, node_id=node.node_id, directory_id=directory_id)
        write_meta_properties(filesystem, directory.path, meta, now_ms)


def _logs_without_id(plan: Plan, node: NodePlan, directory: FoundDirectory) -> list[FoundLog]:
    """The assigned logs that need a partition.metadata, including those whose file an interrupted run may not have flushed."""
    earlier = set(directory.journal.logs_given_ids if directory.journal else ())
    records = plan.cluster.partitions
    assigned = [log for log in directory.logs if log.partition in records and node.node_id in records[log.partition].replicas]
    return [log for log in assigned if log.topic_id is None or str(log.partition) in earlier]


def _write_snapshot(filesystem: FileSystem, path: str, plan: Plan, now_ms: int) -> None:
    directory = metadata_log_directory(path)
    filesystem.make_directories(directory)
    batches = encode_snapshot(plan.values, epoch=MIGRATED_EPOCH, last_contained_log_timestamp_ms=now_ms, now_ms=now_ms)
    write_snapshot(filesystem, directory, SnapshotId(end_offset=plan.end_offset, epoch=MIGRATED_EPOCH), batches)
    filesystem.fsync_directory(path)


def with_metadata_directory(filesystem: FileSystem, paths: Sequence[str]) -> list[str]:
    """Add the directory to which an earlier run wrote the metadata log."""
    journals = [read_journal(filesystem, path) for path in paths]
    return list(dict.fromkeys([*paths, *(journal.metadata_directory for journal in journals if journal is not None)]))


def check_reversible(filesystem: FileSystem, paths: Sequence[str]) -> None:
    """Verify that a node with these directories has never joined a KRaft quorum.

    Raises:
        MigrationFailed: it has, or a directory or the metadata log is missing.
    """
    for path in paths:
        if not filesystem.is_directory(path):
            raise MigrationFailed(f"{path} does not exist", "run the command on the node's machine, with every disk mounted")
        if has_run_kraft(filesystem, path):
            raise MigrationFailed(
                f"the node of {path} has joined a KRaft quorum, so ZooKeeper is out of date and old brokers could lose records",
                "run Apache Kafka 4.3 on these directories, or mirror the topics to another cluster",
            )
    if converted := [path for path in paths if is_converted(filesystem, path)]:
        advice = "mount every disk of the node, and run the command again"
        # All journals are written before the first directory is converted.
        if unknown := [path for path in paths if read_journal(filesystem, path) is None]:
            raise MigrationFailed(f"{converted[0]} was migrated, but {unknown[0]} has no {JOURNAL}", advice)
        if any(has_lost_metadata_log(filesystem, path) for path in converted):
            raise MigrationFailed(f"the metadata log of {converted[0]} is missing, so the node may have joined a KRaft quorum", advice)


def roll_back_node(filesystem: FileSystem, paths: Sequence[str]) -> list[str]:
    """Restore the directories, which the caller has locked and checked. Returns those that had been migrated."""
    journals = {path: journal for path in paths if (journal := read_journal(filesystem, path)) is not None}
    for path, journal in journals.items():
        # A node removes the marker at startup, but opens no log without a quorum. No old broker can have run since the conversion.
        if journal.was_clean and is_converted(filesystem, path) and not has_clean_shutdown(filesystem, path):
            write_clean_shutdown(filesystem, path, NO_BROKER_EPOCH)
        filesystem.replace(f"{path}/{META_PROPERTIES}", _IN_PROGRESS, sync=True)
    for path, journal in journals.items():
        filesystem.remove_tree(metadata_log_directory(path))
        filesystem.unlink(f"{path}/{BOOTSTRAP_CHECKPOINT}")
        # The old controller may later assign different topic ids.
        for log in filter(filesystem.is_directory, (f"{path}/{name}" for name in journal.logs_given_ids)):
            filesystem.unlink(f"{log}/{PARTITION_METADATA}")
            filesystem.fsync_directory(log)
        filesystem.fsync_directory(path)
    # A separate metadata directory comes first, because only the journals of the other directories lead to it.
    for path, journal in reversed(journals.items()):
        if journal.meta_properties is None:
            filesystem.unlink(f"{path}/{META_PROPERTIES}")
            filesystem.fsync_directory(path)
        else:
            filesystem.replace(f"{path}/{META_PROPERTIES}", journal.meta_properties.encode("iso-8859-1"), sync=True)
        filesystem.unlink(f"{path}/{JOURNAL}")
        filesystem.fsync_directory(path)
    return list(journals)
