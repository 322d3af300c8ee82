"""Stores the result of a materialized view as snapshots, which are read like those of a followed table.

The rows are only a cache of a function of the view's inputs. A checkpoint that is damaged or belongs to other columns is ignored.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.columnar import checkpoints
from odradek.sql.engines.columnar.arrays import arrow_of, concatenated
from odradek.sql.engines.columnar.block_files import FILE_BYTES_MIN, BlockFile, CopyDirectory, DamagedCopy
from odradek.sql.engines.columnar.blocks import BLOCK_ROWS, Block
from odradek.sql.engines.columnar.checkpoints import ViewImage
from odradek.sql.engines.columnar.differences import block_difference
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder, IndexUpkeep
from odradek.sql.engines.columnar.table_index import TableIndex, indexed_rows
from odradek.sql.engines.columnar.table_layout import ALL_KEYS
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.columnar.view_draft import ViewDraft
from odradek.sql.engines.columnar.view_layout import PACKED, ViewLayout, has_packed_rows
from odradek.sql.engines.columnar.view_results import ResultMismatch, ResultWriter
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.indexes import IndexColumns
from odradek.sql.engines.views.plan import ResultStep
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.types.sql_types import Row

log = logging.getLogger("odradek.sql")

_WRITTEN_ROWS_MAX: Final = 16_384


class Loaded(NamedTuple):
    """What was saved with the rows. Its files have yet to be verified."""

    note: bytes
    others: Mapping[str, Sequence[Block]]
    attachment: BlockFile | None


@final
class ViewWriter:
    """One thread at a time may use it. The methods block, and raise NoSpace and DamagedCopy. `snapshot` is unchanged after an error.

    A write returns the same snapshot if it has changed no row and no index.
    """

    def __init__(self, sink: Source, step: ResultStep, directory: CopyDirectory, index_builder: IndexBuilder) -> None:
        self._layout = ViewLayout(sink)
        self._step = step
        self._directory = directory
        self._upkeep = IndexUpkeep(index_builder, directory)
        self._next_serial = 0
        # The rows of the result that are missing, because another one has the same key. Its inputs then violate their primary keys.
        self.hidden_count = 0
        self.snapshot = self._attached([], {})

    def apply(self, changes: list[Change], now_ms: int) -> TableSnapshot:
        """Raises ResultMismatch, after which the caller has to `replace` the rows."""
        return self.apply_parts([changes], now_ms)

    def apply_parts(self, parts: Iterable[list[Change]], now_ms: int) -> TableSnapshot:
        """Like `apply`, with one part in memory at a time. No snapshot has only some of the parts."""
        draft = self._draft(self.snapshot.blocks)
        for changes in filter(None, parts):
            if self.hidden_count:
                raise ResultMismatch(self._layout.source.name)
            ResultWriter(self._layout, self._step, draft, now_ms).apply(changes)
        return self._commit(draft)

    def replace(self, batches: Iterable[ColumnBatch | list[Change]], now_ms: int) -> TableSnapshot:
        """A row that the view already has keeps its ROWTIME."""
        draft = self._draft([])
        result = ResultWriter(self._layout, self._step, draft, now_ms)
        result.add_all(batches)
        draft.keep_equal_rows(self.snapshot.blocks)
        self._commit(draft)
        self.hidden_count = result.hidden_count
        return self.snapshot

    def write(self, rows: Iterable[tuple[Row, Row | None, int]]) -> TableSnapshot:
        """Apply keys with their values and timestamps, as a topic has them. None deletes a key."""
        layout, draft, remaining = self._layout, self._draft(self.snapshot.blocks), iter(rows)
        while page := list(islice(remaining, _WRITTEN_ROWS_MAX)):
            latest = {layout.stored_key(key): (key, values, timestamp_ms) for key, values, timestamp_ms in page}
            draft.remove([stored_key for stored_key, (_, values, _) in latest.items() if values is None])
            added = {stored_key: key + values for stored_key, (key, values, _) in latest.items() if values is not None}
            if added:
                timestamps_ms = arrow_of(np.array([latest[stored_key][2] for stored_key in added], np.int64))
                draft.put(pa.array(list(added), pa.binary()), layout.arrays(list(added.values())), timestamps_ms)
        return self._commit(draft)

    def redefine(self, sink: Source) -> TableSnapshot:
        """Continue under a definition with the same column types in the same order."""
        if sink is not self._layout.source:
            layout = ViewLayout(sink)
            assert _types_of(layout) == _types_of(self._layout), "other types need a new writer"
            self._layout = layout
            self.snapshot = self._attached(self.snapshot.blocks, self.snapshot.indexes)
        return self.snapshot

    @property
    def has_index_changes(self) -> bool:
        """Whether `commit_indexes` would adopt or drop an index."""
        return self._upkeep.has_changes(self.snapshot)

    def commit_indexes(self) -> TableSnapshot:
        return self._commit(self._draft(self.snapshot.blocks))

    def _draft(self, blocks: Sequence[Block]) -> ViewDraft:
        return ViewDraft(self._layout, blocks, self._next_serial, self._store)

    def _store(self, batch: pa.RecordBatch) -> pa.RecordBatch | BlockFile:
        if batch.get_total_buffer_size() < FILE_BYTES_MIN:
            return batch
        return self._directory.write(batch if has_packed_rows(batch) else batch.drop_columns(PACKED))

    def _commit(self, draft: ViewDraft) -> TableSnapshot:
        snapshot = self.snapshot
        if draft.blocks is snapshot.blocks and not self.has_index_changes:
            return snapshot
        indexes = snapshot.indexes
        if indexes and draft.blocks is not snapshot.blocks:
            indexes = self._updated_indexes(draft.blocks)
        self._next_serial = draft.next_serial
        self.snapshot = self._attached(draft.blocks, self._upkeep.settled(indexes, self._layout, draft.blocks), is_checked=True)
        return self.snapshot

    def _updated_indexes(self, blocks: Sequence[Block]) -> Mapping[IndexColumns, TableIndex]:
        layout, snapshot = self._layout, self.snapshot
        changed = block_difference(layout, layout, snapshot.blocks, blocks)
        if changed.count > BLOCK_ROWS:
            return self._upkeep.caught_up(snapshot, changed.removed, changed.added)
        names = sorted({name for index in snapshot.indexes.values() for name in index.names})
        removed = [indexed_rows(layout, names, block.read(), block.live_rows()) for block in changed.removed]
        added = [indexed_rows(layout, names, block.read(), block.live_rows()) for block in changed.added]
        if not removed and not added:
            return snapshot.indexes
        empty = [(removed or added)[0].slice(0, 0)]
        return self._upkeep.updated(snapshot, concatenated(removed or empty), concatenated(added or empty))

    def _attached(self, blocks: Sequence[Block], indexes: Mapping[IndexColumns, TableIndex], *, is_checked: bool = False) -> TableSnapshot:
        """Unless `is_checked`, this drops the indexes whose columns have changed."""
        row_count = sum([block.live_count for block in blocks])
        progress = Progress(offsets={}, record_ends={}, tags={"": 0, "row": row_count})
        return self._upkeep.attach(TableSnapshot(self._layout, blocks, progress, indexes, self._upkeep if is_checked else None))

    def image(self) -> ViewImage:
        """For `checkpoints.save_view`, which any thread may then call."""
        return ViewImage(self.snapshot, _types_of(self._layout), self._next_serial, self.hidden_count)

    def load(self) -> Loaded | None:
        """Call this once, before any write. Return None if the view starts empty."""
        try:
            state = checkpoints.load_view(self._directory)
            if state is None:
                return None
            if state.types == _types_of(self._layout):
                loaded = self._attached(state.blocks, checkpoints.indexes_of(state, self._upkeep))
                loaded.verify(ALL_KEYS, lambda: None)
                self.snapshot, self._next_serial, self.hidden_count = loaded, state.next_serial, state.hidden_count
                return Loaded(state.note, {name: rows.blocks for name, rows in state.others.items()}, state.attachment)
        except DamagedCopy as error:
            log.warning(
                "the copy of a table is rebuilt",
                extra={"table": self._layout.source.name, "reason": error.message, "help": "check the disk of state.dir"},
            )
        self.discard()
        return None

    def discard(self) -> None:
        """Remove all rows and the checkpoint."""
        self._directory.remove_checkpoint()
        self.hidden_count = 0
        self.snapshot = self._attached([], {})

    def close(self) -> None:
        """Stop building indexes. The caller closes or removes the directory."""
        self._upkeep.close()


def _types_of(layout: ViewLayout) -> list[str]:
    return [f"{column.part} {column.type}" for column in layout.columns]
