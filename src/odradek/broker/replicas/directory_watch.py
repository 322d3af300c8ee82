"""Handles log directory failures at run time (`ReplicaManager#handleLogDirFailure`).

The directory's partitions go offline immediately, and requests that wait for them fail. An immediate heartbeat informs the controller,
which moves leadership to other replicas where possible. The node continues with its remaining directories. It stops if it has lost the
metadata log directory or its last directory.
"""

from __future__ import annotations

import asyncio

from odradek.base.errors import NodeMustEnd
from odradek.broker.quorum.broker_lifecycle import BrokerLifecycle
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.log_directory import LogDirectory


class DirectoryWatch:
    """The listener for `LogDirectories.on_directory_failure`."""

    def __init__(self, logs: LogDirectories, partitions: PartitionRegistry, lifecycle: BrokerLifecycle, *, metadata_directory: str) -> None:
        self._logs = logs
        self._partitions = partitions
        self._lifecycle = lifecycle
        self._metadata_directory = metadata_directory
        self._loop = asyncio.get_running_loop()
        self._end: asyncio.Future[None] = self._loop.create_future()

    def on_failure(self, directory: LogDirectory) -> None:
        """Schedule the handling of a failure, which can be reported in the middle of any operation."""
        self._loop.call_soon(self._act, directory)

    async def run(self) -> None:
        """Wait for a fatal directory failure.

        Raises:
            NodeMustEnd: the metadata log directory or the last log directory has failed.
        """
        for directory in self._logs.directories:
            if not directory.is_online:
                # The directory failed after it was opened and before this watch started.
                self._act(directory)
        await self._end

    def _act(self, directory: LogDirectory) -> None:
        if directory.directory_id is not None:
            self._lifecycle.report_failed_directory(directory.directory_id)
        self._end_if_lost(directory)
        self._partitions.drop_failed()

    def _end_if_lost(self, directory: LogDirectory) -> None:
        if self._end.done():
            return
        if directory.path == self._metadata_directory:
            self._end.set_exception(
                NodeMustEnd(
                    f"shutting down: the log directory {directory.path} holds the metadata log and has failed ({directory.failure})"
                )
            )
        elif not any(other.is_online for other in self._logs.directories):
            self._end.set_exception(
                NodeMustEnd(f"shutting down: its last log directory, {directory.path}, has failed ({directory.failure})")
            )
