"""Tracks which of a node's log directories are online, have disk space, and can accept new logs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import final

from odradek.base.clock import Clock
from odradek.base.identifiers import Uuid
from odradek.storage.directories.clean_shutdown import NO_BROKER_EPOCH
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.directories.opening import OpenedDirectories
from odradek.storage.errors import DiskStalled
from odradek.storage.files.descriptors import DESCRIPTORS_MAX_DEFAULT, DescriptorShortage, is_descriptor_shortage


@final
class DirectorySet:
    """Iterates over the log directories. The metadata log may be in a separate directory, which holds no other logs."""

    __slots__ = ("_clock", "_directories", "_has_unreadable", "_metadata_apart", "cordoned_paths", "descriptor_shortage")

    def __init__(self, opened: OpenedDirectories, clock: Clock) -> None:
        self._clock = clock
        self._directories = list(opened.directories)
        self._metadata_apart = opened.metadata_apart
        self._has_unreadable = bool(opened.unreadable)
        # Directories that get no new logs (KIP-1066).
        self.cordoned_paths: frozenset[str] = frozenset()
        self.descriptor_shortage = DescriptorShortage(DESCRIPTORS_MAX_DEFAULT)

    def __iter__(self) -> Iterator[LogDirectory]:
        return iter(self._directories)

    def __len__(self) -> int:
        return len(self._directories)

    def __getitem__(self, index: int) -> LogDirectory:
        return self._directories[index]

    def online(self) -> list[LogDirectory]:
        return [directory for directory in self._directories if directory.is_online]

    def online_with_metadata(self) -> list[LogDirectory]:
        """The online directories, including the metadata log directory."""
        return [directory for directory in self._with_metadata() if directory.is_online]

    def online_at(self, path: str) -> LogDirectory | None:
        """The online directory at `path`, which may be the metadata log directory."""
        return next((directory for directory in self.online_with_metadata() if directory.path == path), None)

    def _with_metadata(self) -> list[LogDirectory]:
        return self._directories if self._metadata_apart is None else [*self._directories, self._metadata_apart]

    @property
    def previous_broker_epoch(self) -> int:
        """The broker epoch of the last shutdown if all directories were shut down cleanly with the same epoch, otherwise -1."""
        epochs = {directory.previous_broker_epoch if directory.was_clean else NO_BROKER_EPOCH for directory in self._directories}
        return epochs.pop() if len(epochs) == 1 else NO_BROKER_EPOCH

    def was_clean(self, path: str) -> bool:
        """Whether the log directory at `path` was shut down cleanly.

        A separate metadata log directory never counts as clean. Apache Kafka neither writes nor removes the marker there, so a marker could
        predate a crash.
        """
        return any(directory.was_clean for directory in self._directories if directory.path == path)

    def leave_unclean(self, path: str) -> None:
        """Force recovery at the next start, because something in the directory, such as the metadata log, could not be closed."""
        for directory in self._directories:
            if directory.path == path:
                directory.is_in_order = False

    def is_online(self, directory_id: Uuid) -> bool:
        """Whether the directory with this id belongs to this node and is online."""
        return any(directory.directory_id == directory_id for directory in self.online())

    @property
    def has_failed(self) -> bool:
        """Whether any log directory is offline or unreadable, so that the node may have logs that it cannot see."""
        return self._has_unreadable or any(not directory.is_online for directory in self._directories)

    def online_ids(self) -> list[Uuid]:
        return [directory.directory_id for directory in self.online() if directory.directory_id is not None]

    def cordoned_ids(self) -> list[Uuid]:
        """The ids of the directories that get no new logs."""
        cordoned = [directory for directory in self.online() if directory.path in self.cordoned_paths]
        return [directory.directory_id for directory in cordoned if directory.directory_id is not None]

    def candidates(self, directory_id: Uuid | None) -> list[LogDirectory]:
        """The directories for a new log, in order of preference: the one the controller assigned, otherwise those with the fewest logs."""
        online = self.online()
        wanted = [directory for directory in online if directory.directory_id == directory_id]
        if wanted:
            return wanted
        # A partition that was assigned just before all directories were cordoned still needs a directory.
        candidates = [directory for directory in online if directory.path not in self.cordoned_paths] or online[:1]
        return sorted(candidates, key=lambda directory: (directory.space.is_full, directory.logs_count))

    def note_shortage(self, directory: LogDirectory, error: OSError) -> None:
        """Record that the directory ran out of disk space, or that the process ran out of file descriptors."""
        if is_descriptor_shortage(error):
            self.descriptor_shortage.note(error, self._clock.monotonic_ms())
        elif not isinstance(error, DiskStalled):
            directory.note_shortage(error, self._clock.monotonic_ms())

    def without_room(self) -> list[LogDirectory]:
        """The online directories that recently ran out of disk space."""
        now_ms = self._clock.monotonic_ms()
        self.descriptor_shortage.look(now_ms)
        return [directory for directory in self.online() if not directory.has_room(now_ms)]

    @property
    def lacks_descriptors(self) -> bool:
        """Whether the process keeps running out of file descriptors."""
        return self.descriptor_shortage.failures.is_lasting(self._clock.monotonic_ms())

    def has_failing_writes(self, directory: LogDirectory) -> bool:
        """Whether writes to the directory keep running out of space, quota or inodes."""
        return directory.write_failures.is_lasting(self._clock.monotonic_ms())

    def is_full(self, directory: LogDirectory) -> bool:
        return directory.space.is_full or self.has_failing_writes(directory)

    def unwritable_ids(self) -> list[Uuid]:
        """The ids of the online directories that cannot take records because of a lasting shortage or a very slow disk."""
        unwritable = [
            directory for directory in self.online() if self.lacks_descriptors or self.is_full(directory) or directory.is_crawling
        ]
        return [directory.directory_id for directory in unwritable if directory.directory_id is not None]

    def release(self) -> None:
        """Release the directory locks."""
        for directory in self._with_metadata():
            directory.release()
