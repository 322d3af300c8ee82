"""Builds the indexes of followed tables when a read first needs them, and keeps them equal to their tables.

A reader requests an index. One thread builds it from a snapshot, while the table's writer continues. The writer's next commit applies the
difference between that snapshot and its own, and adopts the index. From then on each commit updates it.

An index is only a cache, and never fails a commit. One that is damaged, has no space, or is neither defined nor leased is dropped.
"""

from __future__ import annotations

import logging
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple, final

import pyarrow as pa

from odradek.base.backoff import Backoff
from odradek.sql.engines.columnar.block_files import CopyDirectory
from odradek.sql.engines.columnar.blocks import Block
from odradek.sql.engines.columnar.index_definitions import index_definitions
from odradek.sql.engines.columnar.space import NoSpace
from odradek.sql.engines.columnar.table_index import TableIndex, changed_row_count, index_signature
from odradek.sql.engines.columnar.table_layout import TableLayout
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.columnar.thread_memory import returning_memory
from odradek.sql.engines.views.indexes import IndexColumns, key_index_columns
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source

log = logging.getLogger("odradek.sql")

# One definition can have several indexes, which compare its text in different ways.
INDEXES_PER_TABLE_MAX: Final = 64
# The writer leaves a larger difference to the builder's thread.
ADOPTED_ROWS_MAX: Final = 20_000
_RETRIES_S: Final = Backoff(60.0, 3_600.0)

# After a start, the indexes that views had leased stay for this long, so that those views can lease them again.
_LEASE_GRACE_S: Final = 3_600.0


class _Lease:
    """It exists for as long as a view looks rows up in an index."""


class _Cancelled(Exception):
    """The table's copy was closed."""


class _Built(NamedTuple):
    """An index that the writer has yet to adopt, and the blocks of the table that it equals."""

    table_index: TableIndex
    table_blocks: Sequence[Block]


class _Failure(NamedTuple):
    delay_s: float
    retry_s: float


@final
class IndexBuilder:
    """The thread that builds one engine's indexes. A writer's owner polls `TableWriter.has_index_changes`."""

    def __init__(self, catalog: Callable[[], Catalog], now_s: Callable[[], float] = time.monotonic) -> None:
        self.catalog = catalog
        self.now_s = now_s
        self._thread = ThreadPoolExecutor(1, "sql indexes")

    def submit(self, work: Callable[[], None]) -> None:
        try:
            self._thread.submit(work)
        except RuntimeError:
            log.debug("an index is not built, because the engine is stopping")

    def close(self) -> None:
        """Close each table's upkeep first."""
        self._thread.shutdown(wait=False, cancel_futures=True)


@final
class IndexUpkeep:
    """The indexes of one table's copy. Any thread may call the methods for readers. The others belong to its writer."""

    def __init__(self, builder: IndexBuilder, directory: CopyDirectory) -> None:
        self._builder = builder
        self._directory = directory
        self._latest: TableSnapshot | None = None
        self._is_closed = False
        # It guards the next four attributes.
        self._lock = threading.Lock()
        # From the request of an index until its adoption or failure.
        self._requested: set[IndexColumns] = set()
        self._built: dict[IndexColumns, _Built] = {}
        self._discarded: set[IndexColumns] = set()
        self._failures: dict[IndexColumns, _Failure] = {}
        # A build holds it for as long as it may write files.
        self._building = threading.Lock()
        self._defined_by: tuple[Catalog, Source] | None = None
        self._defined: set[tuple[str, ...]] = set()
        self._leases: weakref.WeakValueDictionary[IndexColumns, _Lease] = weakref.WeakValueDictionary()
        self._grace_ends_s: dict[IndexColumns, float] = {}

    # Readers

    def request(self, columns: IndexColumns) -> None:
        """Start to build an index, unless it exists, is being built, or has failed recently. This does not block."""
        with self._lock:
            latest, failure = self._latest, self._failures.get(columns)
            if latest is None or columns in latest.indexes or columns in self._requested or not self._directory.budget.index_bytes_max:
                return
            if failure is not None and self._builder.now_s() < failure.retry_s:
                return
            self._requested.add(columns)
        self._builder.submit(lambda: self._build(columns, None))

    def lease(self, columns: IndexColumns) -> object:
        with self._lock:
            self._grace_ends_s.pop(columns, None)
            return self._leases.setdefault(columns, _Lease())

    def is_leased(self, columns: IndexColumns) -> bool:
        grace_end_s = self._grace_ends_s.get(columns)
        return columns in self._leases or (grace_end_s is not None and self._builder.now_s() < grace_end_s)

    def await_lease(self, columns: IndexColumns) -> None:
        """Keep a loaded index that a view had leased when it was saved."""
        with self._lock:
            if columns not in self._leases:
                self._grace_ends_s.setdefault(columns, self._builder.now_s() + _LEASE_GRACE_S)

    def discard(self, columns: IndexColumns, error: SqlError) -> None:
        """Drop an index that is damaged, or that a checkpoint has no space for. The next read requests a damaged one again."""
        if isinstance(error, NoSpace):
            self._fail(columns, error)
            return
        with self._lock:
            if columns in self._discarded:
                return
            self._discarded.add(columns)
        self._warn(columns, error)

    def close(self) -> None:
        """This waits until a running build has finished its current block."""
        self._is_closed = True
        with self._building, self._lock:
            self._latest = None
            self._built.clear()

    # The builder's thread

    def _build(self, columns: IndexColumns, earlier: _Built | None) -> None:
        with self._building, returning_memory():
            try:
                built = self._built_from_latest(columns, earlier)
            except _Cancelled:
                return
            except Exception as error:  # nothing else would report it
                self._fail(columns, error)
                return
            with self._lock:
                self._built[columns] = built

    def _built_from_latest(self, columns: IndexColumns, earlier: _Built | None) -> _Built:
        snapshot = self._latest
        if snapshot is None or self._is_closed:
            raise _Cancelled
        signature = index_signature(snapshot.layout, columns)
        if signature is None:
            raise SqlError("The table lacks one of its columns, or this server cannot compute the keys of its collation.")
        if len(snapshot.indexes) >= INDEXES_PER_TABLE_MAX:
            raise LimitExceeded(f"A table can have at most {INDEXES_PER_TABLE_MAX} built indexes.")
        self._directory.budget.check_index_space(0)
        if earlier is None or earlier.table_index.signature != signature:
            earlier = _Built(TableIndex(columns, signature), ())
        store = self._directory.store_index
        index = earlier.table_index.caught_up(snapshot.layout, earlier.table_blocks, snapshot.blocks, store, self._check)
        return _Built(index, snapshot.blocks)

    def _check(self) -> None:
        if self._is_closed:
            raise _Cancelled

    # The writer

    def attach(self, snapshot: TableSnapshot) -> TableSnapshot:
        """Make this the snapshot from which indexes are built. Return an equal one whose readers can request them."""
        if snapshot.index_requests is not self:
            indexes = snapshot.indexes.items()
            valid = {columns: index for columns, index in indexes if index.signature == index_signature(snapshot.layout, columns)}
            snapshot = TableSnapshot(snapshot.layout, snapshot.blocks, snapshot.progress, valid, self)
        with self._lock:
            self._latest = None if self._is_closed else snapshot
            self._requested.difference_update(snapshot.indexes)
        return snapshot

    def has_changes(self, snapshot: TableSnapshot) -> bool:
        """Whether a commit would adopt or drop an index."""
        return bool(self._built or self._discarded) or any(not self._is_defined(columns, snapshot.source) for columns in snapshot.indexes)

    def updated(self, snapshot: TableSnapshot, removed: pa.RecordBatch, added: pa.RecordBatch) -> dict[IndexColumns, TableIndex]:
        """Return the indexes after a commit of these `indexed_rows`."""
        return self._changed(snapshot, lambda index: index.updated(snapshot.layout, removed, added, self._directory.store_index))

    def caught_up(self, snapshot: TableSnapshot, removed: Sequence[Block], added: Sequence[Block]) -> dict[IndexColumns, TableIndex]:
        """Like `updated`, in bounded memory, for the live rows of these blocks."""
        store = self._directory.store_index
        return self._changed(snapshot, lambda index: index.caught_up(snapshot.layout, removed, added, store, lambda: None))

    def _changed(self, snapshot: TableSnapshot, change: Callable[[TableIndex], TableIndex]) -> dict[IndexColumns, TableIndex]:
        indexes = {}
        for columns, index in snapshot.indexes.items():
            try:
                # The tables need the space more.
                self._directory.budget.check_index_space(0)
                indexes[columns] = change(index)
            except SqlError as error:
                self._fail(columns, error)
        return indexes

    def settled(
        self, indexes: Mapping[IndexColumns, TableIndex], layout: TableLayout, blocks: Sequence[Block]
    ) -> dict[IndexColumns, TableIndex]:
        """Adopt the built indexes into those of a table with these blocks, and drop the unwanted ones."""
        with self._lock:
            built, self._built = self._built, {}
            discarded, self._discarded = self._discarded, set()
        kept = {columns: index for columns, index in indexes.items() if columns not in discarded}
        for columns, earlier in built.items():
            is_outdated = earlier.table_index.signature != index_signature(layout, columns)
            if is_outdated or changed_row_count(earlier.table_blocks, blocks) > ADOPTED_ROWS_MAX:
                self._continue(columns, earlier)
                continue
            try:
                kept[columns] = earlier.table_index.caught_up(
                    layout, earlier.table_blocks, blocks, self._directory.store_index, lambda: None
                )
            except SqlError as error:
                self._fail(columns, error)
        undefined = {columns for columns in kept if not self._is_defined(columns, layout.source)}
        with self._lock:
            self._requested -= undefined
        return {columns: index for columns, index in kept.items() if columns not in undefined}

    def _continue(self, columns: IndexColumns, earlier: _Built) -> None:
        self._builder.submit(lambda: self._build(columns, earlier))

    def _is_defined(self, columns: IndexColumns, source: Source) -> bool:
        catalog, known = self._builder.catalog(), self._defined_by
        if known is None or known[0] is not catalog or known[1] is not source:
            self._defined = {key_index_columns(source.schema), *index_definitions(source, catalog)}
            self._defined_by = catalog, source
        return tuple([column.name for column in columns]) in self._defined or self.is_leased(columns)

    # Both

    def _fail(self, columns: IndexColumns, error: Exception) -> None:
        with self._lock:
            self._requested.discard(columns)
            earlier = self._failures.get(columns)
            delay_s = _RETRIES_S.after(0 if earlier is None else earlier.delay_s)
            self._failures[columns] = _Failure(delay_s, self._builder.now_s() + delay_s)
        self._warn(columns, error)

    def _warn(self, columns: IndexColumns, error: Exception) -> None:
        latest = self._latest
        if latest is not None:
            fields = {"table": latest.source.name, "columns": ", ".join(column.name for column in columns), "reason": str(error)}
            log.warning("an index of a table is unavailable, so its reads scan the table", extra=fields)
