"""ORDER BY with LIMIT, and other tops without a partition key. They store only the rows up to a *horizon* after the last one shown.

Changes after the horizon are dropped. If removals leave too few rows before it, the view is recomputed, which sets a new horizon.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, final

from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.groups import Groups
from odradek.sql.engines.maintenance.saved_state import NodeState
from odradek.sql.engines.maintenance.work import OverBudget
from odradek.sql.engines.views.encoding import END, Change, order_encoder
from odradek.sql.engines.views.plan import TopStep

# A larger input makes a recomputation more expensive, so it gets more spare rows.
INPUT_ROWS_PER_SPARE_ROW: Final = 500


@final
class Leaders(Groups):
    """The step's function must count rows, so it is not DENSE_RANK."""

    def __init__(self, source: Node, step: TopStep) -> None:
        super().__init__(source, step)
        self._top = step
        self._order = order_encoder(step.order, source.columns)
        # The rows whose sort key is less than this are stored.
        self._horizon = END
        self._stored_count = 0

    def describe(self) -> str:
        if self._horizon == END:
            return super().describe()
        return f"[ {self.step.kind} ] {self.step.describe()} | stores: the first {self._stored_count:,} rows, and its result"

    def save(self) -> NodeState:
        state = super().save()
        state.top_horizon, state.top_count = self._horizon, self._stored_count
        return state

    def restore(self, state: NodeState) -> None:
        super().restore(state)
        self._horizon, self._stored_count = state.top_horizon, state.top_count

    def _all_items(self) -> Iterable[list[Any]]:
        spare_rows = self.work.limits.spare_top_rows + self.source.input_rows() // INPUT_ROWS_PER_SPARE_ROW
        count = self._top.last + spare_rows + 1
        batches = self.bulk.first_rows(self.source, self._top, count)
        if batches is not None:
            rows = [change for batch in batches for change in batch]
            if len(rows) < count:
                return [rows]
            # Further rows can tie with the last one.
            horizon = self._order(rows[-1][0])
            rows = [change for change in rows if self._order(change[0]) < horizon]
            if len(rows) >= self._top.last:
                self._horizon, self._stored_count = horizon, len(rows)
                return [rows]
        return super()._all_items()

    def _stored_changes(self, input_changes: list[Change]) -> list[Change]:
        if self._horizon != END:
            input_changes = [change for change in input_changes if self._order(change[0]) < self._horizon]
            self._stored_count += sum(weight for _, weight in input_changes)
            if self._stored_count < self._top.last:
                raise OverBudget
        return super()._stored_changes(input_changes)
