"""Writes the rows of a result into a view's blocks, under the keys that its topic has. `views/operators/result.py` makes the same keys."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, final

import numpy as np
import pyarrow as pa

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.columnar.arrays import arrow_of
from odradek.sql.engines.columnar.blocks import BLOCK_ROWS
from odradek.sql.engines.columnar.view_draft import ViewDraft
from odradek.sql.engines.columnar.view_layout import ViewLayout
from odradek.sql.engines.duck.decimal_columns import in_storage, values_in
from odradek.sql.engines.views.encoding import Change, are_plain, consolidator, key_getter, pack
from odradek.sql.engines.views.operators.result import ONLY_ROW, row_digest
from odradek.sql.engines.views.plan import ResultStep
from odradek.sql.errors import SqlError
from odradek.sql.language.types.sql_types import DecimalType, Row

# Each write searches the blocks that may have its keys, so a result in random key order needs large ones.
_PENDING_BYTES_MAX: Final = 32 << 20
_PENDING_ROWS_MAX: Final = 16_384


class ResultMismatch(SqlError):
    """The changes of a result do not fit the rows that its view has."""

    def __init__(self, name: str) -> None:
        super().__init__(f"The changes of the materialized view {name} do not fit its rows.", hint="The view is computed again.")


@final
class ResultWriter:
    """The methods raise ResultMismatch, NoSpace and DamagedCopy. A row has the columns of the step's input."""

    def __init__(self, layout: ViewLayout, step: ResultStep, draft: ViewDraft, now_ms: int) -> None:
        self._layout = layout
        self._input = step.inputs[0]
        self._has_keys = step.is_unique
        self._draft = draft
        self._now_ms = now_ms
        # The rows that a whole result has lost to another one with the same key.
        self.hidden_count = 0

    def apply(self, changes: list[Change]) -> None:
        changes = consolidator(self._input.types)(changes)
        if self._has_keys:
            self._apply_by_key(changes)
        else:
            self._apply_by_digest(changes)

    def add_all(self, batches: Iterable[ColumnBatch | list[Change]]) -> None:
        for batch in _combined(batches):
            if isinstance(batch, ColumnBatch):
                self._add_columns(batch)
            else:
                self._add_rows(batch)

    def _add_columns(self, batch: ColumnBatch) -> None:
        types, width = self._input.types, self._input.key_width
        # Arrow has no second form of such a key, as it has of a zero in a double.
        has_normal_keys = all(isinstance(key_type, DecimalType) or are_plain([key_type]) for key_type in types[:width])
        if not (self._has_keys and width and has_normal_keys):
            for start in range(0, batch.row_count, _PENDING_ROWS_MAX):
                count = min(_PENDING_ROWS_MAX, batch.row_count - start)
                columns = [values_in(sql_type, array.slice(start, count)) for sql_type, array in zip(types, batch.arrays, strict=True)]
                rows: Iterable[Row] = zip(*columns, strict=True) if columns else [()] * count
                self._add_rows([(row, 1) for row in rows])
            return
        arrays = list(map(in_storage, types, batch.arrays))
        packed = pa.nulls(batch.row_count, pa.binary())
        self.hidden_count += self._draft.put(self._layout.stored_keys(arrays[:width]), [packed, *arrays], self._timestamps(batch.row_count))

    def _add_rows(self, changes: list[Change]) -> None:
        if any(weight < 0 for _, weight in changes):
            raise ResultMismatch(self._layout.source.name)
        if not self._has_keys:
            self._apply_by_digest(changes)
            return
        keyed = list(self._keyed(change for change in changes if change[1]))
        self.hidden_count += sum(weight - 1 for _, _, weight in keyed)
        self.hidden_count += self._put([stored_key for stored_key, _, _ in keyed], [row for _, row, _ in keyed])

    def _keyed(self, changes: Iterable[Change]) -> Iterator[tuple[bytes, Row, int]]:
        """Yield the stored key, the stored row and the weight."""
        key_of, width, stored_key = key_getter(self._input.keys), self._input.key_width, self._layout.stored_key
        for row, weight in changes:
            key = key_of(row) or ONLY_ROW
            yield stored_key(key), key + row[width:], weight

    def _apply_by_key(self, changes: list[Change]) -> None:
        removed: list[bytes] = []
        added: dict[bytes, Row] = {}
        for stored_key, row, weight in self._keyed(changes):
            if abs(weight) != 1 or (weight > 0 and stored_key in added):
                raise ResultMismatch(self._layout.source.name)
            if weight > 0:
                added[stored_key] = row
            else:
                removed.append(stored_key)
        is_each_removed_once = len(set(removed)) == len(removed)
        if not is_each_removed_once or self._draft.remove(removed) != len(removed) or self._draft.present(list(added.keys() - removed)):
            raise ResultMismatch(self._layout.source.name)
        self._draft.add(added, self._now_ms)

    def _apply_by_digest(self, changes: list[Change]) -> None:
        """The key of a row is its digest and the number of its copy."""
        rows: dict[str, Row] = {}
        weights = Counter[str]()
        for row, weight in changes:
            digest = row_digest(pack(row)).hex()
            rows[digest] = row
            weights[digest] += weight
        counts = self._copy_counts(rows)
        if any(counts[digest] + weight < 0 for digest, weight in weights.items()):
            raise ResultMismatch(self._layout.source.name)
        ranges = [(digest, counts[digest], counts[digest] + weight) for digest, weight in weights.items()]
        removed = (self._copy_key(digest, number) for digest, shown, wanted in ranges for number in range(wanted, shown))
        while keys := list(islice(removed, BLOCK_ROWS)):
            self._draft.remove(keys)
        added = ((f"{digest}-{number}", *rows[digest]) for digest, shown, wanted in ranges for number in range(shown, wanted))
        while page := list(islice(added, _PENDING_ROWS_MAX)):
            self._draft.add({self._layout.stored_key(row[:1]): row for row in page}, self._now_ms)

    def _copy_counts(self, digests: Iterable[str]) -> Mapping[str, int]:
        """The copies are numbered without gaps, so a search doubles the number until a copy is missing, and then bisects."""
        counts = dict.fromkeys(digests, 0)
        # The lowest number that is known to be missing.
        ends: dict[str, int] = {}
        probes = dict(counts) if self._draft.blocks else {}
        while probes:
            keys = {digest: self._copy_key(digest, number) for digest, number in probes.items()}
            present = self._draft.present(list(keys.values()))
            for digest, number in probes.items():
                if keys[digest] in present:
                    counts[digest] = number + 1
                else:
                    ends[digest] = number
            undecided = [digest for digest in probes if ends.get(digest) != counts[digest]]
            probes = {digest: (counts[digest] + ends[digest]) // 2 if digest in ends else 2 * counts[digest] - 1 for digest in undecided}
        return counts

    def _copy_key(self, digest: str, number: int) -> bytes:
        return self._layout.stored_key((f"{digest}-{number}",))

    def _put(self, stored_keys: Sequence[bytes], rows: Sequence[Row]) -> int:
        if not rows:
            return 0
        return self._draft.put(pa.array(stored_keys, pa.binary()), self._layout.arrays(rows), self._timestamps(len(rows)))

    def _timestamps(self, count: int) -> pa.Array:
        return arrow_of(np.full(count, self._now_ms, np.int64))


def _combined(batches: Iterable[ColumnBatch | list[Change]]) -> Iterator[ColumnBatch | list[Change]]:
    changes: list[Change] = []
    parts: list[ColumnBatch] = []
    size_bytes = 0
    for batch in batches:
        if not isinstance(batch, ColumnBatch):
            changes += batch
        elif batch.row_count:
            is_alike = not parts or all(own.type == other.type for own, other in zip(batch.arrays, parts[0].arrays, strict=True))
            if not is_alike or size_bytes >= _PENDING_BYTES_MAX:
                yield _joined(parts)
                parts, size_bytes = [], 0
            parts.append(batch)
            size_bytes += sum(array.nbytes for array in batch.arrays)
        if len(changes) >= _PENDING_ROWS_MAX:
            yield changes
            changes = []
    if parts:
        yield _joined(parts)
    if changes:
        yield changes


def _joined(parts: Sequence[ColumnBatch]) -> ColumnBatch:
    columns = zip(*(part.arrays for part in parts), strict=True)
    return ColumnBatch(sum(part.row_count for part in parts), [pa.concat_arrays(column) for column in columns])
