"""Writes one Parquet file in row groups. The file appears under its final name only when it is complete.

A local file is written as `NAME.partial`, then flushed and renamed. In an object store, nothing exists until the upload completes. Only one
row group is buffered, which bounds the memory for a table of any size.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, final

import pyarrow as pa
from pyarrow import parquet

from odradek.tables.destination import Destination
from odradek.tables.durable_files import publish

# Queries read or skip whole row groups. Engines work best with hundreds of thousands of rows or tens of megabytes per group.
ROW_GROUP_BYTES_MAX: Final = 64 << 20
ROW_GROUP_ROWS_MAX: Final = 1 << 20
COMPRESSION: Final = "zstd"
_PARTIAL_SUFFIX: Final = ".partial"


@final
class ParquetStream:
    """Writes tables to a binary stream in row groups. All methods block."""

    def __init__(self, stream: Any, schema: pa.Schema) -> None:
        self._writer = parquet.ParquetWriter(stream, schema, compression=COMPRESSION)
        self._waiting: list[pa.Table] = []
        self._waiting_bytes = 0
        self._waiting_rows = 0

    def write(self, table: pa.Table) -> None:
        """Add these rows."""
        self._waiting.append(table)
        self._waiting_bytes += table.nbytes
        self._waiting_rows += len(table)
        if self._waiting_bytes >= ROW_GROUP_BYTES_MAX or self._waiting_rows >= ROW_GROUP_ROWS_MAX:
            self._write_row_group()

    def finish(self, notes: Mapping[str, str]) -> None:
        """Write the last rows, and the footer with `notes` in its metadata."""
        self._write_row_group()
        self._writer.add_key_value_metadata(dict(notes))
        self._writer.close()

    def abandon(self) -> None:
        with suppress(OSError, pa.ArrowException):
            self._writer.close()

    def _write_row_group(self) -> None:
        if not self._waiting_rows:
            return
        rows = pa.concat_tables(self._waiting)
        self._waiting, self._waiting_bytes, self._waiting_rows = [], 0, 0
        self._writer.write_table(rows, row_group_size=len(rows))


@final
class ParquetFile:
    """Call `write` any number of times, then `finish` or `abandon`. All methods block, and raise OSError on file system errors."""

    def __init__(self, destination: Destination, schema: pa.Schema) -> None:
        self._destination = destination
        self._path = destination.path + (_PARTIAL_SUFFIX if destination.is_local else "")
        self._stream = destination.filesystem.open_output_stream(self._path)
        self._writer = ParquetStream(self._stream, schema)

    @property
    def size(self) -> int:
        """The bytes written so far, excluding buffered rows."""
        return int(self._stream.tell())

    def write(self, table: pa.Table) -> None:
        """Add these rows."""
        self._writer.write(table)

    def finish(self, notes: Mapping[str, str]) -> int:
        """Complete the file with `notes` in its metadata, give it its final name, and return its size."""
        self._writer.finish(notes)
        size = self.size
        self._stream.close()
        if self._path != self._destination.path:
            publish(Path(self._path), Path(self._destination.path))
        return size

    def abandon(self) -> None:
        """Discard the incomplete file."""
        self._writer.abandon()
        with suppress(OSError):
            # Closing an upload creates the object even if it is incomplete, so it is deleted below.
            self._stream.close()
        with suppress(OSError):
            self._destination.filesystem.delete_file(self._path)
