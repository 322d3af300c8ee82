"""Remembers the logs that a primary has continued with a gap, so that they are copied again when it becomes a standby.

A power loss can drop the end of one segment and keep the next. Suppose the primary loses the offsets 30 to 40 in that way, and its standby
takes over with all records up to 42. The leader epochs of both logs still match, so a rejoin would keep the gap, and a failback would lose
those records. A marker file in the log's directory prevents that. It lasts until the log is emptied.
"""

from __future__ import annotations

from typing import Final, final

from odradek.base.errors import StorageFailure
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.parts import StandbyParts

MARKER: Final = "odradek-accepted-gap"


@final
class AcceptedGaps:
    """The methods that use the disk raise StorageFailure."""

    def __init__(self, parts: StandbyParts) -> None:
        self._parts = parts
        self._marked: set[Partition] = set()

    @property
    def copies(self) -> list[Partition]:
        """The marked replicas of a standby."""
        self._marked = {marked for marked in self._marked if self._parts.partitions.by_id(marked.topic_id, marked.index) is marked}
        return sorted((marked for marked in self._marked if marked.is_copy), key=lambda marked: (marked.topic, marked.index))

    def before_registration(self, partition: Partition, leader_id: int) -> None:
        """Only a leader of a primary keeps a gap. Any other replica truncates its log there."""
        filesystem = self._parts.logs.filesystem
        try:
            if partition.log.hole_offset is not None and not partition.is_copy and leader_id == partition.node_id:
                filesystem.replace(_path_of(partition), b"", sync=True)
                self._marked.add(partition)
            elif partition.registration is None and filesystem.exists(_path_of(partition)):
                self._marked.add(partition)
        except OSError as error:
            raise StorageFailure(f"the gap in its log was not recorded: {error}") from error

    def on_emptied(self, partition: Partition) -> None:
        if partition not in self._marked:
            return
        try:
            self._parts.logs.filesystem.unlink(_path_of(partition))
            self._parts.logs.filesystem.fsync_directory(partition.log.directory)
        except FileNotFoundError:
            # The log has moved to another directory.
            pass
        except OSError as error:
            raise StorageFailure(f"{MARKER} was not removed: {error}") from error
        self._marked.remove(partition)


def _path_of(partition: Partition) -> str:
    return f"{partition.log.directory}/{MARKER}"
