"""Runs the filter and the projection of a column scan on the copy of a view.

Arrow evaluates only conditions whose result cannot differ from the generated code's. That code evaluates everything else, on rows that
have only the columns that it uses.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from itertools import repeat
from typing import Any, Final, TypeAlias, final

import pyarrow as pa

from odradek.sql.engines.adhoc.kernels import Kernel, kernel_of
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.binder import tree
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.types.sql_types import BOOLEAN, Row
from odradek.sql.serving.reads.projection import Projection
from odradek.sql.user_threads import UserThread

RowFunction: TypeAlias = Callable[[Row], Row | None]
# Applies a function to rows, and returns the results that are not None.
Evaluate: TypeAlias = Callable[[list[Row], RowFunction], Awaitable[list[Row]]]

# Python handles this many rows in one turn of the event loop. LIMIT stops between two such slices.
_SLICE_ROWS: Final = 1_000


@final
class ColumnScan:
    """`matches` implements `where`. A costly query has a `thread`, and creates this object there."""

    def __init__(
        self, projection: Projection, where: tree.Scalar | None, matches: Callable[[Row], bool] | None, thread: UserThread | None
    ) -> None:
        self._thread = thread
        self._columns = projection.stored_columns
        self._matches = matches
        self._project = projection.project
        self._mask = None if where is None else _mask_of(where, projection)
        self._filter_inputs = projection.used_names([] if where is None else [where])
        self._projection_inputs = projection.used_names(projection.outputs)
        self.used_names = self._filter_inputs | self._projection_inputs
        selected = [position for position in projection.selected_positions if position is not None]
        self._selected = selected if len(selected) == len(projection.outputs) else None

    async def results(
        self, batches: Iterable[pa.RecordBatch], evaluate: Evaluate, accepts_tables: Callable[[], bool]
    ) -> AsyncIterator[list[Row] | pa.Table]:
        async for batch in self._filtered(batches, evaluate):
            if not len(batch):
                yield []
            elif self._selected is not None and accepts_tables():
                yield pa.Table.from_batches([batch.select(self._selected)])
            else:
                for start in range(0, len(batch), _SLICE_ROWS):
                    yield await evaluate(self._rows(batch.slice(start, _SLICE_ROWS), self._projection_inputs), self._project)

    async def _filtered(self, batches: Iterable[pa.RecordBatch], evaluate: Evaluate) -> AsyncIterator[pa.RecordBatch]:
        for batch in batches:
            masked = await self._thread.run(self._masked, batch) if self._thread else self._masked(batch)
            if masked is not None:
                yield masked
            else:
                for start in range(0, len(batch), _SLICE_ROWS):
                    part = batch.slice(start, _SLICE_ROWS)
                    matching = await evaluate(self._rows(part, self._filter_inputs), self._if_matching)
                    yield part.take([row[-1] for row in matching]) if matching else part[:0]

    def _masked(self, batch: pa.RecordBatch) -> pa.RecordBatch | None:
        if self._matches is None:
            return batch
        if self._mask is not None:
            with suppress(pa.ArrowInvalid):
                mask = self._mask(batch)
                if isinstance(mask, pa.Scalar):
                    return batch if mask.as_py() else batch[:0]
                return batch.filter(mask)
        return None

    def _if_matching(self, row: Row) -> Row | None:
        assert self._matches is not None
        return row if self._matches(row) else None

    def _rows(self, batch: pa.RecordBatch, used: set[str]) -> list[Row]:
        """The other columns are None. Each row ends with its position."""
        values: list[Iterable[Any]] = [
            storage_of(column.type).values(batch.column(position)) if column.name in used else repeat(None)
            for position, column in enumerate(self._columns)
        ]
        return list(zip(*values, range(len(batch)), strict=False))


def _mask_of(condition: tree.Scalar, projection: Projection) -> Kernel | None:
    """Return None unless Arrow can evaluate the whole condition."""
    node = Checker(projection.scope_of(condition)).check(condition.expression)
    return kernel_of(node) if node.type == BOOLEAN else None
