"""Aggregates, tops, windows and tiles.

A small group stores nothing: its former and its new result are computed from a lookup. An operator maintains the large groups. Those
are all groups if they are large on average or cannot be looked up, and otherwise the *hot* ones, which a lookup has found to be large.
The results of user functions are always stored, because they cannot be computed again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Set
from dataclasses import replace
from functools import cached_property
from itertools import chain, groupby, islice
from typing import Any

from odradek.sql.engines.maintenance.keys import Positions, by_key, key_decoder
from odradek.sql.engines.maintenance.nodes.base import Estimate, Node
from odradek.sql.engines.maintenance.nodes.stored import StoredOperator, resources_of
from odradek.sql.engines.maintenance.saved_state import NodeState
from odradek.sql.engines.maintenance.whole_groups import Evaluate, WholeAggregate, group_evaluator, is_summable
from odradek.sql.engines.maintenance.work import OverBudget
from odradek.sql.engines.views.encoding import Change, pack
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.operators.aggregate import Aggregate
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.operators.deferred import Deferred
from odradek.sql.engines.views.operators.stored_calls import StoredCalls
from odradek.sql.engines.views.operators.tiles import Tiles
from odradek.sql.engines.views.operators.top import TopPeers, TopRows
from odradek.sql.engines.views.operators.window import Window
from odradek.sql.engines.views.plan import AggregateStep, Step, TileStep, TopStep, WindowStep
from odradek.sql.engines.views.stored_calls import StoredCallStep
from odradek.sql.language.types.sql_types import Row


class Groups(Node):
    def __init__(self, source: Node, step: Step) -> None:
        super().__init__(source.work, source.bulk, step.columns, [source], step.id)
        self.source = source
        # The operator must expect removals, and receives states in place of rows wherever it can.
        self.step = replace(step, inputs=[replace(step.inputs[0], is_local=False, is_append_only=False)])
        self.keys = tuple(range(step.inputs[0].key_width))
        self.is_stored = False
        self._hot_keys: set[Row] = set()
        self._operator: StoredOperator | None = None

    def describe(self) -> str:
        if self.is_stored:
            state = f"{self.step.state().partition(';')[0]}, and its result"
        elif self._hot_keys:
            state = f"only its {len(self._hot_keys):,} large groups"
        else:
            state = "nothing"
        limit = self.step.state().rpartition("limit: ")
        return f"[ {self.step.kind} ] {self.step.describe()} | stores: {state}" + f" | limit: {limit[2]}" * bool(limit[1])

    def input_rows(self) -> int:
        return self._stored.output.row_count if self.is_stored else self.source.input_rows()

    # The operator

    def _create_operator(self, resources: Resources) -> Operator:
        step = self.step
        match step:
            case AggregateStep():
                aggregate = Aggregate(step, resources)
                return Deferred(step, resources, aggregate) if step.collections else aggregate
            case TopStep():
                return TopRows(step, resources) if step.function == "ROW_NUMBER" else TopPeers(step, resources)
            case WindowStep():
                return Window(step, resources)
            case StoredCallStep():
                return StoredCalls(step, resources)
        assert isinstance(step, TileStep)
        return Tiles(step, resources)

    @property
    def _stored(self) -> StoredOperator:
        if self._operator is None:
            self._operator = StoredOperator(self, self._create_operator, self.keys)
        return self._operator

    @cached_property
    def _items_of(self) -> Callable[[list[Change]], list[Any]]:
        if isinstance(self.step, AggregateStep) and self.step.is_preaggregated:
            return Accumulators(self.step).combiner()
        return list

    def _forget_hot_groups(self) -> None:
        if self._operator is not None:
            self._operator.drop()
        self._operator = None
        self._hot_keys.clear()

    def _is_large(self) -> bool:
        return not self.keys or self.source.estimate(self.keys).read > self.work.limits.group_rows_max

    def _calls_user_code(self) -> bool:
        step = self.step
        return isinstance(step, StoredCallStep) or (isinstance(step, AggregateStep) and any(call.function == "USER" for call in step.calls))

    def load(self) -> None:
        if self._calls_user_code() or self._is_large() or self.step_id in self.work.lessons.stored_steps:
            self._store_all(1)
            self.is_counted = True

    def save(self) -> NodeState:
        state = super().save()
        state.stores_all_groups = self.is_stored
        state.hot_keys = list(map(pack, self._hot_keys))
        state.stored_count = None if self._operator is None else self._operator.output.row_count
        return state

    def restore(self, state: NodeState) -> None:
        super().restore(state)
        self.is_stored = state.stores_all_groups
        self._hot_keys = set(map(key_decoder(self.source.columns, self.keys), state.hot_keys))
        if state.stored_count is not None:
            self._stored.output.row_count = state.stored_count

    def _store_all(self, sign: int) -> None:
        self._forget_hot_groups()
        self.is_stored = True
        self._stored.initialize()
        self._load_groups(sign)
        self._stored.settle(sign)

    def _load_groups(self, sign: int) -> None:
        for items in self._all_items():
            self._stored.add(0, items, sign)

    def _all_items(self) -> Iterable[list[Any]]:
        if not (isinstance(self.step, AggregateStep) and self.step.is_preaggregated):
            return self.bulk.rows(self.source)
        return self.bulk.partial_states(self.source, self.step) or map(self._items_of, self.bulk.rows(self.source))

    # Small groups

    @cached_property
    def _evaluate(self) -> Evaluate:
        return group_evaluator(self.step, resources_of(self, []))

    def _results(self, groups: Iterable[list[Change]], sign: int) -> list[Change]:
        results: list[Change] = []
        for rows in groups:
            self.work.spend(len(rows))
            self.problems.sign = sign
            results += self._evaluate(rows)
        return results

    def _looked_up(self, by: Positions, keys: Set[Row]) -> list[Change]:
        work = self.work
        allows_hot_keys = by == self.keys and len(keys) * work.limits.hot_rows_min < work.rows_left
        try:
            return self.source.lookup(by, keys)
        except OverBudget:
            if allows_hot_keys:
                work.lessons.stored_steps.add(self.step_id)
            raise

    def _grouped(self, rows: list[Change]) -> dict[Row, list[Change]]:
        return by_key(rows, self.source.key_function(self.keys))

    def _store_hot_groups(self, groups: dict[Row, list[Change]]) -> None:
        """The groups have their current rows, whose problems are already counted."""
        for key, rows in groups.items():
            if len(rows) > self.work.limits.hot_rows_min and key not in self._hot_keys:
                self._hot_keys.add(key)
                with self.work.budget():
                    self._stored.add(0, self._items_of(rows), 0)
                    self._stored.settle(0)

    # Changes

    def _advance(self) -> list[Change]:
        if not self.source.changes:
            return []
        if self.is_stored:
            return self._stored_changes(self.source.changes)
        changed = self.source.changes_by(self.keys)
        changes = self._stored_changes([change for key in changed.keys() & self._hot_keys for change in changed[key]])
        small_keys = changed.keys() - self._hot_keys
        rows = self._looked_up(self.keys, small_keys)
        groups = self._grouped(rows)
        former_groups = self._grouped(self.source.former(rows, self.keys, small_keys))
        changes += [(row, -weight) for row, weight in self._results(former_groups.values(), -1)]
        changes += self._results(groups.values(), 1)
        self._store_hot_groups(groups)
        return changes

    def _stored_changes(self, input_changes: list[Change]) -> list[Change]:
        changes: list[Change] = []
        if input_changes:
            self._stored.add(0, self._items_of(input_changes), 1, changes)
            self._stored.settle(1, changes)
        return changes

    # Scans

    def _scan(self, sign: int) -> Iterator[list[Change]]:
        if self.is_stored:
            return self._stored.output.batches(self.work.limits.batch_rows)
        if isinstance(self.step, AggregateStep) and all(map(is_summable, self.step.calls)):
            states = self.bulk.partial_states(self.source, self.step)
            if states is not None:
                return self._finished(self.step, states, sign)
        batches = self.bulk.grouped_rows(self.source, self.step)
        if batches is None:
            return self._scan_in_memory(sign)
        return self._scan_groups(chain.from_iterable(batches), sign)

    def _finished(self, step: AggregateStep, states: Iterator[list[Partial]], sign: int) -> Iterator[list[Change]]:
        aggregate = WholeAggregate(step, resources_of(self, []))
        for partials in states:
            self.problems.sign = sign
            yield aggregate.finish(partials)

    def _scan_in_memory(self, sign: int) -> Iterator[list[Change]]:
        """Without DuckDB to sort them, too many rows make the step store its groups."""
        rows: list[Change] = []
        for batch in self.bulk.rows(self.source):
            rows += batch
            if len(rows) > self.work.limits.change_rows_max:
                break
        else:
            yield from self._scan_groups(chain.from_iterable(self._grouped(rows).values()), sign)
            return
        rows.clear()
        self._store_all(sign)
        self.is_counted = True
        yield from self._scan(sign)

    def _scan_groups(self, rows: Iterator[Change], sign: int) -> Iterator[list[Change]]:
        """The rows of each group are consecutive."""
        key_of, limits = self.source.key_function(self.keys), self.work.limits
        if sign:
            # The problems of the groups that lookups have stored are not counted yet.
            self._forget_hot_groups()
        batch: list[Change] = []
        for key, members in groupby(rows, lambda change: key_of(change[0])):
            group = list(islice(members, limits.hot_rows_min + 1))
            if len(group) <= limits.hot_rows_min:
                batch += self._results([group], sign)
            else:
                if key not in self._hot_keys:
                    self._store_hot_group(key, chain(group, members), sign)  # noqa: B031 - `islice` has taken only the first rows.
                yield from self._stored.output.batches(limits.batch_rows, key)
            if len(batch) >= limits.batch_rows:
                yield batch
                batch = []
        yield batch

    def _store_hot_group(self, key: Row, rows: Iterator[Change], sign: int) -> None:
        self._hot_keys.add(key)
        while batch := list(islice(rows, self.work.limits.batch_rows)):
            self._stored.add(0, self._items_of(batch), sign)
        self._stored.settle(sign)

    # Lookups

    def _usable(self, by: Positions) -> Positions:
        if set(self.keys) <= set(by):
            return self.keys
        return () if self.is_stored else tuple(position for position in by if position in self.keys)

    def _estimate(self, by: Positions) -> Estimate:
        if self.is_stored and not by:
            return Estimate(self._stored.output.row_count, self._stored.output.row_count)
        read, returned = self.source.estimate(by)
        rows_per_group = self.source.estimate(self.keys).returned
        results_per_group = rows_per_group
        if isinstance(self.step, AggregateStep):
            results_per_group = min(rows_per_group, 1)
        elif isinstance(self.step, TopStep):
            results_per_group = min(rows_per_group, self.step.last)
        if self.is_stored:
            return Estimate(max(results_per_group, 1), results_per_group)
        return Estimate(read, returned * results_per_group / rows_per_group if rows_per_group else 0)

    def _find(self, by: Positions, keys: Set[Row]) -> list[Change]:
        work = self.work
        if self.is_stored:
            return self._find_stored(by, keys)
        results: list[Change] = []
        if by == self.keys and (hot_keys := keys & self._hot_keys):
            results += self._stored.output.find(hot_keys, work.rows_left)
            keys = keys - hot_keys
        groups = self._grouped(self._looked_up(by, keys))
        results += self._results(groups.values(), 0)
        self._store_hot_groups(groups)
        return results

    def _find_stored(self, by: Positions, keys: Set[Row]) -> list[Change]:
        output, work = self._stored.output, self.work
        if by == self.keys:
            return output.find(keys, work.rows_left)
        if output.row_count > work.rows_left:
            raise OverBudget
        # A step that has become stored in a scan can still be searched by a part of its key.
        key_of = self.key_function(by)
        return [change for batch in output.batches(work.limits.batch_rows) for change in batch if key_of(change[0]) in keys]
