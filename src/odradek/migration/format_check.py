"""Searches segments for the message formats from before Kafka 0.11. The old broker may be running.

Reading every header can take hours. Old batches come first in a segment unless its format was once downgraded, and a downgrade makes Kafka
clear the log's leader epochs. The default reads each segment's first header, and all headers before the first leader epoch. That can miss
a downgrade if the epochs were rebuilt or kept, as by early releases.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

from odradek.base.identifiers import METADATA_TOPIC_NAME
from odradek.migration.findings import listed
from odradek.records.header import CURRENT_MAGIC, INT64_MAX, LENGTH_END, LENGTH_MIN, MAGIC_POSITION
from odradek.storage.errors import CorruptCheckpoint
from odradek.storage.files.checkpoint_file import EpochStart, read_epoch_checkpoint
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import FUTURE_DIRECTORY_SUFFIX, LEADER_EPOCH_CHECKPOINT, LOG_SUFFIX, SWAP_SUFFIX, parse_log_directory_name

_OFFSET: Final = slice(0, 8)
_LENGTH: Final = slice(8, 12)


@dataclass(slots=True, kw_only=True)
class FormatCheck:
    """Counts over all directories of a run. `unread_bytes` is what sampling skips, and `damaged` names the invalid headers."""

    reads_all: bool = False
    # False once Odradek has served the logs. Skipped batches then deserve no notice, because it never writes an old format.
    is_takeover: bool = True
    show_progress: Callable[[str], None] = lambda text: None
    batch_count: int = 0
    unread_bytes: int = 0
    damaged: list[str] = field(default_factory=list)

    def finds_old_format(self, filesystem: FileSystem, directory: str, log_label: str) -> bool:
        return any(self.old_segments(filesystem, directory, log_label))

    def old_segments(self, filesystem: FileSystem, directory: str, log_label: str) -> Iterator[str]:
        """Yield the paths of the log's segments that have an old batch, in order."""
        segments = segments_of(filesystem, directory)
        epochs = leader_epochs_of(filesystem, directory)
        sampled_from_offset = epochs[0].start_offset if epochs and not self.reads_all else INT64_MAX
        for number, segment in enumerate(segments, start=1):
            self.show_progress(f"{self.batch_count:,} batches checked; segment {number:,} of {len(segments):,} in {log_label}")
            try:
                is_old = self._has_old_batch(filesystem, segment, sampled_from_offset)
            except FileNotFoundError:
                # Retention or compaction has deleted it.
                continue
            if is_old:
                yield segment

    def _has_old_batch(self, filesystem: FileSystem, segment: str, sampled_from_offset: int) -> bool:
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
            if int.from_bytes(front[_OFFSET], "big", signed=True) >= sampled_from_offset:
                self.unread_bytes += max(0, size - position)
                break
        return False

    def notices(self) -> list[str]:
        """State what the check has and has not read."""
        notices = []
        if self.reads_all:
            notices.append(f"the message format check read the headers of {self.batch_count:,} batches")
        if self.unread_bytes and self.is_takeover:
            notices.append(
                f"the message format check read only the first batch of each segment, and not the other {self.unread_bytes:,} bytes; "
                "if message.format.version was ever lowered below 0.11, repeat the command with --check-all-batches"
            )
        if self.damaged:
            notices.append(f"the message format check could not read past an invalid or incomplete batch: {listed(self.damaged)}")
        return notices


def log_names(filesystem: FileSystem, path: str) -> list[str]:
    """The partition logs in a log directory, including those that are moving into it."""
    names = sorted(set(filesystem.list_directories(path)) - {f"{METADATA_TOPIC_NAME}-0"})
    return [name for name in names if parse_log_directory_name(name) is not None or name.endswith(FUTURE_DIRECTORY_SUFFIX)]


def segments_of(filesystem: FileSystem, directory: str) -> list[str]:
    """The paths of a log's segments in order, including those that compaction is about to swap in."""
    try:
        names = sorted(filesystem.list_names(directory))
    except FileNotFoundError:
        # A running broker may delete the log at any time.
        return []
    return [f"{directory}/{name}" for name in names if name.removesuffix(SWAP_SUFFIX).endswith(LOG_SUFFIX)]


def leader_epochs_of(filesystem: FileSystem, directory: str) -> list[EpochStart]:
    try:
        return read_epoch_checkpoint(filesystem, f"{directory}/{LEADER_EPOCH_CHECKPOINT}")
    except CorruptCheckpoint:
        # The checkpoint is rebuilt from the segments when the log is opened.
        return []
