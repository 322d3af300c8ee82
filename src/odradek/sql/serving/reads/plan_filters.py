"""The filters of a reusable plan. Each is translated separately, and the plan's text has a placeholder for it.

A filter with other literals goes through the binder and the writer again, so types, scales, patterns and folded constants are those of a
new query.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NoReturn, final

from odradek.sql.engines.adhoc.program import Program, PythonCall, Sql
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.conditions import columns_in
from odradek.sql.language.binder.ordered_text import compared_operands
from odradek.sql.language.binder.scalars import rebound, resolved_form
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression, Literal, rewrite, walk
from odradek.sql.language.syntax.fingerprints import is_identical
from odradek.sql.serving.reads.query_shapes import Shape, may_read_clock

# A user's text cannot look like this, because unprintable characters are written in hexadecimal.
PLACEHOLDER: Final = re.compile("\0([0-9]+)\0")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Slot:
    """What a filter keeps from the query that was bound first."""

    number: int
    condition: tree.Scalar
    values: Mapping[tree.Input, Sql]
    has_text_times: bool
    reads_clock: bool
    # By the id of each literal in `condition` that can change, its index in the shape's literals.
    indexes: Mapping[int, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Filter:
    """The translation of a slot for one list of literals."""

    slot: _Slot
    literals: Sequence[Literal]
    written: Expression
    text: str
    calls: Sequence[PythonCall]
    setup: Sequence[str]

    def for_query(self, shape: Shape, functions: Functions) -> Filter | None:
        """Return None if the query's literals would change the rest of the plan. Raises SqlError."""
        slot, first = self.slot, self.slot.condition
        literals = {literal_id: shape.literals[index] for literal_id, index in slot.indexes.items()}
        if not slot.reads_clock and is_identical(list(literals.values()), self.literals):
            return self
        condition = rebound(first, rewrite(resolved_form(first), lambda node: literals.get(id(node))), functions)
        if not is_identical(_probed_operands(condition.written), _probed_operands(first.written)):
            return None
        return _translate(slot, condition, shape, functions)


@final
class FilterWriter:
    """Writes the WHERE conditions of a new plan, and collects its filters."""

    def __init__(self, shape: Shape) -> None:
        self.filters: list[Filter] = []
        self._shape = shape

    def write(self, condition: tree.Scalar, scalars: Scalars) -> str:
        functions = scalars.program.functions
        nodes = list(walk(resolved_form(condition)))
        indexes = {id(node): self._shape.indexes[id(node)] for node in nodes if id(node) in self._shape.indexes}
        reads_clock = any(may_read_clock(node, functions) for node in nodes)
        if condition.origin is not None and condition.origin.compares_labels:
            # Its literals stay fixed, because only a new plan gets their warnings.
            scalars.program.is_reusable &= not reads_clock
            return scalars.condition([condition], "WHERE")
        if not indexes and not reads_clock:
            return scalars.condition([condition], "WHERE")
        if reads_clock and _reads_clock_elsewhere(condition, functions):
            scalars.program.is_reusable = False
        slot = _Slot(
            number=len(self.filters),
            condition=condition,
            values={found: scalars.input(found) for found in condition.inputs.values()},
            has_text_times=scalars.has_text_times,
            reads_clock=reads_clock,
            indexes=indexes,
        )
        self.filters.append(_translate(slot, condition, self._shape, functions))
        return f"\0{slot.number}\0"


def _translate(slot: _Slot, condition: tree.Scalar, shape: Shape, functions: Functions) -> Filter:
    program = Program(functions, Run(), name_suffix=f"_{slot.number}")
    program.values.update(slot.values)
    text = Scalars(program, _reject_subquery, has_text_times=slot.has_text_times).condition([condition], "WHERE")
    literals = [shape.literals[index] for index in slot.indexes.values()]
    return Filter(slot=slot, literals=literals, written=condition.written, text=text, calls=program.calls, setup=program.setup)


def _reads_clock_elsewhere(condition: tree.Scalar, functions: Functions) -> bool:
    """A filter's inputs and probes are written outside its text. In a lateral subquery, CURRENT_DATE is an input."""
    probed, _ = _probed_operands(condition.written)
    return any(may_read_clock(node, functions) for part in (*condition.inputs, *probed) for node in walk(part))


def _reject_subquery(query: tree.Query) -> NoReturn:
    raise AssertionError("a filter has no subquery")


def _probed_operands(condition: Expression) -> list[list[Expression]]:
    """The rest of the plan can examine these operands, to warn about numbers that are ordered as text."""
    probed = [operand for operand in compared_operands(condition) if columns_in(operand)]
    suspected = [operand for operand in compared_operands(condition, needs_literal=True) if not isinstance(operand, Literal)]
    return [probed, suspected]
