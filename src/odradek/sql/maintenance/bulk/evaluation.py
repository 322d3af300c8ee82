"""Chooses between DuckDB and Python for each part of a tree."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import final

from odradek.sql.adhoc.sources import ColumnBatch
from odradek.sql.maintenance.nodes.base import Node
from odradek.sql.maintenance.work import Work
from odradek.sql.syntax.expressions import Expression
from odradek.sql.views.encoding import Change
from odradek.sql.views.operators.accumulators import Partial
from odradek.sql.views.plan import AggregateStep, Step, TopStep


@final
class Evaluation:
    """Implements `Bulk`."""

    def __init__(self, work: Work, directory: Path, user: str) -> None:
        self._work = work

    def result(self, node: Node) -> Iterator[ColumnBatch | list[Change]]:
        return self.rows(node)

    def rows(self, node: Node) -> Iterator[list[Change]]:
        return node.scan()

    def rows_where(self, node: Node, condition: Expression) -> Iterator[list[Change]]:
        return node.scan()

    def grouped_rows(self, node: Node, step: Step) -> Iterator[list[Change]] | None:
        return None

    def first_rows(self, node: Node, step: TopStep, count: int) -> Iterator[list[Change]] | None:
        return None

    def partial_states(self, node: Node, step: AggregateStep) -> Iterator[list[Partial]] | None:
        return None
