"""Computes the results of whole groups in memory. They are identical to those of the operators, which store their groups."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, TypeAlias, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.views.encoding import Change, key_getter, order_encoder, pack, row_decoder, with_tail
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.operators.base import Resources
from odradek.sql.engines.views.operators.frames import COPY_BYTES, Segment, row_of
from odradek.sql.engines.views.operators.ordered_values import built_in_values
from odradek.sql.engines.views.operators.positions import Positions
from odradek.sql.engines.views.operators.top import add_visible
from odradek.sql.engines.views.operators.window import reach_of, report, results_at
from odradek.sql.engines.views.operators.window_functions import Running, WindowFunction, implementation, tile_of
from odradek.sql.engines.views.plan import AggregateStep, Step, TileStep, TopStep, WindowStep
from odradek.sql.engines.views.relations import Call
from odradek.sql.engines.views.state import Section
from odradek.streams.stores.backend import MemoryBackend

# Takes all rows of one group, which are at least one and have positive weights.
Evaluate: TypeAlias = Callable[[list[Change]], list[Change]]


def group_evaluator(step: Step, resources: Resources) -> Evaluate:
    match step:
        case AggregateStep():
            return WholeAggregate(step, resources).evaluate
        case TopStep():
            return _Top(step).evaluate
        case WindowStep():
            return _Window(step, resources).evaluate
    assert isinstance(step, TileStep)
    return _Tiles(step, resources).evaluate


def is_summable(call: Call) -> bool:
    """Whether the call's state for a group follows from its states for any parts of that group."""
    return not (call.distinct or call.is_ordered)


@final
class WholeAggregate:
    def __init__(self, step: AggregateStep, resources: Resources) -> None:
        # No row is removed, so FIRST needs only its smallest candidate.
        rows = replace(step.inputs[0], is_append_only=True)
        accumulators = Accumulators(AggregateStep([rows], step.columns, step.calls, step.is_total, None))
        self.combine = accumulators.combiner()
        self._slots = accumulators.slots
        self._merge = accumulators.merger()
        self._distinct = [
            (picker([rows.columns.index(column) for column in call.inputs]), key_getter(call.inputs), accumulators.combiner(call))
            for call in self._slots
            if call.distinct and not call.is_ordered
        ]
        unused = Section(b"", MemoryBackend())
        self._ordered = {call: built_in_values(call, rows.columns, unused, resources) for call in self._slots if call.is_ordered}
        self._finish = accumulators.finisher(resources.problems, {call: values.result_of for call, values in self._ordered.items()})

    def evaluate(self, rows: list[Change]) -> list[Change]:
        ((key, summed),) = self.combine(rows)
        state = list(summed)
        for inputs_of, normalize, combine in self._distinct:
            representatives = {pack(normalize(inputs_of(row))): (row, 1) for row, _ in rows}
            for _, distinct_state in combine(representatives.values()):
                state = self._merge(state, distinct_state)
        for call, ordered in self._ordered.items():
            weights: dict[bytes, int] = {}
            for row, weight in rows:
                if (entry := ordered.values.entry(row)) is not None:
                    weights[entry] = weights.get(entry, 0) + weight
            state[self._slots[call]] = weights
        return self._finish([(key, state)], 1)

    def finish(self, partials: Iterable[Partial]) -> list[Change]:
        """Return the results of groups with these states. All calls must be summable."""
        return self._finish(partials, 1)


@final
class _Top:
    def __init__(self, step: TopStep) -> None:
        self._step = step
        self._order = order_encoder(step.order, step.inputs[0].columns)

    def evaluate(self, rows: list[Change]) -> list[Change]:
        numbers_rows = self._step.function == "ROW_NUMBER"
        weights: Counter[bytes] = Counter()
        members: dict[bytes, list[Change]] = {}
        for row, weight in rows:
            position = with_tail(self._order(row), pack(row)) if numbers_rows else self._order(row)
            weights[position] += weight
            members.setdefault(position, []).append((row, weight))
        visible: dict[tuple[bytes, int], int] = {}
        add_visible(self._step, weights, visible)
        if numbers_rows:
            return [((*members[position][0][0], rank), copies) for (position, rank), copies in visible.items()]
        return [((*row, rank), weight) for position, rank in visible for row, weight in members[position]]


def _sorted_copies(positions: Positions, rows: list[Change]) -> list[bytes]:
    """Return the keys that the window operator would store, without their partition."""
    ordered = sorted((position, weight) for _, position, weight in positions.of(rows))
    return [position + number.to_bytes(COPY_BYTES) for position, weight in ordered for number in range(weight)]


@final
class _Window:
    def __init__(self, step: WindowStep, resources: Resources) -> None:
        rows = step.inputs[0]
        self._step = step
        self._problems = resources.problems
        self._positions = Positions(step, b"", resources.problems)
        self._functions = [implementation(call)(call, step, resources.functions) for call in step.calls]
        self._decode = row_decoder(rows.types)
        self._decode_results = row_decoder(column.type for column in step.columns[len(rows.columns) :])

    def evaluate(self, rows: list[Change]) -> list[Change]:
        step, functions = self._step, self._functions
        segment = Segment(_sorted_copies(self._positions, rows), self._decode, step.order, step.inputs[0].columns)
        if not segment.count:
            return []
        results = [function.results(segment, _carries(function, segment)) for function in functions]
        reach = reach_of(functions, segment) if segment.sizes[-1] > step.rows_max else None
        changes: list[Change] = []
        for index, row in enumerate(segment.rows):
            low, high = (0, 0) if reach is None else reach(index)
            is_over_limit = segment.sizes[high] - segment.sizes[low] > step.rows_max
            values, problem = results_at(() if is_over_limit else results, index, len(functions))
            if problem is not None:
                report(self._problems, problem, 1)
            changes.append((row + self._decode_results(pack(values)), 1))
        return changes


def _carries(function: WindowFunction, segment: Segment) -> list[Any]:
    carries: list[Any] = [None]
    if isinstance(function, Running):
        for index in range(segment.count):
            carries.append(function.advance(carries[-1], segment, index))
    return carries


@final
class _Tiles:
    def __init__(self, step: TileStep, resources: Resources) -> None:
        self._count = step.count
        self._positions = Positions(step, b"", resources.problems)
        self._decode = row_decoder(step.inputs[0].types)

    def evaluate(self, rows: list[Change]) -> list[Change]:
        keys = _sorted_copies(self._positions, rows)
        return [((*self._decode(row_of(key)), tile_of(index, len(keys), self._count)), 1) for index, key in enumerate(keys)]
