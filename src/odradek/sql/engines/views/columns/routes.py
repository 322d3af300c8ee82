"""Takes a stream's rows in columns to a step that reads them, and sends as few items as that step's state allows.

| The step | Its items |
|---|---|
| an aggregate that stores no values | one state for each group |
| a ROW_NUMBER that stores only its top N | the rows that are in the top N of the batch |
| any other, such as a join | each distinct row, with its count as the weight |

The items have the form of those from rows, so the compute tasks cannot tell the difference. A larger batch gives fewer items per row, so
a route holds its columns until they are expected to give `HELD_BYTES_MAX / ITEM_BYTES` items, or the task commits.
"""

from __future__ import annotations

from itertools import repeat
from typing import Any, Final, final

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.views.columns.batches import columns_at, concatenated, rows_at, rows_of
from odradek.sql.engines.views.columns.groups import group_rows, leading_rows
from odradek.sql.engines.views.columns.stages import ColumnStages
from odradek.sql.engines.views.columns.states import ColumnStates, has_column_states
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.exchange import Route, View
from odradek.sql.engines.views.operators.base import chunks
from odradek.sql.engines.views.plan import AggregateStep, TopStep
from odradek.sql.language.codegen.compiler import text_samples
from odradek.streams.processors.pacer import Pacer

# What one route, and all routes of a view in one process, may hold. Rows count with their size or with that of their expected items.
HELD_BYTES_MAX: Final = 4 << 20
VIEW_HELD_BYTES_MAX: Final = 16 << 20
ITEM_BYTES: Final = 128
# The keys of the next batch may repeat less than those of the last one.
_ITEMS_PER_ROW_MIN: Final = 0.25
# Other views can take a turn after this many items.
_ITEMS_PER_DELIVERY: Final = 4_096


@final
class ColumnRoute:
    def __init__(self, view: View, route: Route, pacer: Pacer) -> None:
        self._route, self._pacer = route, pacer
        self._input = route.step.inputs[route.side]
        self._stages = ColumnStages(route.flow, self._input.columns, view.env.functions, pacer)
        self._text_samples = text_samples(route.transform)
        step = route.step
        self._states = ColumnStates(step) if isinstance(step, AggregateStep) and has_column_states(step) else None
        self._held: list[ColumnBatch] = []
        self._held_bytes = view.held_bytes
        self._items_per_row = 1.0

    def add(self, batch: ColumnBatch) -> None:
        """The batch has the columns of the route's producer."""
        # Only the loop warns of text that holds numbers. It has seen enough at the first other text, or after `SAMPLE_SIZE` numbers.
        is_finished = False
        if not any(sample.is_open for sample in self._text_samples):
            batch, is_finished = self._stages.apply(batch)
        if not is_finished:
            self._route.send(list(zip(rows_of(batch), repeat(1))))
        elif batch.row_count:
            self._hold(batch)

    def _hold(self, batch: ColumnBatch) -> None:
        self._held.append(batch)
        size_bytes = max(sum(array.nbytes for array in batch.arrays), int(batch.row_count * self._items_per_row * ITEM_BYTES))
        self._held_bytes[self] = self._held_bytes.get(self, 0) + size_bytes
        if self._held_bytes[self] >= HELD_BYTES_MAX or sum(self._held_bytes.values()) >= VIEW_HELD_BYTES_MAX:
            self.flush()

    def flush(self) -> None:
        if not self._held:
            return
        batch = concatenated(self._held)
        self.discard()
        self._pacer.offer_pause()
        items = self._items(batch)
        self._items_per_row = max(len(items) / batch.row_count, _ITEMS_PER_ROW_MIN)
        for part in self._pacer.paced(chunks(items, _ITEMS_PER_DELIVERY)):
            self._route.deliver(part)

    def discard(self) -> None:
        self._held = []
        self._held_bytes.pop(self, None)

    def _items(self, batch: ColumnBatch) -> list[Any]:
        step = self._route.step
        if isinstance(step, AggregateStep) and step.is_preaggregated:
            partials = self._states.partials(batch) if self._states else None
            return self._route.shrink(self._pacer.paced(_consolidated(batch))) if partials is None else partials
        if isinstance(step, TopStep) and step.stores_only_top:
            groups = group_rows(columns_at(batch, range(self._input.key_width)))
            order = ((key, batch.arrays[self._input.columns.index(key.variable)]) for key in step.order)
            batch = rows_at(batch, leading_rows(groups, order, max(step.last, 1)))
        return _consolidated(batch)


def _consolidated(batch: ColumnBatch) -> list[Change]:
    groups = group_rows(batch)
    return list(zip(rows_of(rows_at(batch, groups.members)), groups.sizes().tolist(), strict=True))
