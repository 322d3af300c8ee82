"""The latest row of each key of a Debezium table at some offsets, and what is known to be wrong with them. Or the rows of a view."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Protocol, final

import msgspec
import numpy as np
import pyarrow as pa

from odradek.changes.differences import Cause, marks_of, tag_of, version_of
from odradek.changes.versions import Versions
from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.run import BATCH_ROWS, Run
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.columnar.arrays import arrow_of, concatenated, numbers_of
from odradek.sql.engines.columnar.block_files import BlockFile
from odradek.sql.engines.columnar.block_rows import HAS_ROW, KEY, BlockRows, Getter
from odradek.sql.engines.columnar.block_search import BlockSearch, Entry, OpenBlocks, Unverified
from odradek.sql.engines.columnar.blocks import BLOCK_BYTES, TIMESTAMP, Block, following, key_order
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.engines.columnar.table_index import TableIndex
from odradek.sql.engines.columnar.table_layout import TAG, TableLayout
from odradek.sql.engines.upgrades import unfit_column
from odradek.sql.engines.views.indexes import IndexColumns
from odradek.sql.errors import IncompleteChange, SqlError
from odradek.sql.faults import IncompleteResult
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.change_rows import ChangeRows, declared_copy
from odradek.sql.language.types.sql_types import Row

# Ascending, disjoint ranges of stored keys, without their ends.
KeyRanges = Sequence[tuple[bytes, bytes]]


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    """What the applied records have left besides their rows. It is stored. Offsets and positions are by partition."""

    # The next offset to apply, and the one after the last record.
    offsets: dict[int, int]
    record_ends: dict[int, int]
    # The log position of the last event.
    positions: dict[int, int] = {}
    versions: str = ""
    # The number of rows of every tag so far. A block stores a tag as its index here. The empty tag is not counted.
    tags: dict[str, int] = msgspec.field(default_factory=lambda: {"": 0})
    # By tag, why the values of the first such row did not fit.
    reasons: dict[str, list[str]] = {}
    # The column of each of those. Release 0.5 did not store it.
    reason_columns: dict[str, list[str]] = {}
    # By upper-case name, offsets before which no event has the field.
    field_starts: dict[str, dict[int, int]] = {}
    # Offsets before which every record was readable, if a later one was not.
    unreadable_from: dict[int, int] | None = None
    # The partition, offset, timestamp, key and value of the last record with a value.
    last_event: tuple[int, int, int, bytes | None, bytes] | None = None


class IndexRequests(Protocol):
    """What a reader can ask of a table's writer. See `IndexUpkeep`."""

    def request(self, columns: IndexColumns) -> None: ...

    def discard(self, columns: IndexColumns, error: SqlError) -> None: ...

    def lease(self, columns: IndexColumns) -> object:
        """Keep an index, even without a definition, for as long as the result exists."""

    def is_leased(self, columns: IndexColumns) -> bool: ...


@final
class TableSnapshot:
    """It is immutable, and keeps its files. Any thread may read it. Reads raise DamagedCopy."""

    def __init__(
        self,
        layout: TableLayout,
        blocks: Sequence[Block],
        progress: Progress,
        indexes: Mapping[IndexColumns, TableIndex] | None = None,
        index_requests: IndexRequests | None = None,
    ) -> None:
        self.indexes = indexes or {}
        self.index_requests = index_requests
        self.layout = layout
        self.blocks = blocks
        self.progress = progress
        self.source = layout.source
        self.offsets = progress.offsets
        self.versions = progress.versions
        self.tag_counts = {tag: count for tag, count in progress.tags.items() if count}
        self.row_count = sum(self.tag_counts.values())

    def with_progress(self, progress: Progress) -> TableSnapshot:
        return TableSnapshot(self.layout, self.blocks, progress, self.indexes, self.index_requests)

    @cached_property
    def search(self) -> BlockSearch:
        return BlockSearch(self.blocks)

    @cached_property
    def last_event(self) -> ConsumerRecord | None:
        fields = self.progress.last_event
        return None if fields is None else ConsumerRecord(self.source.topic, *fields)

    def report(self, used: Collection[str], ends: Mapping[int, int], formats: Formats, run: Run) -> None:
        """Report the faults that concern these columns, after all records up to `ends` were applied."""
        if self.source.view is not None:
            return
        tags = self._relevant_tags(used)
        counts: Counter[str] = Counter()
        for tag, count in self.tag_counts.items():
            counts[tags[tag]] += count
        reader = ChangeRows(self.source, formats, used, lambda *_: None)
        reader.events.versions = Versions(self.versions)
        reader.events.next_offsets = self.progress.record_ends
        reader.events.note_ends(ends)
        for warning in reader.warnings(counts, self._count_until):
            run.report_fault(warning)
        name = self.source.name
        for tag, reasons in self.progress.reasons.items():
            unfit = [column for cause, column in marks_of(tags[tag]) if cause is Cause.UNFIT]
            columns = self.progress.reason_columns.get(tag) or map(unfit_column, reasons)
            shown = [reason for reason, column in zip(reasons, columns, strict=True) if column in unfit]
            for _ in range(self.tag_counts[tag]) if shown else ():
                run.report_unreadable(name, f"Rows of {name} with a value that cannot be read", shown[-1])

    def has_faults(self, formats: Formats) -> bool:
        """Whether a query of all columns would report anything."""
        try:
            self.report(self.layout.names, self.offsets, formats, Run(rejects_faults=True))
        except IncompleteResult, IncompleteChange:
            return True
        return self.progress.unreadable_from is not None

    def _relevant_tags(self, used: Collection[str]) -> dict[str, str]:
        """Map each tag to the one that a reader of only these columns would have found."""
        relevant = declared_copy(self.source, used).columns or ()
        return {tag: tag_of(version_of(tag), [mark for mark in marks_of(tag) if mark[1] in relevant]) for tag in self.progress.tags}

    def _count_until(self, version_id: str, time_ms: int) -> int:
        has_version = np.array([bool(tag) and tag.startswith(version_id) for tag in self.progress.tags])
        count = 0
        for block in self.blocks:
            if block.oldest_ms <= time_ms:
                tags, timestamps = block.only_live(block.read().select([TAG, TIMESTAMP])).columns
                count += int(np.count_nonzero(has_version[numbers_of(tags, np.int32)] & (numbers_of(timestamps) <= time_ms)))
        return count

    def verify(self, key_ranges: KeyRanges, check: Callable[[], None]) -> None:
        """Find damage before a read has returned any rows."""
        for block in self.blocks:
            if isinstance(block.content, BlockFile) and _overlapping(key_ranges, block):
                check()
                block.content.verify()

    def select(self, names: Sequence[str], key_ranges: KeyRanges) -> Iterator[ColumnBatch]:
        """Parts with few rows are combined and sorted, so a small result is one batch in key order."""
        stored_names = [self.layout.stored_names[name] for name in names]
        small: list[pa.RecordBatch] = []
        for block in sorted(self.blocks, key=attrgetter("first")):
            ranges = _overlapping(key_ranges, block)
            if not ranges:
                continue
            opened = block.open()
            batch, keys = opened.batch, opened.keys
            bounds = [(keys.search(start), keys.search(end)) for start, end in ranges]
            is_small = sum(end - start for start, end in bounds) < BATCH_ROWS
            wanted = [*stored_names, HAS_ROW, *self.layout.extra_names]
            if is_small:
                wanted.append(KEY)
            rows = concatenated([block.only_live(self.layout.select(batch[start:end], wanted), start) for start, end in bounds])
            if self.layout.extra_names:
                self._check_storable(rows, names)
            # For a small part, this also ends the reference to the mapped file.
            if is_small or rows.column(HAS_ROW).false_count:
                rows = rows.filter(rows.column(HAS_ROW))
            if len(rows) and not is_small:
                yield ColumnBatch(len(rows), rows.columns[: len(names)])
            elif len(rows):
                small.append(rows)
            if sum(map(len, small)) >= BATCH_ROWS or sum(part.get_total_buffer_size() for part in small) >= BLOCK_BYTES:
                yield ColumnBatch(sum(map(len, small)), _in_key_order(small).columns[: len(names)])
                small = []
        if small:
            yield ColumnBatch(sum(map(len, small)), _in_key_order(small).columns[: len(names)])

    def _check_storable(self, rows: pa.RecordBatch, names: Sequence[str]) -> None:
        for name in names:
            if self.layout.unstorable_values(rows, name):
                message = f"A value does not fit its type: the column {name} of {self.source.name} is {self.layout.type_of(name)}."
                raise UnstorableValue(message, hint="Cast the expression to a wider type.")

    def get(self, key: Row, names: Sequence[str], *, may_verify: bool) -> list[Row] | None:
        """Return the row with this key, if any. None means that a file has to be verified first, which is too slow for the event loop."""
        try:
            entry = self.search.find(self.layout.stored_key(key), OpenBlocks(may_verify))
        except Unverified:
            return None
        return [] if entry is None else self.rows_at([entry], names)

    def rows_at(self, entries: Sequence[Entry], names: Sequence[str]) -> list[Row]:
        """Return these columns of the rows that `search` has found."""
        getters_by_block: dict[BlockRows, list[Getter]] = {}
        found: list[Row] = []
        for rows, run in groupby(entries, itemgetter(1)):
            getters = getters_by_block.get(rows)
            if getters is None:
                getters = getters_by_block[rows] = self.layout.getters(rows, names)
            numbers = [entry[2] for entry in run]
            found += zip(*[map(get, numbers) for get in getters], strict=True) if getters else [()] * len(numbers)
        return found


def _overlapping(key_ranges: KeyRanges, block: Block) -> KeyRanges:
    first = bisect_right(key_ranges, block.first, key=itemgetter(1))
    return key_ranges[first : bisect_left(key_ranges, following(block.last), key=itemgetter(0))]


def _in_key_order(sorted_parts: Sequence[pa.RecordBatch]) -> pa.RecordBatch:
    rows = concatenated(sorted_parts)
    return rows if len(sorted_parts) == 1 else rows.take(arrow_of(key_order(rows)))
