"""One Parquet file, written in row groups, that exists under its name only when it is whole.

A local file is written as `NAME.partial`, then flushed and renamed. In an object store, nothing exists until the upload completes.
Records wait in memory until a row group is full, which bounds what a table of any size needs.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, final

import pyarrow as pa
from pyarrow import parquet

from odradek.tables.destination import Destination
from odradek.tables.durable_files import publish

# A query reads and skips row groups as a whole; engines work best with some hundred thousand rows or some dozen megabytes.
ROW_GROUP_BYTES_MAX: Final = 64 << 20
ROW_GROUP_ROWS_MAX: Final = 1 << 20
COMPRESSION: Final = "zstd"
_PARTIAL_SUFFIX: Final = ".partial"


@final
class ParquetFile:
    """`write` any number of times, then `finish` or `abandon`. Everything blocks, and raises OSError where the file system refuses."""

    def __init__(self, destination: Destination, schema: pa.Schema) -> None:
        self._destination = destination
        self._path = destination.path + (_PARTIAL_SUFFIX if destination.is_local else "")
        self._stream = destination.filesystem.open_output_stream(self._path)
        self._writer = parquet.ParquetWriter(self._stream, schema, compression=COMPRESSION)
        self._waiting: list[pa.Table] = []
        self._waiting_bytes = 0
        self._waiting_rows = 0

    @property
    def size(self) -> int:
        """Bytes that were written so far; what waits is not counted."""
        return int(self._stream.tell())

    def write(self, table: pa.Table) -> None:
        """Add these rows."""
        self._waiting.append(table)
        self._waiting_bytes += table.nbytes
        self._waiting_rows += len(table)
        if self._waiting_bytes >= ROW_GROUP_BYTES_MAX or self._waiting_rows >= ROW_GROUP_ROWS_MAX:
            self._write_row_group()

    def finish(self, notes: Mapping[str, str]) -> int:
        """End the file, with `notes` in its metadata, and give it its name; returns its size."""
        self._write_row_group()
        self._writer.add_key_value_metadata(dict(notes))
        self._writer.close()
        size = self.size
        self._stream.close()
        if self._path != self._destination.path:
            publish(Path(self._path), Path(self._destination.path))
        return size

    def abandon(self) -> None:
        """Leave nothing behind."""
        with suppress(OSError, pa.ArrowException):
            self._writer.close()
        with suppress(OSError):
            # An upload that is closed becomes an object, even one that is not whole.
            self._stream.close()
        with suppress(OSError):
            self._destination.filesystem.delete_file(self._path)

    def _write_row_group(self) -> None:
        if not self._waiting_rows:
            return
        rows = pa.concat_tables(self._waiting)
        self._waiting, self._waiting_bytes, self._waiting_rows = [], 0, 0
        self._writer.write_table(rows, row_group_size=len(rows))
