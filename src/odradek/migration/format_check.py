"""Searches segments for the message formats from before Kafka 0.11. The old broker may be running.

Old batches come first in a segment unless its format was once downgraded, so the first header is usually enough. Reading all can take
hours.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from odradek.migration.findings import examples
from odradek.records.header import CURRENT_MAGIC, LENGTH_END, LENGTH_MIN, MAGIC_POSITION
from odradek.storage.files.filesystem import FileSystem

_LENGTH: Final = slice(8, 12)


@dataclass(slots=True, kw_only=True)
class FormatCheck:
    """Counts over all directories of a run. `unread_bytes` is what sampling skips, and `damaged` names the invalid headers."""

    reads_all: bool = False
    show_progress: Callable[[str], None] = lambda text: None
    batch_count: int = 0
    unread_bytes: int = 0
    damaged: list[str] = field(default_factory=list)

    def finds_old_format(self, filesystem: FileSystem, segments: Sequence[str], log_label: str) -> bool:
        for number, segment in enumerate(segments, start=1):
            if self.reads_all:
                self.show_progress(f"{self.batch_count:,} batches checked; segment {number:,} of {len(segments):,} in {log_label}")
            try:
                if self._has_old_batch(filesystem, segment):
                    return True
            except FileNotFoundError:
                # Retention or compaction has deleted it.
                continue
        return False

    def _has_old_batch(self, filesystem: FileSystem, segment: str) -> bool:
        file = filesystem.open(segment)
        size = file.size()
        position = 0
        while position < size:
            front = file.pread(MAGIC_POSITION + 1, position)
            # A preallocated segment ends with zeros.
            if not any(front):
                break
            length = int.from_bytes(front[_LENGTH], "big", signed=True)
            is_header = len(front) > MAGIC_POSITION and length >= LENGTH_MIN and front[MAGIC_POSITION] <= CURRENT_MAGIC
            if is_header and front[MAGIC_POSITION] < CURRENT_MAGIC:
                return True
            end = position + LENGTH_END + length
            # A running broker may have completed the batch since the size was read.
            if not is_header or (end > size and not file.pread(1, end - 1)):
                self.damaged.append(f"{segment} at byte {position}")
                break
            self.batch_count += 1
            position = end
            if not self.reads_all:
                self.unread_bytes += max(0, size - position)
                break
        return False

    def notices(self) -> list[str]:
        """State what the check has and has not read."""
        notices = []
        if self.reads_all:
            notices.append(f"the message format check read the headers of {self.batch_count:,} batches")
        if self.unread_bytes:
            notices.append(
                f"the message format check read only the first batch of each segment, and not the other {self.unread_bytes:,} bytes; "
                "if message.format.version was ever lowered below 0.11, run --dry-run --check-all-batches"
            )
        if self.damaged:
            notices.append(f"the message format check could not read past an invalid or incomplete batch: {examples(self.damaged)}")
        return notices
