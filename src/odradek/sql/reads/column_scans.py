"""Runs the filter and the projection of a pull query on the copy of a view.

Arrow evaluates only conditions whose result cannot differ from the generated code's. That code evaluates everything else, on rows that
have only the columns that it uses.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import reduce
from itertools import repeat
from typing import Any, Final, TypeAlias, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.binder.conditions import columns_in
from odradek.sql.catalog.model import ROWTIME
from odradek.sql.duck.storage import storage_of
from odradek.sql.errors import SqlError
from odradek.sql.expressions.checker import Checker
from odradek.sql.expressions.typed import Constant
from odradek.sql.reads.column_kernels import COMPARISONS, EQUALITIES, INTEGERS, Kernel, kernel_of
from odradek.sql.reads.projection import Projection
from odradek.sql.syntax.expressions import Between, Cast, ColumnRef, Comparison, Expression, InList, IsNull, Literal, Logical, Not
from odradek.sql.types.sql_types import BOOLEAN, STRING, Row
from odradek.sql.user_threads import UserThread

RowFunction: TypeAlias = Callable[[Row], Row | None]
# Applies a function to rows, and returns the results that are not None.
Evaluate: TypeAlias = Callable[[list[Row], RowFunction], Awaitable[list[Row]]]

# Python handles this many rows in one turn of the event loop. LIMIT stops between two such slices.
_SLICE_ROWS: Final = 1_000
_MASK_NODES_MAX: Final = 200


@final
class ColumnScan:
    """`matches` implements `where`. A costly query has a `thread`, and creates this object there."""

    def __init__(
        self, projection: Projection, where: Expression | None, matches: Callable[[Row], bool] | None, thread: UserThread | None
    ) -> None:
        view, expressions = projection.source, projection.expressions
        self._projection = projection
        self._thread = thread
        self._columns = (*view.schema.keys, *view.schema.values, ROWTIME)
        self._positions = {column.name: position for position, column in enumerate(self._columns)}
        self._matches = matches
        self._project = projection.project
        self._node_count = 0
        self._mask = None if where is None else self._mask_of(where)
        self._filter_inputs = self._inputs_of([] if where is None else [where])
        self._projection_inputs = self._inputs_of(expressions)
        selected = [self._positions[expression.name] for expression in expressions if isinstance(expression, ColumnRef)]
        self._selected = selected if len(selected) == len(expressions) else None

    async def results(
        self, batches: Sequence[pa.RecordBatch], evaluate: Evaluate, accepts_tables: Callable[[], bool]
    ) -> AsyncIterator[list[Row] | pa.Table]:
        async for batch in self._filtered(batches, evaluate):
            if not len(batch):
                yield []
            elif self._selected is not None and accepts_tables():
                yield pa.Table.from_batches([batch.select(self._selected)])
            else:
                for start in range(0, len(batch), _SLICE_ROWS):
                    yield await evaluate(self._rows(batch.slice(start, _SLICE_ROWS), self._projection_inputs), self._project)

    async def _filtered(self, batches: Sequence[pa.RecordBatch], evaluate: Evaluate) -> AsyncIterator[pa.RecordBatch]:
        for batch in batches:
            masked = await self._thread.run(self._masked, batch) if self._thread else self._masked(batch)
            if masked is not None:
                yield masked
            else:
                for start in range(0, len(batch), _SLICE_ROWS):
                    part = batch.slice(start, _SLICE_ROWS)
                    matching = await evaluate(self._rows(part, self._filter_inputs), self._if_matching)
                    yield part.take([row[-1] for row in matching]) if matching else part[:0]

    def _masked(self, batch: pa.RecordBatch) -> pa.RecordBatch | None:
        if self._matches is None:
            return batch
        if self._mask is not None:
            with suppress(pa.ArrowInvalid):
                return batch.filter(self._mask(batch))
        return None

    def _if_matching(self, row: Row) -> Row | None:
        assert self._matches is not None
        return row if self._matches(row) else None

    def _inputs_of(self, expressions: Sequence[Expression]) -> set[str]:
        return {reference.name for expression in expressions for reference in columns_in(expression)}

    def _rows(self, batch: pa.RecordBatch, used: set[str]) -> list[Row]:
        """The other columns are None. Each row ends with its position."""
        values: list[Iterable[Any]] = [
            storage_of(column.type).values(batch.column(position)) if column.name in used else repeat(None)
            for position, column in enumerate(self._columns)
        ]
        return list(zip(*values, range(len(batch)), strict=False))

    def _mask_of(self, condition: Expression) -> Kernel | None:
        """Return None unless Arrow can evaluate the whole condition."""
        self._node_count += 1
        if self._node_count > _MASK_NODES_MAX:
            return None
        match condition:
            case Logical(operator, left, right):
                return self._combined(pc.and_kleene if operator == "AND" else pc.or_kleene, map(self._mask_of, (left, right)))
            case Between(operand, low, high):
                return self._combined(pc.and_kleene, map(self._mask_of, (Comparison(">=", operand, low), Comparison("<=", operand, high))))
            case InList(ColumnRef(name), values) if 0 < len(values) <= _MASK_NODES_MAX:
                return self._combined(pc.or_kleene, (self._compared(name, "=", value) for value in values))
            case Not(operand) if inner := self._mask_of(operand):
                return lambda batch: pc.invert(inner(batch))
            case IsNull(ColumnRef(name), negated) if self._columns[self._positions[name]].type.base != "STRUCT":
                test = pc.is_valid if negated else pc.is_null
                return lambda batch: test(batch.column(self._positions[name]))
            case ColumnRef(name):
                return self._compared(name, "=", Literal(True, BOOLEAN))
            case Comparison(operator, ColumnRef(name), value) if mask := self._compared(name, operator, value):
                return mask
        with suppress(SqlError):
            bound = self._projection.binder.condition(condition)
            node = Checker(self._projection.scope_of(bound)).check(bound.expression)
            if node.type == BOOLEAN and not isinstance(node, Constant):
                return kernel_of(node)
        return None

    def _combined(self, combine: Callable[[pa.Array, pa.Array], pa.Array], parts: Iterable[Kernel | None]) -> Kernel | None:
        masks = []
        for part in parts:
            if part is None:
                return None
            masks.append(part)
        return lambda batch: reduce(combine, (mask(batch) for mask in masks))

    def _compared(self, name: str, operator: str, value: Expression) -> Kernel | None:
        """For a literal of the column's type. Such a comparison is the same in both dialects, and in any list."""
        if isinstance(value, Cast) and isinstance(value.operand, Literal) and value.operand.type == value.type:
            value = value.operand
        if not isinstance(value, Literal):
            return None
        position = self._positions[name]
        sql_type = self._columns[position].type
        compare = None
        if sql_type in INTEGERS and value.type in INTEGERS:
            compare = COMPARISONS.get(operator)
        elif sql_type in (STRING, BOOLEAN) and value.type == sql_type:
            compare = EQUALITIES.get(operator)
        constant = kernel_of(Constant(sql_type, value.value))
        if compare is None or constant is None:
            return None
        return lambda batch: compare(batch.column(position), constant(batch))
