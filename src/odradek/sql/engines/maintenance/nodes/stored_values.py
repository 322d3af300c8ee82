"""A stored aggregate with MIN, MAX or DISTINCT, which needs the values of each group as well as their sums.

DuckDB computes the sums, and the distinct values of each call. For an extreme, a large group stores only its values up to a *horizon*.
Changes after the horizon are dropped. If removals leave no value before it, the view is recomputed, which sets a new horizon.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final, TypeAlias, final

from odradek.sql.engines.maintenance.nodes.groups import Groups
from odradek.sql.engines.maintenance.nodes.leaders import INPUT_ROWS_PER_SPARE_ROW
from odradek.sql.engines.maintenance.saved_state import NodeState
from odradek.sql.engines.maintenance.work import OverBudget
from odradek.sql.engines.views.encoding import END, Change, key_getter, order_encoder, pack
from odradek.sql.engines.views.operators.accumulators import Partial
from odradek.sql.engines.views.operators.aggregate import Aggregate, RemovedCandidates
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.engines.views.relations import Call
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import Row

# The operator's first input has rows. These have the states of the sums, and then the values of each call.
_SUMS: Final = 1
_FIRST_VALUES: Final = 2
# By the packed key of a group, the sort key before which its values are stored.
_Horizons: TypeAlias = dict[bytes, bytes]


@final
class _AggregateWithHorizons(Aggregate):
    def __init__(self, step: AggregateStep, resources: Resources, horizons: dict[Call, _Horizons]) -> None:
        super().__init__(step, resources)
        self._horizons = horizons
        self._calls_by_section = {section: call for call, section in self._values.items()}
        self._orders = {call: order_encoder(call.order, step.inputs[0].columns) for call in horizons}

    def accept(self, side: int, items: list[Any]) -> None:
        if side == _SUMS:
            self._add(items, {}, {})
        elif side >= _FIRST_VALUES:
            self._add(self._update_values(list(self._horizons)[side - _FIRST_VALUES], items, defaultdict(list)), {}, {})
        else:
            super().accept(side, items)

    def _update_values(self, call: Call, changes: Sequence[Change], removed: RemovedCandidates) -> list[Partial]:
        if horizons := self._horizons[call]:
            order = self._orders[call]
            changes = [change for change in changes if order(change[0]) < horizons.get(self.group_of(change[0]), END)]
        return super()._update_values(call, changes, removed)

    def _first_candidates(self, section: Section, keys: list[Row]) -> list[bytes | None]:
        candidates = super()._first_candidates(section, keys)
        horizons = self._horizons[self._calls_by_section[section]]
        if any(candidate is None and pack(key) in horizons for key, candidate in zip(keys, candidates, strict=True)):
            raise OverBudget
        return candidates


@final
class GroupsWithValues(Groups):
    """No call may be a percentile or a collection."""

    def _create_operator(self, resources: Resources) -> Operator:
        assert isinstance(self.step, AggregateStep)
        self._horizons: dict[Call, _Horizons] = {call: {} for call in self.step.calls if self.step.stores_values(call)}
        return _AggregateWithHorizons(self.step, resources, self._horizons)

    def save(self) -> NodeState:
        state = super().save()
        if state.stored_count is not None:
            state.value_horizons = list(map(dict, self._horizons.values()))
        return state

    def restore(self, state: NodeState) -> None:
        super().restore(state)
        if state.stored_count is not None:
            for horizons, saved in zip(self._horizons.values(), state.value_horizons, strict=True):
                horizons.update(saved)

    def _load_groups(self, sign: int) -> None:
        step, stored = self.step, self._stored
        assert isinstance(step, AggregateStep)
        sums = self.bulk.partial_states(self.source, step, skips_values=True)
        if sums is None:
            super()._load_groups(sign)
            return
        for partials in sums:
            stored.add(_SUMS, partials, sign)
        spare_rows = self.source.input_rows() // INPUT_ROWS_PER_SPARE_ROW // max(stored.output.row_count, 1)
        count = self.work.limits.spare_top_rows + spare_rows + 2
        for side, call in enumerate(self._horizons, _FIRST_VALUES):
            for batch in self._values_of(step, call, count):
                stored.add(side, batch, sign)

    def _values_of(self, step: AggregateStep, call: Call, count: int) -> Iterator[list[Change]]:
        """Yield the values to store. The rank `count` of a group becomes its horizon."""
        limit = count if call.function == "FIRST" and call.order else None
        batches = self.bulk.ranked_values(self.source, step, call, limit)
        if batches is None:
            yield from self.bulk.rows(self.source)
            return
        order, key_of = order_encoder(call.order, self.source.columns), key_getter(step.inputs[0].keys)
        for batch in batches:
            self._horizons[call].update({pack(key_of(row)): order(row) for (row, _), rank in batch if rank == limit})
            yield [change for change, rank in batch if rank != limit]
