"""Writes a point's batches into the log directories of one stopped node, as a follower would append them.

The log itself builds the indexes, the leader epochs and the producer state. After an interruption it is recovered as after a crash. If
`orders-0` then ends at offset 40 of the point's 100, the restore continues at 40.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import final

from odradek.backup.errors import BackupError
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
from odradek.storage.files.filesystem import FileSystem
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

    def __init__(self, node: NodeDirectories, topics: Topics, clock: Clock, rng: random.Random, open_files_max: int) -> None:
        self.node = node
        self._topics = topics
        self._directories = LogDirectories.open(
            node.filesystem,
            node.log_paths,
            clock,
            rng,
            node_id=node.node_id,
            metadata_path=node.metadata_path,
            open_files_max=open_files_max,
        )
        self.logs: dict[PartitionKey, Log] = {}

    def open(self, image: MetadataImage) -> None:
        """Recover the logs of an earlier attempt, and create the others."""
        configuration_of = cache(partial(_log_configuration, image))
        self._directories.open_existing(configuration_of)
        for topic_id, index in replicas_on(image, self.node.node_id):
            topic = self._topics[topic_id]
            partition = TopicPartition(topic.name, index)
            held = self._directories.get(partition)
            if held is None:
                held = self._directories.open_again(partition)
            if held is None:
                held = self._directories.create(partition, topic_id, configuration_of(topic.name))
            held.assign_topic_id(topic_id)
            if held.hole_offset is not None or held.damage:
                # A power loss has left a gap, which nothing else would fill.
                held.truncate_fully_and_start_at(topic.partitions[index].start)
                held.hole_offset = None
            if held.log_end_offset < topic.partitions[index].start:
                held.truncate_fully_and_start_at(topic.partitions[index].start)
            self.logs[topic_id, index] = held

    def append(self, key: PartitionKey, batches: bytes) -> None:
        """Skip the batches that this replica already has. Another node of the machine may have lost more in the interruption."""
        held = self.logs[key]
        new_batches = (found for found in iterate_batches(batches) if found.header.last_offset() >= held.log_end_offset)
        if (first := next(new_batches, None)) is not None:
            held.append_as_follower(batches, first.position)
            # The producer state keeps every completed transaction that is above the high watermark.
            held.advance_high_watermark(held.log_end_offset)

    def checkpoint(self) -> None:
        """Make the full segments durable, so that a later attempt need not scan them."""
        for held in self._directories.logs_to_flush():
            held.flush(held.segments.active.base_offset)
        self._directories.checkpoints.write(Checkpoint.LOG_STARTS)
        self._directories.checkpoints.write(Checkpoint.RECOVERY_POINTS)

    def close(self) -> None:
        """Give every log the offsets of the point, and shut the directories down cleanly."""
        for (topic_id, index), held in self.logs.items():
            _settle_on(held, self._topics[topic_id].partitions[index])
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
