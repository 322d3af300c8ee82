"""Presents snapshots to the maintainer of a view, under the names and types of its plan.

The views of a circuit share the snapshots, their indexes and their decoded changes. The methods raise DamagedCopy and InputMismatch.
"""

from __future__ import annotations

import random
import threading
import weakref
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import pairwise
from operator import itemgetter
from typing import Any, Final, NamedTuple, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.columnar.differences import SnapshotDifference, difference
from odradek.sql.engines.columnar.key_lookups import LookupPath, find_rows, lookup_path, wanted_index
from odradek.sql.engines.columnar.table_index import UnusableIndex
from odradek.sql.engines.columnar.table_layout import TableLayout
from odradek.sql.engines.columnar.table_snapshot import IndexRequests, TableSnapshot
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.views.encoding import END, Change, are_plain, normalized, pack
from odradek.sql.engines.views.indexes import IndexColumns
from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.scalars import INTEGER_RANGES
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, NUMERIC, ArrayType, DecimalType, Row, SqlType

# An estimate of the rows per key counts those of this many sampled keys.
_SAMPLED_KEYS: Final = 64
# It decodes about this many rows of each page at most.
_COUNTED_ROWS_MAX: Final = 512
# It is made again when the table has grown or shrunk by this factor.
_ESTIMATE_GROWTH_MAX: Final = 2
# A view continues with its plan after this change of a column, for as long as the values fit.
_WIDENED: Final = (INTEGER, BIGINT)
# Up to this size, a difference is decoded as it is, and in one part. A larger one is first reduced to the view's columns.
_SMALL_ROWS_MAX: Final = 1_024
_SMALL_BYTES_MAX: Final = 1 << 20
# The views of a round share at most this many decoded changes.
_SHARED_ROWS_MAX: Final = 32_768


class InputMismatch(SqlError):
    """A column that a view reads is gone, or has a type that the view's plan cannot read."""


class _Estimate(NamedTuple):
    row_count: int
    rows_per_key: float


# All views share the estimates of a table, by their columns.
_estimates: Final[weakref.WeakKeyDictionary[TableLayout, dict[frozenset[str], _Estimate]]] = weakref.WeakKeyDictionary()


@final
class SharedChanges:
    """The differences of one round, each of which is computed and decoded once. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._differences: dict[tuple[TableSnapshot | None, TableSnapshot], SnapshotDifference] = {}
        self._changes: dict[tuple[SnapshotDifference, tuple[str, ...]], list[Change]] = {}
        self._shared_count = 0

    def difference(self, before: TableSnapshot, after: TableSnapshot) -> SnapshotDifference:
        with self._lock:
            found = self._differences.get((before, after))
        if found is None:
            found = difference(before, after)
            with self._lock:
                found = self._differences.setdefault((before, after), found)
        return found

    def changes(self, changed: SnapshotDifference, names: tuple[str, ...]) -> list[Change]:
        with self._lock:
            found = self._changes.get((changed, names))
        if found is None:
            found = changed.changes(names)
            with self._lock:
                if self._shared_count + len(found) <= _SHARED_ROWS_MAX:
                    self._changes[changed, names] = found
                    self._shared_count += len(found)
        return found


@final
class ViewInput:
    """One input of one view. It keeps the indexes that the view has used, until `close`."""

    def __init__(self, source: ViewSource, used: Collection[str]) -> None:
        self.name = source.name
        self.types = {column.name: column.type for column in source.columns if column.name in used}
        self._checked_layouts: weakref.WeakSet[TableLayout] = weakref.WeakSet()
        self._leases: dict[IndexColumns, tuple[IndexRequests, object]] = {}

    def relation(self, snapshot: TableSnapshot) -> SnapshotRelation:
        """Raises InputMismatch."""
        if snapshot.layout not in self._checked_layouts:
            self._check(snapshot.layout)
            self._checked_layouts.add(snapshot.layout)
        return SnapshotRelation(self, snapshot)

    def change(self, before: TableSnapshot, after: TableSnapshot, shared: SharedChanges) -> SnapshotChange:
        """Raises InputMismatch."""
        return SnapshotChange(self.relation(before), self.relation(after), shared)

    def close(self) -> None:
        self._leases.clear()

    def lease(self, requests: IndexRequests, columns: IndexColumns) -> None:
        known = self._leases.get(columns)
        if known is None or known[0] is not requests:
            self._leases[columns] = requests, requests.lease(columns)

    def _check(self, layout: TableLayout) -> None:
        for name, planned in self.types.items():
            if name not in layout.stored_names:
                raise InputMismatch(f"The column {name} of {layout.source.name} cannot be read any more.")
            stored = layout.type_of(name)
            if not _can_read(planned, stored) and (planned, stored) != _WIDENED:
                raise _changed(layout, name, planned)


def _changed(layout: TableLayout, name: str, planned: SqlType) -> InputMismatch:
    return InputMismatch(f"The column {name} of {layout.source.name} has changed from {planned} to {layout.type_of(name)}.")


def _can_read(planned: SqlType, stored: SqlType) -> bool:
    """Whether a stored value is one of the planned type as it is."""
    if isinstance(planned, DecimalType) and isinstance(stored, DecimalType):
        return planned.scale == stored.scale and planned.precision >= stored.precision
    if isinstance(planned, ArrayType) and isinstance(stored, ArrayType):
        return _can_read(planned.item, stored.item)
    return planned == stored or (planned, stored) == (BIGINT, INTEGER)


@final
class SnapshotRelation:
    """See `maintenance.contract.Relation`. It has only the rows whose stored keys are in `key_range`, but estimates for all."""

    def __init__(self, view_input: ViewInput, snapshot: TableSnapshot, key_range: tuple[bytes, bytes] | None = None) -> None:
        self.snapshot = snapshot
        self.names = view_input.types.keys()
        self._input = view_input
        self._key_range = key_range
        self._paths: dict[tuple[str, ...], LookupPath] = {}

    def between(self, start: bytes, end: bytes) -> SnapshotRelation:
        return SnapshotRelation(self._input, self.snapshot, (start, end))

    @property
    def row_count(self) -> int:
        return self.snapshot.row_count

    def batches(self, names: Sequence[str]) -> Iterator[ColumnBatch]:
        """A decimal column is Arrow's decimal if the snapshot has it so, even if the plan's type is stored as text."""
        layout = self.snapshot.layout
        types = [(self._input.types[name], layout.type_of(name)) for name in names]
        widened = self._widened_positions(names)
        for batch in self.snapshot.select(names, [self._key_range or (b"", END)]):
            arrays = [_converted(array, planned, stored) for array, (planned, stored) in zip(batch.arrays, types, strict=True)]
            for position in widened:
                self._check_range(names[position], [bound.as_py() for bound in pc.min_max(arrays[position]).values()])
            yield ColumnBatch(batch.row_count, arrays)

    def check_fit(self, names: Sequence[str], rows: Iterable[Row]) -> None:
        """Raises InputMismatch unless the rows fit the plan's types."""
        widened = self._widened_positions(names)
        for row in rows if widened else ():
            for position in widened:
                self._check_range(names[position], [row[position]])

    def _widened_positions(self, names: Sequence[str]) -> list[int]:
        types, type_of = self._input.types, self.snapshot.layout.type_of
        return [position for position, name in enumerate(names) if types[name] == INTEGER and type_of(name) == BIGINT]

    def _check_range(self, name: str, values: Sequence[int | None]) -> None:
        lowest, highest = INTEGER_RANGES[INTEGER.base]
        if not all(value is None or lowest <= value <= highest for value in values):
            raise _changed(self.snapshot.layout, name, INTEGER)

    def find(self, by: tuple[str, ...], keys: Collection[Row], names: Sequence[str], rows_max: int | None = None) -> list[Row]:
        if not keys:
            return []
        path = self._path(by)
        self._keep_index(path, by)
        try:
            found = self._find(path, by, keys, names, rows_max)
        except UnusableIndex:
            self._paths[by] = LookupPath(())
            found = self._find(self._paths[by], by, keys, names, rows_max)
        self.check_fit(names, found)
        return found

    def _find(self, path: LookupPath, by: Sequence[str], keys: Collection[Row], names: Sequence[str], rows_max: int | None) -> list[Row]:
        layout = self.snapshot.layout
        identify = _identifier([layout.type_of(name) for name in by])
        wanted = set(map(identify, keys))
        found: list[Row] = []
        for rows, numbers in find_rows(self.snapshot, path, by, keys):
            candidates = numbers
            if self._key_range is not None:
                in_range = range(*map(rows.keys.search, self._key_range))
                candidates = [number for number in numbers if in_range.start <= number < in_range.stop]
            values = layout.scanned_rows(rows, candidates, by)
            matching = [number for number, key in zip(candidates, values, strict=True) if identify(key) in wanted]
            found += layout.scanned_rows(rows, matching, names)
            if rows_max is not None and len(found) > rows_max:
                break
        return found

    def is_indexed(self, by: tuple[str, ...]) -> bool:
        return bool(self._path(by).names)

    def rows_per_key(self, by: tuple[str, ...]) -> float:
        if self._path(by).is_whole_key or not self.row_count:
            return 1.0
        if not by:
            return float(self.row_count)
        estimates = _estimates.setdefault(self.snapshot.layout, {})
        known = estimates.get(frozenset(by))
        if known is None or not 1 / _ESTIMATE_GROWTH_MAX < known.row_count / self.row_count < _ESTIMATE_GROWTH_MAX:
            known = estimates[frozenset(by)] = _Estimate(self.row_count, _rows_per_key(self.snapshot, by))
        return known.rows_per_key

    def _path(self, by: tuple[str, ...]) -> LookupPath:
        path = self._paths.get(by)
        if path is None:
            path = self._paths[by] = lookup_path(self.snapshot, by)
        return path

    def _keep_index(self, path: LookupPath, by: Sequence[str]) -> None:
        requests = self.snapshot.index_requests
        if requests is None:
            return
        if path.table_index is not None:
            self._input.lease(requests, path.table_index.columns)
        elif not path.names and (columns := wanted_index(self.snapshot, by)):
            self._input.lease(requests, columns)
            requests.request(columns)


@final
class _PartlyChanged:
    """See `maintenance.contract.Relation`. The stored keys before `boundary` have their new rows, and the others their old ones."""

    def __init__(self, before: SnapshotRelation, after: SnapshotRelation, boundary: bytes) -> None:
        self._new = after.between(b"", boundary)
        self._old = before.between(boundary, END)
        self.row_count = max(before.row_count, after.row_count)

    def batches(self, names: Sequence[str]) -> Iterator[ColumnBatch]:
        yield from self._new.batches(names)
        yield from self._old.batches(names)

    def find(self, by: tuple[str, ...], keys: Collection[Row], names: Sequence[str], rows_max: int | None = None) -> list[Row]:
        return self._new.find(by, keys, names, rows_max) + self._old.find(by, keys, names, rows_max)

    def rows_per_key(self, by: tuple[str, ...]) -> float:
        return self._new.rows_per_key(by)

    def is_indexed(self, by: tuple[str, ...]) -> bool:
        return self._new.is_indexed(by)


@final
class _Part:
    """See `maintenance.contract.PartialChange`."""

    def __init__(self, changed: SnapshotDifference, after: SnapshotRelation | _PartlyChanged, last: SnapshotRelation) -> None:
        self.after = after
        self.changed_count = changed.count
        self._difference = changed
        self._last = last

    def changes(self, names: Sequence[str]) -> list[Change]:
        changes = self._difference.changes(names)
        self._last.check_fit(names, map(itemgetter(0), changes))
        return changes


@final
class SnapshotChange:
    """See `maintenance.contract.InputChange`."""

    def __init__(self, before: SnapshotRelation, after: SnapshotRelation, shared: SharedChanges) -> None:
        self.before = before
        self.after = after
        self._shared = shared
        old, new = before.snapshot, after.snapshot
        if old.layout is new.layout or all(old.layout.stored_names[name] == new.layout.stored_names[name] for name in after.names):
            self._difference = shared.difference(old, new)
        else:
            # A block that both snapshots share has other values for a column that has been replaced.
            self._difference = SnapshotDifference(old.layout, new.layout, difference(None, old).added, difference(None, new).added)
        self._is_shared = _is_small(self._difference)
        if not self._is_shared:
            self._difference = self._difference.in_columns(list(after.names))

    @property
    def changed_bytes(self) -> int:
        return self._difference.size_bytes

    def parts(self, count: int) -> Iterator[_Part]:
        ends = [END] * count if _is_small(self._difference) else self._difference.boundaries(count)
        for start, end in pairwise([b"", *ends]):
            rows = self.after if end == END else _PartlyChanged(self.before, self.after, end)
            yield _Part(self._difference.between(start, end), rows, self.after)

    @property
    def changed_count(self) -> int:
        return self._difference.count

    def changes(self, names: Sequence[str]) -> list[Change]:
        changes = self._shared.changes(self._difference, tuple(names)) if self._is_shared else self._difference.changes(names)
        self.after.check_fit(names, map(itemgetter(0), changes))
        return changes


def _is_small(changed: SnapshotDifference) -> bool:
    return changed.count <= _SMALL_ROWS_MAX and changed.size_bytes <= _SMALL_BYTES_MAX


def _converted(array: pa.Array, planned: SqlType, stored: SqlType) -> pa.Array:
    if planned == stored or pa.types.is_decimal128(array.type) or pa.types.is_int64(array.type):
        return array
    return storage_of(planned).array(storage_of(stored).values(array))


def _identifier(types: Sequence[SqlType]) -> Callable[[Row], Hashable]:
    """Return the function whose results are equal exactly if GROUP BY treats two keys as equal."""
    if all(isinstance(sql_type, DecimalType) or are_plain([sql_type]) for sql_type in types):
        return tuple
    return lambda key: tuple(map(_identity, types, key))


def _identity(sql_type: SqlType, value: Any) -> Hashable:
    if sql_type == NUMERIC and isinstance(value, Decimal) and not value.is_nan():
        return value
    return pack(normalized(sql_type, value))


def _rows_per_key(snapshot: TableSnapshot, by: Sequence[str]) -> float:
    """The harmonic mean of the counts of sampled rows' keys estimates the average count, whatever the skew."""
    # The same rows give the same estimate, and thus the same plan.
    rng, layout = random.Random(0), snapshot.layout
    keys: list[Row] = []
    for block, count in Counter(rng.choices(snapshot.blocks, [block.live_count for block in snapshot.blocks], k=_SAMPLED_KEYS)).items():
        live_rows = block.live_rows()
        keys += layout.scanned_rows(block.open(), [int(live_rows[rng.randrange(len(live_rows))]) for _ in range(count)], by)
    identify = _identifier([layout.type_of(name) for name in by])
    counts = dict.fromkeys(map(identify, keys), 0.0)
    for rows, numbers in find_rows(snapshot, LookupPath(()), by, keys):
        # Frequent keys need no exact count.
        stride = 1 + len(numbers) // _COUNTED_ROWS_MAX
        for key in map(identify, layout.scanned_rows(rows, numbers[::stride], by)):
            if key in counts:
                counts[key] += stride
    return len(keys) / sum(1 / max(1.0, counts[identify(key)]) for key in keys)
