"""Describes a log so that an operator can choose between two copies of it: its directory, end offset, size and age.

It reads file names, sizes and the last segment without opening the log, so it changes nothing and also works on a corrupt copy.
"""

from __future__ import annotations

import time
from collections.abc import Sequence

from odradek.base.errors import CorruptRecords
from odradek.base.quick_dataclass import dataclass
from odradek.storage.errors import CorruptIndex
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import LOG_SUFFIX, offset_of
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.segment.segment import Segment


@dataclass(frozen=True, slots=True)
class LogSummary:
    """One copy of a log. `end_offset` is None where the last segment cannot be read; `modified_ms` is None without segments."""

    directory: str
    end_offset: int | None
    size_bytes: int
    modified_ms: int | None

    def __str__(self) -> str:
        end = "an unreadable end" if self.end_offset is None else f"end offset {self.end_offset}"
        written = "" if self.modified_ms is None else f", last written {_date(self.modified_ms)}"
        return f"{self.directory} ({end}, {self.size_bytes} bytes{written})"


def account_of(filesystem: FileSystem, directory: str) -> LogSummary:
    """Summarize the log in `directory`.

    Raises:
        OSError: the disk failed.
    """
    segments = sorted(
        (offset, f"{directory}/{name}")
        for name in filesystem.list_names(directory)
        if name.endswith(LOG_SUFFIX) and (offset := offset_of(name)) is not None
    )
    if not segments:
        return LogSummary(directory, 0, 0, None)
    sizes = [filesystem.size(path) for _, path in segments]
    return LogSummary(
        directory,
        _end_offset(filesystem, directory, segments[-1][0], sizes[-1]),
        sum(sizes),
        max(filesystem.modified_ms(path) for _, path in segments),
    )


def summary_text(accounts: Sequence[LogSummary]) -> str:
    """Join the summaries for use in a sentence."""
    return " and ".join(str(account) for account in accounts)


def _end_offset(filesystem: FileSystem, directory: str, base_offset: int, size: int) -> int | None:
    # Treat the segment as new, so that its indexes are not used: they may be missing or wrong.
    segment = Segment(OpenFiles(filesystem), directory, base_offset, size, created_ms=0, jitter_ms=0, is_new=True)
    try:
        return segment.last_boundary()[0]
    except CorruptIndex, CorruptRecords:
        return None


def _date(milliseconds: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(milliseconds // 1000))
