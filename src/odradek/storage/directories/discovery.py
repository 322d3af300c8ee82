"""Finds the logs in a log directory at startup, with the offsets that its checkpoints hold for them."""

from __future__ import annotations

import random
from collections.abc import Callable

from odradek.base.identifiers import TopicPartition
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.checkpoints import Checkpoint, Checkpoints
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.log.location import LogLocation
from odradek.storage.recovery.closed_logs import read_closed_logs
from odradek.storage.recovery.tasks import DirectoryOpening, LogToOpen


def find_logs(
    filesystem: FileSystem,
    directory: LogDirectory,
    checkpoints: Checkpoints,
    configuration_of: Callable[[str], LogConfiguration],
    locate: Callable[[LogDirectory, str, TopicPartition], LogLocation],
    rng: random.Random,
) -> DirectoryOpening:
    """List the logs to open, without opening them. Raises OSError if the directory cannot be read."""
    opening = DirectoryOpening(directory)
    recovery_points = directory.recovery_points()
    log_start_offsets = directory.log_start_offsets()
    first_segment_offsets = directory.first_segment_offsets()
    high_watermarks = directory.high_watermarks()
    first_dirty_offsets = directory.first_dirty_offsets()
    unchecked_offsets = directory.unchecked_offsets()
    closed = read_closed_logs(filesystem, directory.path)
    configuration_by_topic: dict[str, LogConfiguration] = {}
    found: set[TopicPartition] = set()
    for name, partition in directory.log_names():
        configuration = configuration_by_topic.get(partition.topic)
        if configuration is None:
            configuration = configuration_by_topic[partition.topic] = configuration_of(partition.topic)
        found.add(partition)
        opening.logs.append(
            LogToOpen(
                location=locate(directory, name, partition),
                configuration=configuration,
                recovery_point=recovery_points.get(partition, 0),
                log_start_offset=log_start_offsets.get(partition, 0),
                # Kafka's file decides if it has an entry, because Apache Kafka and earlier releases update only that one.
                first_segment_offset=None if partition in log_start_offsets else first_segment_offsets.get(partition),
                high_watermark=high_watermarks.get(partition, 0),
                first_dirty_offset=first_dirty_offsets.get(partition),
                unchecked_offset=unchecked_offsets.get(partition, 0),
                was_clean=directory.was_clean,
                rng_seed=rng.getrandbits(32) if configuration.segment_jitter_ms > 0 else 0,
                closed=closed.get(name),
            )
        )
    checkpoints.note_found(Checkpoint.RECOVERY_POINTS, recovery_points, found)
    checkpoints.note_found(Checkpoint.LOG_STARTS, [*log_start_offsets, *first_segment_offsets], found)
    checkpoints.note_found(Checkpoint.HIGH_WATERMARKS, high_watermarks, found)
    checkpoints.note_found(Checkpoint.FIRST_DIRTY_OFFSETS, first_dirty_offsets, found)
    checkpoints.note_found(Checkpoint.CHECKED_TIMESTAMPS, unchecked_offsets, found)
    return opening
