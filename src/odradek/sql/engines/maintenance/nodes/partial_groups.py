"""An aggregate in two parts, between which the states of groups are joined with dimensions. The states are exact, so the result is too."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Any, final

from odradek.sql.engines.maintenance.nodes.base import Node
from odradek.sql.engines.maintenance.nodes.groups import Groups
from odradek.sql.engines.views.encoding import Change, key_getter
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.operators.aggregate import PartialAggregate
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.language.functions.java_numbers import EXACT
from odradek.sql.language.types.sql_types import DecimalType


@final
class PartialGroups(Groups):
    """A row has the keys of a group of facts, and the slots of its state."""

    def __init__(self, source: Node, step: AggregateStep) -> None:
        super().__init__(source, step)
        self.fits_columns = False

    def describe(self) -> str:
        return f"[ AGGREGATE ] the facts by {self.names(self.keys) or 'nothing'}, before their dimensions | stores: one entry per group"

    def _create_operator(self, resources: Resources) -> Operator:
        assert isinstance(self.step, AggregateStep)
        return PartialAggregate(self.step, resources)

    def _is_large(self) -> bool:
        return True


@final
class MergedGroups(Groups):
    """A row of the input has the keys of a group, and the slots of a state to add to it."""

    def _is_large(self) -> bool:
        return True

    def _all_items(self) -> Iterable[list[Any]]:
        return map(self._items_of, self.bulk.rows(self.source))

    @cached_property
    def _items_of(self) -> Callable[[list[Change]], list[Any]]:
        assert isinstance(self.step, AggregateStep)
        key_of, width = key_getter(self.step.inputs[0].keys), len(self.keys)
        multipliers = [EXACT.multiply if isinstance(slot, DecimalType) else int.__mul__ for slot in Accumulators(self.step).types]

        def partial_of(change: Change) -> Partial:
            row, weight = change
            return key_of(row[:width]), [multiply(value, weight) for multiply, value in zip(multipliers, row[width:], strict=True)]

        return lambda changes: list(map(partial_of, changes))
