"""Exports a topic to one file, or to a directory with files per partition that a later export can continue.

Like log segments, the files in a directory are named after their first offset. Their metadata holds the next offset, so that a later export
resumes without gaps or duplicates. All files in a directory have the same columns.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, final

import pyarrow as pa
from pyarrow import parquet

from odradek.tables.destination import TABLE_SUFFIX, Destination
from odradek.tables.durable_files import make_directories
from odradek.tables.log_position import LogPosition
from odradek.tables.parquet_file import ParquetFile

# A partition rolls over to a new file at this size.
FILE_BYTES_MAX: Final = 512 << 20
NEXT_OFFSET_NOTE: Final = "odradek.next_offset"
LEADER_EPOCHS_NOTE: Final = "odradek.leader_epochs"
HISTORY_NOTE: Final = "odradek.history"
TOPIC_NOTE: Final = "odradek.topic"
_NAME: Final = re.compile(r"(?P<topic>.+)-(?P<partition>\d+)-(?P<offset>\d{20})" + re.escape(TABLE_SUFFIX))


class ForeignFiles(Exception):
    """The directory has Parquet files that do not belong to this topic."""


@final
class TopicFiles:
    """Writes a topic's partitions one after another, each in offset order."""

    def __init__(
        self, destination: Destination, topic: str, schema: pa.Schema, history_at: Callable[[int, int], str] | None = None
    ) -> None:
        """`history_at` returns the log history to store with a partition's next offset."""
        self._history_at = history_at
        self._destination = destination
        self._topic = topic
        self._schema = schema
        self._open: ParquetFile | None = None
        self._partition: int | None = None
        self._position = LogPosition(0)
        self._finished: list[Destination] = []
        self._file = destination
        self.bytes_written = 0
        if destination.is_file:
            # An empty topic still produces a file.
            self._open = ParquetFile(destination, schema)
        elif destination.is_local:
            make_directories(Path(destination.path))
        else:
            destination.filesystem.create_dir(destination.path)

    @property
    def files_count(self) -> int:
        return len(self._finished)

    def write(self, partition: int, first_offset: int, next_offset: int, table: pa.Table, batches: bytes = b"") -> None:
        """Add the records of a partition from `first_offset` to before `next_offset`; there can be fewer than that, or none.

        `batches` are the fetched batches that they come from. Their leader epochs let a resumed export detect log truncation.
        """
        before = self._position if partition == self._partition else LogPosition(first_offset)
        if not self._destination.is_file and (partition != self._partition or (self._open and self._open.size >= FILE_BYTES_MAX)):
            self._finish_file()
            name = f"{self._topic}-{partition}-{first_offset:020}{TABLE_SUFFIX}"
            self._file = self._destination.below(name)
            self._open = ParquetFile(self._file, self._schema)
        assert self._open is not None
        self._partition, self._position = partition, before.after(batches, next_offset)
        self._open.write(table)

    def finish(self) -> None:
        """Complete the last file."""
        self._finish_file()

    def abandon(self) -> None:
        """Discard the incomplete file, and keep the completed ones."""
        if self._open is not None:
            self._open.abandon()
            self._open = None

    def discard(self) -> None:
        """Delete all files of this writer, the latest first, so that an interruption leaves a directory that can be resumed."""
        self.abandon()
        while self._finished:
            file = self._finished.pop()
            file.filesystem.delete_file(file.path)

    def _finish_file(self) -> None:
        if self._open is None:
            return
        notes = {TOPIC_NOTE: self._topic}
        if not self._destination.is_file:
            notes[NEXT_OFFSET_NOTE] = str(self._position.next_offset)
            notes[LEADER_EPOCHS_NOTE] = self._position.epochs_text
            if self._history_at is not None and self._partition is not None:
                notes[HISTORY_NOTE] = self._history_at(self._partition, self._position.next_offset)
        self.bytes_written += self._open.finish(notes)
        self._finished.append(self._file)
        self._open = None


@final
class ExistingFiles:
    """The files of an earlier export in a directory."""

    def __init__(self, directory: Destination, topic: str) -> None:
        """Raises ForeignFiles, or OSError if a file cannot be read."""
        last_by_partition: dict[int, str] = {}
        for name in directory.tables():
            found = _NAME.fullmatch(name)
            if found is None or found["topic"] != topic:
                raise ForeignFiles(name)
            # Names are sorted, so the last one of a partition has its greatest offset.
            last_by_partition[int(found["partition"])] = name
        metadata = {
            partition: parquet.read_metadata(directory.below(name).path, filesystem=directory.filesystem)
            for partition, name in last_by_partition.items()
        }
        self.positions: Mapping[int, LogPosition] = {partition: _position(one.metadata) for partition, one in metadata.items()}
        self.next_offsets: Mapping[int, int] = {partition: position.next_offset for partition, position in self.positions.items()}
        # Empty for files that were written without one.
        self.histories = {partition: one.metadata.get(HISTORY_NOTE.encode(), b"").decode() for partition, one in metadata.items()}
        self.schema: pa.Schema | None = next((one.schema.to_arrow_schema() for one in metadata.values()), None)


def _position(notes: Mapping[bytes, bytes]) -> LogPosition:
    return LogPosition.parse(notes[NEXT_OFFSET_NOTE.encode()].decode(), notes.get(LEADER_EPOCHS_NOTE.encode(), b"").decode())
