"""An intermediate result that can be read several times. Beyond a limit, its batches are in a temporary file without a name."""

from __future__ import annotations

import os
import tempfile
import weakref
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, NamedTuple, final

import pyarrow as pa

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.worker import packed, unpacked


class _Stored(NamedTuple):
    row_count: int
    offset: int
    size_bytes: int


@final
class Spool:
    def __init__(self, batches: Iterable[ColumnBatch], directory: Path, memory_bytes_max: int) -> None:
        self._directory = directory
        self._parts: list[ColumnBatch | _Stored] = []
        self._file: IO[bytes] | None = None
        memory_bytes = 0
        for batch in batches:
            memory_bytes += sum(array.nbytes for array in batch.arrays)
            self._parts.append(self._stored(batch) if memory_bytes > memory_bytes_max else batch)
        if self._file is not None:
            self._file.flush()

    def _stored(self, batch: ColumnBatch) -> ColumnBatch | _Stored:
        if not batch.arrays:
            return batch
        if self._file is None:
            self._directory.mkdir(parents=True, exist_ok=True)
            self._file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115 - It lives as long as this object.
            weakref.finalize(self, self._file.close)
        data = packed(pa.table(batch.arrays, [str(index) for index in range(len(batch.arrays))]))
        offset = self._file.tell()
        self._file.write(data)
        return _Stored(batch.row_count, offset, len(data))

    def __iter__(self) -> Iterator[ColumnBatch]:
        for part in self._parts:
            if isinstance(part, _Stored):
                assert self._file is not None
                yield batch_of(unpacked(os.pread(self._file.fileno(), part.size_bytes, part.offset)))
            else:
                yield part


def batch_of(table: pa.Table) -> ColumnBatch:
    return ColumnBatch(len(table), [column.chunk(0) if column.num_chunks == 1 else column.combine_chunks() for column in table.columns])
