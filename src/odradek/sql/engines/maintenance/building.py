"""Turns the steps of a plan into a tree of nodes. Consecutive inner joins become one node, so their written order does not matter."""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass, replace
from itertools import repeat
from typing import Final, final

from odradek.sql.engines.maintenance.dimensions import split_aggregate
from odradek.sql.engines.maintenance.nodes.base import Bulk, Node
from odradek.sql.engines.maintenance.nodes.clock import Clock
from odradek.sql.engines.maintenance.nodes.groups import Groups
from odradek.sql.engines.maintenance.nodes.inner_join import Equality, InnerJoin
from odradek.sql.engines.maintenance.nodes.leaders import Leaders
from odradek.sql.engines.maintenance.nodes.outer_join import OuterJoin
from odradek.sql.engines.maintenance.nodes.row_wise import Explode, Stages, StoredRows, Union, origins
from odradek.sql.engines.maintenance.nodes.stored import StoredJoin
from odradek.sql.engines.maintenance.nodes.stored_values import GroupsWithValues
from odradek.sql.engines.maintenance.nodes.table import Table
from odradek.sql.engines.maintenance.work import Work
from odradek.sql.engines.views.plan import (
    AggregateStep,
    ClockStep,
    ExplodeStep,
    Flow,
    Input,
    JoinStep,
    ReadStep,
    Stage,
    Step,
    TableStep,
    TileStep,
    TopStep,
    ViewPlan,
    WindowStep,
)
from odradek.sql.engines.views.relations import Call, Variable, variables_in
from odradek.sql.engines.views.stages import sorted_text_of
from odradek.sql.engines.views.stored_calls import StoredCallStep

# Lookups and scans are recursive, so a longer chain of nodes is interrupted by stored rows.
_HEIGHT_MAX: Final = 64


@dataclass(frozen=True)
class _FlatJoin:
    """Inputs of steps that are joined on equalities. The stages apply to the joined rows."""

    inputs: Sequence[tuple[Step, Input]]
    equalities: Sequence[Equality]
    stages: Sequence[Stage]

    @property
    def columns(self) -> list[Variable]:
        return [column for _, rows in self.inputs for column in rows.columns]

    @property
    def variables(self) -> set[Variable]:
        return {*self.columns, *(stage.target for stage in self.stages if stage.target is not None)}


def build_tree(plan: ViewPlan, work: Work, bulk: Bulk) -> Node:
    """Return the loaded node whose rows are the view's result."""
    result = plan.steps[-1]
    return _Builder(work, bulk).input(result, result.inputs[0])


@final
class _Builder:
    """Each node is loaded before its parent is built, which can then choose its method from the sizes."""

    def __init__(self, work: Work, bulk: Bulk) -> None:
        self._work = work
        self._bulk = bulk

    def input(self, step: Step, rows: Input) -> Node:
        # A comprehension would add a frame for each step, and the deepest plans would exceed the recursion limit.
        parts = list(map(self._flow, rows.flows, repeat(rows.columns), repeat(step)))
        return parts[0] if len(parts) == 1 else Union(parts, step.id)

    def _flow(self, flow: Flow, columns: Sequence[Variable], step: Step) -> Node:
        producer, stages = flow
        if _is_plain_inner_join(producer) and (join := _flattened(producer)):
            stages = (*join.stages, *stages)
            source = self._inner_join(join, _needed(stages, columns), producer.id)
        elif isinstance(producer, TableStep):
            source = self._table(producer, _needed(stages, columns))
        else:
            source = self._step(producer)
            source.start()
        sorted_text = sorted_text_of(step)
        if stages or sorted_text or list(source.columns) != list(columns):
            source = Stages(source, stages, columns, sorted_text, step.id)
        # The stages of rows that depend on no table can call a user function, which must run once.
        is_constant = not isinstance(source, StoredRows) and not any(isinstance(node, Table | Clock) for node in source.walk())
        if is_constant or source.height > _HEIGHT_MAX:
            source = StoredRows(self._work, self._bulk, source, step.id)
            source.start()
        return source

    def _table(self, step: TableStep, needed: Set[Variable]) -> Node:
        read = step.inputs[0].flows[0].producer
        assert isinstance(read, ReadStep)
        return Table(self._work, self._bulk, read, [column for column in step.columns if column in needed], step.id)

    def _inner_join(self, join: _FlatJoin, needed: Set[Variable], step_id: str) -> Node:
        inputs = [self.input(step, rows) for step, rows in join.inputs]
        return InnerJoin(inputs, join.equalities, [column for column in dict.fromkeys(join.columns) if column in needed], step_id)

    def _step(self, step: Step) -> Node:
        if not step.inputs:
            return StoredRows(self._work, self._bulk, None, step.id)
        if isinstance(step, TopStep):
            step = _without_local_top(step)
        sources = list(map(self.input, repeat(step), step.inputs))
        match step:
            case ExplodeStep():
                return Explode(sources[0], step)
            case ClockStep():
                return Clock(sources[0], step)
            case JoinStep() if step.join_kind == "INNER" or _has_only_inequality(step) or step.id in self._work.lessons.stored_steps:
                return StoredJoin(sources[0], sources[1], step)
            case JoinStep():
                return OuterJoin(sources[0], sources[1], step)
            case TopStep() if not step.inputs[0].keys and step.function != "DENSE_RANK":
                return Leaders(sources[0], step)
            case AggregateStep() if split := split_aggregate(sources[0], step):
                return split
            case AggregateStep() if not any(call.is_ordered for call in step.calls) and any(map(_needs_values, step.calls)):
                return GroupsWithValues(sources[0], step)
        assert isinstance(step, AggregateStep | TopStep | WindowStep | TileStep | StoredCallStep)
        return Groups(sources[0], step)


def _needed(stages: Sequence[Stage], columns: Sequence[Variable]) -> frozenset[Variable]:
    return variables_in(*(stage.expression for stage in stages)).union(columns)


def _needs_values(call: Call) -> bool:
    return call.distinct or call.function == "FIRST"


def _has_only_inequality(step: JoinStep) -> bool:
    return bool(step.comparisons) and not step.inputs[0].key_width


def _is_plain_inner_join(step: Step) -> bool:
    return isinstance(step, JoinStep) and step.join_kind == "INNER" and not _has_only_inequality(step)


def _flattened(step: Step) -> _FlatJoin | None:
    """Return None if the two inputs have a variable in common."""
    assert isinstance(step, JoinStep)
    sides = [_inlined(step, rows) for rows in step.inputs]
    if sides[0][0].variables & sides[1][0].variables:
        sides = [_as_one_input(step, rows) for rows in step.inputs]
    (left, left_keys), (right, right_keys) = sides
    if left.variables & right.variables:
        return None
    return _FlatJoin(
        [*left.inputs, *right.inputs],
        [*left.equalities, *right.equalities, *map(Equality, left_keys, step.comparisons, right_keys)],
        [*left.stages, *right.stages, *(Stage("filter", condition) for condition in step.conditions)],
    )


def _as_one_input(step: Step, rows: Input) -> tuple[_FlatJoin, Sequence[Variable]]:
    return _FlatJoin([(step, rows)], [], []), rows.keys


def _inlined(step: Step, rows: Input) -> tuple[_FlatJoin, Sequence[Variable]]:
    """Return an input as a join, and its keys as columns of that join's inputs. A key that a stage computes keeps the input whole."""
    (producer, stages), *other_flows = rows.flows
    if other_flows or not _is_plain_inner_join(producer) or (join := _flattened(producer)) is None:
        return _as_one_input(step, rows)
    join = replace(join, stages=[*join.stages, *stages])
    columns = join.columns
    slots = origins(columns, join.stages)
    if not all(key in slots for key in rows.keys):
        return _as_one_input(step, rows)
    return join, [columns[slots[key]] for key in rows.keys]


def _without_local_top(step: TopStep) -> TopStep:
    """A plan computes the top of each task before the overall one. One maintainer needs only the second step."""
    (producer, stages), *other_flows = step.inputs[0].flows
    if other_flows or stages or not isinstance(producer, TopStep) or producer.columns[-1] != step.columns[-1]:
        return step
    merged = replace(step, inputs=producer.inputs)
    merged.number = step.number
    return merged
