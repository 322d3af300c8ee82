"""One file of a journal, as the thread of a round writes it.

Syncing a file that has grown also commits the file system's own journal, which takes a second flush of the drive and can wait for other
files' data. So small rounds overwrite zeros that an earlier round has written. Files are not reused, so removing one erases its records.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final, final

from odradek.storage.files.filesystem import FileSystem, InPlaceFile
from odradek.storage.journal.layout import file_name

# A larger round only grows the file: zeroing its space first would cost more than it saves.
PADDED_ROUND_BYTES_MAX: Final = 32 << 10
# The padding doubles the file, so that a quiet node writes little.
PADDING_BYTES_MIN: Final = 4 << 10
PADDING_BYTES_MAX: Final = 256 << 10


@final
class JournalFile:
    """The file with the rounds from `first_round` on. Its first write creates it."""

    __slots__ = ("_file", "_filesystem", "_padded_size", "first_round", "path", "size")

    def __init__(self, filesystem: FileSystem, directory: str, first_round: int) -> None:
        self._filesystem = filesystem
        self._file: InPlaceFile | None = None
        self._padded_size = 0
        self.first_round = first_round
        self.path = f"{directory}/{file_name(first_round)}"
        # The bytes of its rounds.
        self.size = 0

    @property
    def is_created(self) -> bool:
        return self._file is not None

    def write(self, head: bytes, rest: bytes) -> None:
        """Write a round, which has two parts, after the previous one.

        Raises:
            OSError: the disk failed or is full. The file must not be written again.
        """
        file = self._file
        if file is None:
            file = self._file = self._filesystem.open_in_place(self.path)
        end = self.size + len(head) + len(rest)
        if end - self.size > PADDED_ROUND_BYTES_MAX:
            # A second call costs less than a copy.
            file.write_at(head, self.size)
            file.write_at(rest, self.size + len(head))
        elif end > self._padded_size:
            padding = bytes(min(max(end, PADDING_BYTES_MIN), PADDING_BYTES_MAX))
            file.write_at(head + rest + padding, self.size)
            self._padded_size = end + len(padding)
        else:
            file.write_at(head + rest, self.size)
        self.size = end

    def sync(self) -> None:
        """Make the written rounds durable, apart from the file's name. Raises OSError if the disk has failed."""
        assert self._file is not None
        self._file.sync_data()

    def close(self) -> None:
        self._file = None
