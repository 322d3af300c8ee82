"""Tracks logs that could not be opened at startup although their disk is healthy.

They are remembered so that no empty log is created in their place. A log that only lacked disk space or file descriptors can be opened
later. A log in an unsupported format stays closed, which takes its partition offline but not its directory.
"""

from __future__ import annotations

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.errors import LegacyBatches, shortage
from odradek.storage.log.log import Log
from odradek.storage.recovery.tasks import LogToOpen, OpeningControl


class UnopenedLogs:
    """The unopened logs of a node, by partition."""

    __slots__ = ("_waiting",)

    def __init__(self) -> None:
        self._waiting: dict[TopicPartition, tuple[LogDirectory, LogToOpen]] = {}

    def __contains__(self, partition: TopicPartition) -> bool:
        return partition in self._waiting

    def add(self, directory: LogDirectory, found: LogToOpen) -> None:
        self._waiting[found.topic_partition] = (directory, found)

    def get(self, partition: TopicPartition) -> tuple[LogDirectory, LogToOpen]:
        return self._waiting[partition]

    def forget(self, partition: TopicPartition) -> None:
        del self._waiting[partition]

    def rename(self, partition: TopicPartition, name: str) -> bool:
        """Forget a log that is no longer needed, and rename its directory. Returns False if its log directory is offline.

        Raises:
            OSError: the disk failed.
        """
        directory, found = self._waiting[partition]
        if directory.is_online:
            found.location.filesystem.rename(found.location.directory, f"{directory.path}/{name}")
        del self._waiting[partition]
        return directory.is_online

    def open(self, partition: TopicPartition) -> Log | None:
        """Retry opening a log. Returns None if it no longer exists. Call `forget` once the log has been adopted.

        Raises:
            OSError: the disk failed.
            StorageFailure: the log still cannot be opened, either temporarily (`NoRoom`) or permanently.
        """
        directory, found = self._waiting[partition]
        if not directory.is_online:
            raise StorageFailure(f"the log of {partition} is in {directory.path}, which has failed")
        if not isinstance(found.obstacle, LegacyBatches):
            found.open_alone(OpeningControl())
        if isinstance(found.obstacle, LegacyBatches):
            raise found.obstacle
        if found.obstacle is not None:
            raise shortage(partition, found.location.directory, found.obstacle) from found.obstacle
        return found.log
