"""Takes a stream's rows in columns to a step that reads them, and sends as few items as that step's state allows.

| The step | Its items |
|---|---|
| an aggregate that stores no values | one state for each group |
| a ROW_NUMBER that stores only its top N | the rows that are in the top N of the batch |
| any other, such as a join | each distinct row, with its count as the weight |

The items have the form of those from rows, so the compute tasks cannot tell the difference. A larger batch gives fewer items per row, so
a route holds its columns until they reach a limit or the task commits.

Four partitions with the same 50,000 keys would give 200,000 states. So the routes to one input form a *pool* if their tasks share a
transaction, and the first one that flushes sends the items of all. A task with an error stays out: its doubt must precede its items.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import batched, repeat
from typing import Any, Final, final

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.views.columns.batches import columns_at, concatenated, rows_at, rows_of
from odradek.sql.engines.views.columns.groups import group_rows, leading_rows
from odradek.sql.engines.views.columns.stages import ColumnStages
from odradek.sql.engines.views.columns.states import ColumnStates, has_column_states
from odradek.sql.engines.views.encoding import Change
from odradek.sql.engines.views.exchange import Route, View
from odradek.sql.engines.views.plan import AggregateStep, TopStep
from odradek.sql.engines.views.problems import error_counts
from odradek.sql.language.codegen.compiler import text_samples
from odradek.streams.processors.node import NodeContext

# What all routes of a view in one process may hold. Rows count with their size, or with that of their expected items.
VIEW_HELD_BYTES_MAX: Final = 16 << 20
# What a pool may hold unless its step is an aggregate or a top N. A join would have to store the items that it cannot take in one run.
UNCOMBINED_BYTES_MAX: Final = 4 << 20
ITEM_BYTES: Final = 128
# The keys of the next batch may repeat less than those of the last one.
_ITEMS_PER_ROW_MIN: Final = 0.25
# Other views can take a turn after this many items.
_ITEMS_PER_DELIVERY: Final = 1_024


@final
class ColumnRoute:
    def __init__(self, view: View, route: Route, node: NodeContext) -> None:
        self._route, self._pacer = route, node.environment.pacer
        self._input = route.step.inputs[route.side]
        self._stages = ColumnStages(route.flow, self._input.columns, view.env.functions, self._pacer)
        self._text_samples = text_samples(route.transform)
        step = route.step
        self._states = ColumnStates(step) if isinstance(step, AggregateStep) and has_column_states(step) else None
        self._combines = isinstance(step, AggregateStep) or (isinstance(step, TopStep) and step.stores_only_top)
        # A reader's watermark must follow its own items, so another task cannot send them.
        commit_group = None if view.plan.has_watermarks else node.environment.commit_group
        self._pool = None if commit_group is None else (commit_group, step, route.side)
        self._counts, self._topics = node.context.offset_metadata, view.plan.topics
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
        if self._pool is not None and any(count > 0 for count in error_counts(self._counts, self._topics).values()):
            self._pool = None
        self._held.append(batch)
        size_bytes = max(sum(array.nbytes for array in batch.arrays), int(batch.row_count * self._items_per_row * ITEM_BYTES))
        self._held_bytes[self] = self._held_bytes.get(self, 0) + size_bytes
        is_pool_full = not self._combines and sum(map(self._held_bytes.__getitem__, self._pooled_routes())) >= UNCOMBINED_BYTES_MAX
        if is_pool_full or sum(self._held_bytes.values()) >= VIEW_HELD_BYTES_MAX:
            self.flush()

    def _pooled_routes(self) -> list[ColumnRoute]:
        if self._pool is None:
            return [self]
        return [route for route in self._held_bytes if isinstance(route, ColumnRoute) and route._pool == self._pool]

    def flush(self) -> None:
        if not self._held:
            return
        routes = self._pooled_routes()
        batch = concatenated([batch for route in routes for batch in route._held])
        for route in routes:
            route.discard()
        self._pacer.offer_pause()
        item_count = 0
        for page in self._pacer.paced(batched(self._items(batch), _ITEMS_PER_DELIVERY, strict=False)):
            self._route.deliver(list(page))
            item_count += len(page)
        for route in routes:
            route._items_per_row = max(item_count / batch.row_count, _ITEMS_PER_ROW_MIN)

    def discard(self) -> None:
        self._held = []
        self._held_bytes.pop(self, None)

    def _items(self, batch: ColumnBatch) -> Iterable[Any]:
        """The items are created as they are read, so that only a page of them exists at a time."""
        step = self._route.step
        if isinstance(step, AggregateStep) and step.is_preaggregated:
            partials = self._states.partials(batch) if self._states else None
            return self._route.shrink(self._pacer.paced(_consolidated(batch))) if partials is None else partials
        if isinstance(step, TopStep) and step.stores_only_top:
            groups = group_rows(columns_at(batch, range(self._input.key_width)))
            order = ((key, batch.arrays[self._input.columns.index(key.variable)]) for key in step.order)
            batch = rows_at(batch, leading_rows(groups, order, max(step.last, 1)))
        return _consolidated(batch)


def _consolidated(batch: ColumnBatch) -> Iterator[Change]:
    groups = group_rows(batch)
    return zip(rows_of(rows_at(batch, groups.members)), groups.sizes().tolist(), strict=True)
