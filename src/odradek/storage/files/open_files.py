"""A bounded cache of open files.

Ten thousand partitions have fifty thousand files, while a process may be limited to a few thousand descriptors. Files are therefore opened
on first access and evicted by a second-chance queue: a handle that was accessed since its last check is requeued, and any other loses its
file. Eviction only drops the reference, so a reader that still holds the `File` (for a `sendfile` in progress) keeps it open.

If client connections have used up the process's descriptors, half of the cached files are evicted so that the open can succeed.
"""

from __future__ import annotations

from collections import deque

from odradek.storage.files.descriptors import is_descriptor_shortage
from odradek.storage.files.filesystem import File, FileSystem
from odradek.storage.files.last_writes import LastWrites

# A quarter of the usual hard limit of 4,096 descriptors; sockets need the rest.
OPEN_FILES_MAX = 1024


class OpenFiles:
    """The bounded set of open files of one node."""

    __slots__ = ("_files_max", "_handles", "filesystem", "last_writes")

    def __init__(self, filesystem: FileSystem, files_max: int = OPEN_FILES_MAX) -> None:
        assert files_max > 0
        self.filesystem = filesystem
        self.last_writes = LastWrites()
        self._files_max = files_max
        self._handles: deque[FileHandle] = deque()

    def __len__(self) -> int:
        return sum(handle.is_open for handle in self._handles)

    def open(self, path: str, *, create: bool) -> File:
        """Open a file for a handle, evicting other files if descriptors run out.

        Raises:
            OSError: the file does not exist, the disk failed, or no descriptor is available even after evicting every file.
        """
        while True:
            try:
                return self.filesystem.open(path, create=create)
            except OSError as error:
                if not is_descriptor_shortage(error) or not self._let_half_go():
                    raise

    def _let_half_go(self) -> bool:
        """Evict the older half of the open files, regardless of recent use. Return False if no file was open."""
        doomed = (len(self) + 1) // 2
        if not doomed:
            return False
        while doomed:
            oldest = self._handles.popleft()
            if oldest.is_open:
                doomed -= 1
            oldest.forget()
        return True

    def opened(self, handle: FileHandle) -> None:
        """Add `handle` to the queue, and evict another if the limit is exceeded."""
        self._handles.append(handle)
        while len(self._handles) > self._files_max:
            oldest = self._handles.popleft()
            if oldest.is_open and oldest.is_touched:
                oldest.is_touched = False
                self._handles.append(oldest)
            else:
                oldest.forget()


class FileHandle:
    """A path whose file is opened on demand. Renames and deletions go through the handle, so that its path stays current."""

    __slots__ = ("_file", "_is_counted", "_open_files", "_stem", "_suffix", "is_touched")

    def __init__(self, open_files: OpenFiles, stem: str, suffix: str = "") -> None:
        """The path is `stem + suffix`. The four files of a segment share the stem, which accounts for most of a handle's memory."""
        self._open_files = open_files
        self._file: File | None = None
        self._is_counted = False
        self.is_touched = False
        self._stem = stem
        self._suffix = suffix

    @property
    def path(self) -> str:
        return self._stem + self._suffix

    @path.setter
    def path(self, path: str) -> None:
        self._stem = path
        self._suffix = ""

    @property
    def is_open(self) -> bool:
        return self._file is not None

    def file(self, *, create: bool = False) -> File:
        """The open file. Do not keep the reference beyond the current operation."""
        self.is_touched = True
        file = self._file
        if file is None:
            file = self._file = self._open_files.open(self.path, create=create)
            if not self._is_counted:
                self._is_counted = True
                self._open_files.opened(self)
        return file

    def adopt(self, file: File) -> None:
        """Use an already open `file` regardless of the path. It is never evicted."""
        self._file = file

    def size(self) -> int:
        """The file's size without opening it, or 0 if it does not exist."""
        try:
            return self._open_files.filesystem.size(self.path)
        except FileNotFoundError:
            return 0

    def settle_in(self, open_files: OpenFiles) -> None:
        """Move the handle to another cache. Its file must be closed."""
        assert self._file is None
        self._open_files = open_files
        self._is_counted = False

    def forget(self) -> None:
        """Drop the file until the next access. The queue calls this after removing the handle."""
        self._file = None
        self._is_counted = False

    def close(self) -> None:
        """Drop the file until the next access. The handle may stay in the queue."""
        self._file = None

    def rename(self, target: str) -> None:
        """Rename the file. Readers that have it open are unaffected."""
        self._open_files.filesystem.rename(self.path, target)
        self.path = target

    def unlink(self) -> None:
        self._file = None
        self._open_files.filesystem.unlink(self.path)
