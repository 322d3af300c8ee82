"""The operators that run the stateless steps of a plan."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, TypeAlias

from odradek.sql.language.types.sql_types import Row
from odradek.streams.processors.node import NodeContext, Operator, Process
from odradek.streams.processors.tables import DerivedTable, TableOperator
from odradek.streams.stores.store import Change, StoreSpec

RowFunction: TypeAlias = Callable[[Any, Any], Row | None]


class Chain:
    """Consecutive steps of a stream, as the lines of one function of `key` and `row`. A record then costs one call, not one per step.

    The lines contain only numbers and generated names. Everything that comes from SQL text is passed in with `bind`.
    """

    def __init__(self, *, reads_changes: bool = False) -> None:
        self._first = ["row = row[0]"] if reads_changes else []
        self._lines: list[str] = []
        # The lines for a record with a null value, or None once such records are dropped.
        self._null_lines: list[str] | None = []
        self._values: dict[str, object] = {}
        self.changes_key = False
        # The lines that pass on a row. After replacing them, the caller adds no more steps.
        self.ending = ["forward(key, row)"]

    def __bool__(self) -> bool:
        return bool(self._first or self._lines) or self._null_lines != []

    def bind(self, value: object) -> str:
        name = f"value_{len(self._values)}"
        self._values[name] = value
        return name

    def add(self, *lines: str) -> None:
        self._lines += lines

    def add_for_null(self, *lines: str) -> None:
        if self._null_lines is not None:
            self._null_lines += lines

    def drop_nulls(self) -> None:
        self._null_lines = None

    def operator(self, counts: list[int]) -> Operator:
        null_lines = ["return"] if self._null_lines is None else [*self._null_lines, "forward(key, None)", "return"]
        body = [*self._first, "if row is None:", *(f"    {line}" for line in null_lines), *self._lines, *self.ending]
        source = [
            f"def operator(node, counts, {', '.join(self._values)}):",
            "    context, forward = node.context, node.forward",
            "    def process(key, row):",
            *(f"        {line}" for line in body),
            "    return process",
        ]
        namespace: dict[str, Any] = {}
        exec(compile("\n".join(source), "<sql steps>", "exec"), namespace)
        values = tuple(self._values.values())
        return lambda node: namespace["operator"](node, counts, *values)


class TableStep(DerivedTable):
    """Computes each row of a table from its parent's. A filter returns None for the rows that it removes."""

    def __init__(
        self, parent: TableOperator, store: StoreSpec | None, compute: RowFunction, is_filter: bool, counts: list[int], index: int
    ) -> None:
        super().__init__(parent, store)
        self._compute, self._is_filter, self._counts, self._index = compute, is_filter, counts, index
        if is_filter:
            self.sends_old = parent.enable_old_values(False)

    def row_function(self, node: NodeContext) -> RowFunction:
        return self._compute

    def skips_absent_rows(self) -> bool:
        return self._is_filter

    def __call__(self, node: NodeContext) -> Process:
        forward, counts, index = node.forward, self._counts, self._index

        def count(key: Any, change: Change) -> None:
            counts[index] += change[0] is not None
            forward(key, change)

        return super().__call__(replace(node, forward=count))
