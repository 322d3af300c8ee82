"""The log directories of a node as a set: which of them work, have room, and may get a new log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import final

from odradek.base.clock import Clock
from odradek.base.identifiers import Uuid
from odradek.storage.directories.clean_shutdown import NO_BROKER_EPOCH
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.directories.opening import OpenedDirectories
from odradek.storage.files.descriptors import DESCRIPTORS_MAX_DEFAULT, DescriptorShortage, is_descriptor_shortage


@final
class DirectorySet:
    """Iterates over the log directories. That of the metadata log may lie apart, and holds no other log then."""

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
        """The log directories that work."""
        return [directory for directory in self._directories if directory.is_online]

    def online_with_metadata(self) -> list[LogDirectory]:
        """The directories that work, that of the metadata log among them."""
        return [directory for directory in self._with_metadata() if directory.is_online]

    def online_at(self, path: str) -> LogDirectory | None:
        """The directory at `path` if it works, be it that of the metadata log."""
        return next((directory for directory in self.online_with_metadata() if directory.path == path), None)

    def _with_metadata(self) -> list[LogDirectory]:
        return self._directories if self._metadata_apart is None else [*self._directories, self._metadata_apart]

    @property
    def previous_broker_epoch(self) -> int:
        """The broker epoch of the last stop if every directory was left clean and in the same one, else -1."""
        epochs = {directory.previous_broker_epoch if directory.was_clean else NO_BROKER_EPOCH for directory in self._directories}
        return epochs.pop() if len(epochs) == 1 else NO_BROKER_EPOCH

    def was_clean(self, path: str) -> bool:
        """Whether the log directory at `path` was left in good order; the quorum's log lies in one, too, or apart.

        Apart it has no such mark: Apache Kafka neither writes nor removes one there, so it could be older than a crash.
        """
        return any(directory.was_clean for directory in self._directories if directory.path == path)

    def leave_unclean(self, path: str) -> None:
        """Something in the directory, the quorum's log for example, could not be closed: the next start has to look at it."""
        for directory in self._directories:
            if directory.path == path:
                directory.is_in_order = False

    def is_online(self, directory_id: Uuid) -> bool:
        """Whether the directory with this id is one of the node's and works."""
        return any(directory.directory_id == directory_id for directory in self.online())

    @property
    def has_failed(self) -> bool:
        """Whether logs of this node may lie where it cannot look."""
        return self._has_unreadable or any(not directory.is_online for directory in self._directories)

    def online_ids(self) -> list[Uuid]:
        """The ids of the directories that can be used."""
        return [directory.directory_id for directory in self.online() if directory.directory_id is not None]

    def cordoned_ids(self) -> list[Uuid]:
        """The ids of the directories that get no new logs."""
        cordoned = [directory for directory in self.online() if directory.path in self.cordoned_paths]
        return [directory.directory_id for directory in cordoned if directory.directory_id is not None]

    def candidates(self, directory_id: Uuid | None) -> list[LogDirectory]:
        """Where a new log may go, in the order of preference: where the controller wants it, or where the fewest are."""
        online = self.online()
        wanted = [directory for directory in online if directory.directory_id == directory_id]
        if wanted:
            return wanted
        # A partition may have been given to this node just before everything was cordoned; then it has to go somewhere.
        candidates = [directory for directory in online if directory.path not in self.cordoned_paths] or online[:1]
        return sorted(candidates, key=lambda directory: directory.logs_count)

    def note_shortage(self, directory: LogDirectory, error: OSError) -> None:
        """Something did not fit into the directory, or a file of it could not be opened."""
        if is_descriptor_shortage(error):
            self.descriptor_shortage.note(error, self._clock.monotonic_ms())
        else:
            directory.note_shortage(error, self._clock.monotonic_ms())

    def without_room(self) -> list[LogDirectory]:
        """Where something did not fit lately."""
        now_ms = self._clock.monotonic_ms()
        self.descriptor_shortage.look(now_ms)
        return [directory for directory in self.online() if not directory.has_room(now_ms)]

    def release(self) -> None:
        """Let other processes have the directories."""
        for directory in self._with_metadata():
            directory.release()
