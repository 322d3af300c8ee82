"""Writes a point's batches into the log directories of one stopped node, as a follower would append them.

The log itself builds the indexes, the leader epochs and the producer state. After an interruption it is recovered as after a crash.
If the last checkpoint had `orders-0` at offset 40 of the point's 100, the restore continues at 40.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from functools import cache, partial
from typing import final

from odradek.backup.errors import BackupError
from odradek.backup.incomplete_restore import Endings
from odradek.backup.positions import Topics
from odradek.backup.restored_metadata import BROKER_EPOCH
from odradek.base.clock import Clock
from odradek.base.identifiers import NO_PRODUCER_ID, NO_TIMESTAMP, TopicPartition
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.config.topic.table import topic_log_configuration
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.records.batch import iterate_batches
from odradek.records.builder import NO_PRODUCER_EPOCH, NO_SEQUENCE, assemble_batch
from odradek.standby.snapshot import PartitionKey
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.clean_shutdown import read_broker_epoch
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.truncated_file import TRUNCATED_SUFFIX
from odradek.storage.files.write_behind import WriteBehind
from odradek.storage.log.log import Log


@dataclass(frozen=True, slots=True)
class NodeDirectories:
    """Where a node is restored. `metadata_path` may be one of `log_paths`."""

    filesystem: FileSystem
    node_id: int
    log_paths: Sequence[str]
    metadata_path: str

    @property
    def paths(self) -> list[str]:
        """All directories, starting with that of the metadata log."""
        return list(dict.fromkeys([self.metadata_path, *self.log_paths]))


def replicas_on(image: MetadataImage, node_id: int) -> list[PartitionKey]:
    topics = image.topics.by_id.values()
    return [(topic.id, index) for topic in topics for index, partition in topic.partitions.items() if node_id in partition.replicas]


@final
class RestoredLogs:
    """Locks the node's formatted directories until `release`. Every method can raise `StorageFailure` and `OSError`."""

    def __init__(
        self, node: NodeDirectories, topics: Topics, clock: Clock, rng: random.Random, open_files_max: int, threads: Executor
    ) -> None:
        self.node = node
        self._topics = topics
        # With the metadata directory, this would reject logs that have no metadata log yet.
        self._directories = LogDirectories.open(
            node.filesystem, node.log_paths, clock, rng, node_id=node.node_id, open_files_max=open_files_max
        )
        self.logs: dict[PartitionKey, Log] = {}
        self._write_behind = WriteBehind(threads)

    def open(self, image: MetadataImage) -> None:
        """Recover the logs of an earlier attempt, and create the others."""
        configuration_of = cache(partial(_log_configuration, image))
        durable_offsets = self._remove_logs_without_progress()
        self._directories.open_existing(configuration_of)
        for topic_id, index in replicas_on(image, self.node.node_id):
            topic = self._topics[topic_id]
            partition, start_offset = TopicPartition(topic.name, index), topic.partitions[index].start
            held = self._directories.get(partition)
            if held is None:
                held = self._directories.open_again(partition)
            if held is None:
                held = self._directories.create(partition, topic_id, configuration_of(topic.name))
            else:
                # `close` appends to the logs of an incomplete point.
                self._return_to(held, min(durable_offsets[partition], topic.partitions[index].end), start_offset)
            if held.log_end_offset < start_offset:
                held.truncate_fully_and_start_at(start_offset)
            self.logs[topic_id, index] = held

    def _remove_logs_without_progress(self) -> dict[TopicPartition, int]:
        """Return the offsets of the last checkpoint. A log that it lacks may even have lost its topic id."""
        points_by_name = {topic.name: topic.partitions for topic in self._topics.values()}
        durable_offsets: dict[TopicPartition, int] = {}
        for directory in self._directories.directories:
            durable_offsets |= directory.high_watermarks()
            for name, partition in directory.log_names():
                points = points_by_name.get(partition.topic)
                if points is not None and durable_offsets.get(partition, 0) <= points[partition.partition].start:
                    self.node.filesystem.remove_tree(f"{directory.path}/{name}")
            self.node.filesystem.fsync_directory(directory.path)
        return durable_offsets

    def _return_to(self, held: Log, durable_offset: int, start_offset: int) -> None:
        """Discard what was written after the last checkpoint. A power loss can leave gaps there that look like the cleaner's."""
        held.truncate_to(durable_offset)
        has_gap = held.log_start_offset > start_offset or (held.hole_offset is not None and held.hole_offset < held.log_end_offset)
        if has_gap or held.damage:
            held.truncate_fully_and_start_at(start_offset)
        held.hole_offset = None
        held.advance_high_watermark(held.log_end_offset)
        # The node would report the batches that recovery has saved, although they are downloaded again.
        for name in self.node.filesystem.list_names(held.directory):
            if name.endswith(TRUNCATED_SUFFIX):
                self.node.filesystem.unlink(f"{held.directory}/{name}")

    def append(self, key: PartitionKey, batches: bytes) -> None:
        """Skip the batches that this replica already has. Another node of the machine may have lost more in the interruption."""
        held = self.logs[key]
        new_batches = (found for found in iterate_batches(batches) if found.header.last_offset() >= held.log_end_offset)
        if (first := next(new_batches, None)) is not None:
            held.append_as_follower(batches, first.position)
            # The producer state keeps every completed transaction that is above the high watermark.
            held.advance_high_watermark(held.log_end_offset)
            self._write_behind.note(held.segments.active.log, len(batches))

    def checkpoint(self) -> None:
        """Make the logs durable. The checkpoint of the high watermarks then has the offsets at which a later attempt continues."""
        for directory in self._directories.directories:
            _flush_together(directory, self._directories.logs_in(directory))
        for checkpoint in (Checkpoint.LOG_STARTS, Checkpoint.RECOVERY_POINTS, Checkpoint.HIGH_WATERMARKS):
            self._directories.checkpoints.write(checkpoint)

    def close(self, endings: Endings) -> None:
        """Give every log the offsets of the point, and shut the directories down cleanly."""
        for key, held in self.logs.items():
            topic = self._topics[key[0]]
            point = topic.partitions[key[1]]
            _settle_on(held, point)
            endings.abort_transactions(key, held)
            if held.log_end_offset < (end_offset := endings.end_offset(key, topic.name, point.end)):
                held.append_as_follower(_empty_batch(end_offset - 1, max(point.epoch, held.leader_epochs.latest_epoch)))
            held.advance_high_watermark(held.log_end_offset)
        closing = self._directories.begin_closing()
        for directory, logs in closing.logs.items():
            closing.sync_together(directory, logs)
            closing.close_some(directory, logs)
        closing.finish(BROKER_EPOCH)
        for path in self.node.log_paths:
            if read_broker_epoch(self.node.filesystem, path) != BROKER_EPOCH:
                raise BackupError(
                    f"the logs in {path} could not be made durable; check the disk and its free space, and repeat the command"
                )

    def release(self) -> None:
        for held in self._directories:
            held.release_files()
        self._directories.release()


def _flush_together(directory: LogDirectory, logs: Sequence[Log]) -> None:
    """Where the system allows it, one sync of the file system replaces several for each log."""
    if len(directory.coverable([held.directory for held in logs])) < len(logs):
        for held in logs:
            held.flush()
        return
    works = [held.begin_flush(holds_files=False) for held in logs]
    directory.sync_all()
    for held, work in zip(logs, works, strict=True):
        if work is not None:
            held.end_flush(work)


def _log_configuration(image: MetadataImage, topic: str) -> LogConfiguration:
    return topic_log_configuration(image.configs.of_topic(topic), Settings.of(BROKER_SETTINGS, image.configs.of_cluster()))


def _settle_on(held: Log, point: PartitionPoint) -> None:
    if held.log_end_offset < point.end:
        # Compaction or a power loss had removed the last records. Consumers have passed their offsets, so those must not be used again.
        held.append_as_follower(_empty_batch(point.end - 1, max(point.epoch, held.leader_epochs.latest_epoch)))
    if held.log_end_offset != point.end:
        raise BackupError(f"{held.directory} ends at offset {held.log_end_offset}, after the point; delete it, and repeat the command")
    held.advance_high_watermark(point.end)
    held.delete_records_before(point.start)
    held.producers.forget_transactions_below(point.start)


def _empty_batch(offset: int, leader_epoch: int) -> bytes:
    """Like the batch that the cleaner leaves at the end of a log."""
    return assemble_batch(
        b"",
        base_offset=offset,
        leader_epoch=leader_epoch,
        attributes=0,
        last_offset_delta=0,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=NO_TIMESTAMP,
        producer_id=NO_PRODUCER_ID,
        producer_epoch=NO_PRODUCER_EPOCH,
        base_sequence=NO_SEQUENCE,
        record_count=0,
    )
