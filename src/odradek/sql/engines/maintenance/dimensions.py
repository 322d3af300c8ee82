"""Aggregates facts before their join with small dimensions. A change of a dimension then visits a few groups instead of all its facts.

    SELECT n.name, SUM(o.cents) FROM orders o JOIN nations n ON o.nation = n.id GROUP BY n.name

runs as if it were written like this:

    SELECT n.name, SUM(o.cents)
    FROM (SELECT nation, SUM(cents) AS cents FROM orders GROUP BY nation) o JOIN nations n ON o.nation = n.id
    GROUP BY n.name

Renaming a nation with a million orders then moves one partial sum.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from math import prod
from typing import Final, final

from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.inner_join import InnerJoin
from odradek.sql.engines.maintenance.nodes.partial_groups import MergedGroups, PartialGroups
from odradek.sql.engines.maintenance.nodes.row_wise import Stages
from odradek.sql.engines.views.encoding import are_plain
from odradek.sql.engines.views.operators.accumulators import Accumulators
from odradek.sql.engines.views.plan import AggregateStep, Input, Stage
from odradek.sql.engines.views.relations import Variable, in_order, variables_in

# The variables of a plan have numbers from 0, and the bound of a clock has -1.
_FIRST_SLOT_NUMBER: Final = -2


def split_aggregate(source: Node, step: AggregateStep) -> Node | None:
    """Return the node for an aggregate of a join, or None unless splitting it helps. The caller loads that node."""
    join, stages = (source.source, source.stages) if isinstance(source, Stages) else (source, ())
    if not isinstance(join, InnerJoin) or any(map(step.stores_values, step.calls)) or source.work.lessons.has_failing_facts:
        return None
    work = source.work
    dimensions = _chosen_dimensions(join, stages, step) if work.saved_dimensions is None else next(work.saved_dimensions, [])
    work.dimensions.append(dimensions)
    return _Split(join, stages, step, set(dimensions)).build() if dimensions else None


def _chosen_dimensions(join: InnerJoin, stages: Sequence[Stage], step: AggregateStep) -> list[int]:
    dimensions: set[int] = set()
    sizes = [node.input_rows() for node in join.inputs]
    # A dimension can be reachable only through another one, so each is tried again after the larger ones.
    for number in sorted(range(len(sizes)), key=sizes.__getitem__)[:-1] * 2:
        if number not in dimensions and _Split(join, stages, step, dimensions | {number}).is_useful():
            dimensions.add(number)
    return sorted(dimensions)


@final
class _Split:
    """The stages that use only facts run before the first aggregate. The others run after the join with the dimensions."""

    def __init__(self, join: InnerJoin, stages: Sequence[Stage], step: AggregateStep, dimensions: Set[int]) -> None:
        self._join, self._step = join, step
        self._facts = [node for number, node in enumerate(join.inputs) if number not in dimensions]
        self._dimensions = [join.inputs[number] for number in sorted(dimensions)]
        self._columns = {column for node in self._facts for column in node.columns}
        self._early: list[Stage] = []
        self._late: list[Stage] = []
        known = set(self._columns)
        for stage in stages:
            is_early = variables_in(stage.expression) <= known
            (self._early if is_early else self._late).append(stage)
            if is_early and stage.target is not None:
                known.add(stage.target)
        self._inner = [equality for equality in join.equalities if {equality.left, equality.right} <= self._columns]
        self._outer = [equality for equality in join.equalities if equality not in self._inner]
        self._linked = {column for left, _, right in self._outer for column in (left, right)} & self._columns
        used_late = variables_in(*(stage.expression for stage in self._late))
        self._keys = in_order(known & {*self._linked, *used_late, *step.inputs[0].keys})
        self._arguments = {column for call in step.calls for column in call.inputs}
        # The key of a group is normalized, which a later expression could notice.
        self._is_valid = self._arguments <= known and are_plain(column.type for column in used_late & known)

    def is_useful(self) -> bool:
        """A key that a stage computes is assumed to have few values."""
        if not (self._is_valid and self._are_facts_connected()):
            return False
        fact_count = max(node.input_rows() for node in self._facts)
        group_count = prod(_distinct_count(node, self._keys) for node in self._facts)
        return group_count * self._join.work.limits.facts_per_group_min <= fact_count

    def _are_facts_connected(self) -> bool:
        reached = set(self._facts[0].columns)
        remaining = self._facts[1:]
        while remaining:
            linked = {column for left, _, right in self._inner if {left, right} & reached for column in (left, right)}
            neighbors = [node for node in remaining if linked.intersection(node.columns)]
            if not neighbors:
                return False
            reached.update(*(node.columns for node in neighbors))
            remaining = [node for node in remaining if node not in neighbors]
        return True

    def build(self) -> Node:
        step, step_id = self._step, self._join.step_id
        columns = [*self._keys, *in_order(self._arguments.difference(self._keys))]
        facts = self._facts[0]
        if len(self._facts) > 1:
            needed = variables_in(*(stage.expression for stage in self._early)).union(columns)
            facts = InnerJoin(self._facts, self._inner, in_order(needed & self._columns), step_id)
        early = Stages(facts, self._early, columns, (), step.id)
        early.work.early_problems.append(early.problems)
        types = Accumulators(step).types
        slots = [Variable(f"STATE_{index}", number=_FIRST_SLOT_NUMBER - index, type=slot) for index, slot in enumerate(types)]
        rows = Input((), columns, len(self._keys), is_local=False, is_append_only=False)
        partial = PartialGroups(early, AggregateStep([rows], [*self._keys, *slots], step.calls, is_total=False, retention=None))
        partial.step_id = step.id
        partial.start()
        inputs = [partial, *self._dimensions]
        joined = InnerJoin(inputs, self._outer, list(dict.fromkeys(column for node in inputs for column in node.columns)), step_id)
        late = Stages(joined, self._late, [*step.inputs[0].keys, *slots], (), step.id)
        joined.fits_columns = late.fits_columns = False
        early.work.early_problems.append(late.problems)
        return MergedGroups(late, step)


def _distinct_count(node: Node, keys: Sequence[Variable]) -> float:
    by = tuple(node.columns.index(key) for key in keys if key in node.columns)
    if not by:
        return 1
    rows, rows_per_key = node.estimate(()).returned, node.estimate(by)
    return rows if rows_per_key.read == float("inf") else rows / max(rows_per_key.returned, 1e-9)
