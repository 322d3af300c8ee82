"""A map from keys to rows, stored as Arrow batches in the order of the keys.

A *chunk* is an immutable batch for one range of keys, and the changes that it lacks so far. A merge replaces the batch, so a reader keeps
seeing the rows from when it started. The last column of a batch has the keys.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.run import size_of_all
from odradek.sql.engines.columnar.space import CopySpace, NoSpace
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.views.encoding import pack
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import Row, SqlType

CHUNK_ROWS: Final = 65_536
CHUNK_BYTES: Final = 4 << 20
# The memory for changes that are not merged. Each merge rewrites a batch, so a load in random key order needs many changes per merge.
PENDING_BYTES_MAX: Final = 64 << 20
# Arrow stores these without any conversion.
_EXACT_STORAGES: Final = ("BOOLEAN", "BIGINT", "VARCHAR", "BLOB")


class UnstorableValue(SqlError):
    """Arrow cannot hold a value, such as text with half a surrogate pair."""


class BatchRange(NamedTuple):
    """Some rows of a stored batch. Unlike a slice, it keeps the batch counted in its `CopySpace`."""

    batch: pa.RecordBatch
    start: int
    end: int


@final
class _Chunk:
    def __init__(self, batch: pa.RecordBatch) -> None:
        self.batch = batch
        # None deletes a key.
        self.pending: dict[bytes, Row | None] = {}
        self.pending_bytes = 0
        self._count = len(batch)
        if self._count:
            _, offsets, data = batch.columns[-1].buffers()
            self._offsets = memoryview(offsets).cast("i")
            self._data = memoryview(data)

    def key_at(self, position: int) -> bytes:
        return self._data[self._offsets[position] : self._offsets[position + 1]].tobytes()

    def search(self, key: bytes) -> tuple[int, bool]:
        """Return the position of the first key that is not smaller, and whether it is equal."""
        if not self._count or key > self.key_at(self._count - 1):
            return self._count, False
        position = bisect_left(range(self._count), key, key=self.key_at)
        return position, self.key_at(position) == key


@final
class ColumnCopy:
    """One thread at a time may use it. The methods raise NoSpace and UnstorableValue, after which it cannot be read.

    With `is_verbatim`, a value is also unstorable if it would return in another form, such as a decimal with another scale.
    """

    def __init__(self, types: Sequence[SqlType], space: CopySpace, *, is_verbatim: bool = False) -> None:
        self._storages = [storage_of(sql_type) for sql_type in types]
        self._space = space
        self._is_verbatim = is_verbatim
        self._chunks = [_Chunk(self._new_batch({}))]
        # The lowest key that belongs into each chunk.
        self._starts = [b""]

    def get(self, key: bytes, columns: Sequence[int]) -> Row | None:
        chunk = self._chunks[self._index_of(key)]
        if key in chunk.pending:
            row = chunk.pending[key]
            return None if row is None else tuple(row[column] for column in columns)
        position, is_found = chunk.search(key)
        if not is_found:
            return None
        return tuple(self._storages[column].load(chunk.batch.column(column)[position].as_py()) for column in columns)

    def write(self, changes: Mapping[bytes, Row | None]) -> None:
        if not changes:
            return
        change_bytes = size_of_all(list(changes.items())) // len(changes)
        for key, row in changes.items():
            chunk = self._chunks[self._index_of(key)]
            chunk.pending[key] = row
            chunk.pending_bytes += change_bytes
        self.limit_pending(PENDING_BYTES_MAX)

    def limit_pending(self, bytes_max: int) -> None:
        """Merge the chunks with the most changes, until the other changes fit into this much memory."""
        while self._chunks:
            sizes = [chunk.pending_bytes for chunk in self._chunks]
            fullest = sizes.index(max(sizes))
            if sum(sizes) <= bytes_max and len(self._chunks[fullest].pending) < CHUNK_ROWS:
                return
            self._merge(fullest)

    def batches(self) -> list[pa.RecordBatch]:
        assert self._chunks, "a copy that ran out of space is discarded"
        self._merge_all(range(len(self._chunks)))
        return [chunk.batch for chunk in self._chunks if len(chunk.batch)]

    def between(self, start: bytes, end: bytes) -> list[BatchRange]:
        """Return the rows with start <= key < end."""
        assert self._chunks, "a copy that ran out of space is discarded"
        self._merge_all(range(self._index_of(start), self._index_of(end) + 1))
        chunks = self._chunks[self._index_of(start) : self._index_of(end) + 1]
        ranges = [BatchRange(chunk.batch, chunk.search(start)[0], chunk.search(end)[0]) for chunk in chunks]
        return [rows for rows in ranges if rows.start < rows.end]

    def _index_of(self, key: bytes) -> int:
        return bisect_right(self._starts, key) - 1

    def _merge_all(self, indexes: range) -> None:
        # A merge moves only the later chunks.
        for index in reversed(indexes):
            if self._chunks[index].pending:
                self._merge(index)

    def _merge(self, index: int) -> None:
        chunk = self._chunks[index]
        new_rows: dict[bytes, Row] = {}
        new_positions, replaced_positions = [], []
        for key in sorted(chunk.pending):
            position, is_found = chunk.search(key)
            if is_found:
                replaced_positions.append(position)
            row = chunk.pending[key]
            if row is not None:
                new_rows[key] = row
                new_positions.append(position)
        both = pa.Table.from_batches([chunk.batch, self._new_batch(new_rows)]).combine_chunks()
        order = np.arange(len(chunk.batch))
        order[replaced_positions] = -1
        order = np.insert(order, new_positions, np.arange(len(chunk.batch), len(both)))
        order = order[order >= 0]
        if not len(order):
            self._remove(index)
            return
        row_bytes = both.nbytes / len(both)
        piece_rows = max(1, min(CHUNK_ROWS, CHUNK_BYTES // row_bytes))
        bounds = np.linspace(0, len(order), math.ceil(len(order) / piece_rows) + 1, dtype=int)
        (whole,) = both.to_batches()
        try:
            pieces = [_Chunk(self._space.store(whole.take(order[start:end]))) for start, end in pairwise(bounds)]
        except NoSpace:
            # The error's traceback refers to this copy, and must not keep the space from other copies.
            del self._chunks[:]
            raise
        self._chunks[index : index + 1] = pieces
        self._starts[index + 1 : index + 1] = [piece.key_at(0) for piece in pieces[1:]]

    def _remove(self, index: int) -> None:
        if index == 0:
            self._chunks[0] = _Chunk(self._new_batch({}))
        else:
            del self._chunks[index], self._starts[index]

    def _new_batch(self, rows: Mapping[bytes, Row]) -> pa.RecordBatch:
        arrays = []
        for column, storage in enumerate(self._storages):
            values = [row[column] for row in rows.values()]
            try:
                array = storage.array(values)
            except SqlError as error:
                raise UnstorableValue(error.message, hint=error.hint) from error
            is_exact = storage.is_plain and storage.name in _EXACT_STORAGES
            if self._is_verbatim and not is_exact and pack(storage.values(array)) != pack(values):
                raise UnstorableValue("A value would change its form.")
            arrays.append(array)
        arrays.append(pa.array(list(rows), pa.binary()))
        return pa.RecordBatch.from_arrays(arrays, [str(number) for number in range(len(arrays))])
