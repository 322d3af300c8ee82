"""Decides whether a scan may omit a record that it cannot read: a decision covers the record, or the query's conditions reject it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, partial
from typing import final

from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.conditions import Bounds
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.topics import location
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.conditions import columns_in, is_volatile
from odradek.sql.language.binder.lowering import lowered
from odradek.sql.language.catalog.skips import SkipDecisions
from odradek.sql.language.codegen.compiler import EvaluationError, compile_predicate
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.syntax.expressions import ColumnRef, Expression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row, SqlType

# Takes the names of columns, and returns the function from a record to their values, or to None if they are unknown.
OpenPart = Callable[[Sequence[str]], Callable[[ConsumerRecord], Row | None]]


@final
class Omissions:
    def __init__(self, decisions: SkipDecisions, run: Run, bounds: Bounds, columns: Sequence[Column], open_part: OpenPart) -> None:
        self._decisions, self._run = decisions, run
        self._bounds, self._open_part = bounds, open_part
        self._types = {ColumnRef(column.name, bounds.alias): column.type for column in columns}

    def allows(self, record: ConsumerRecord) -> bool:
        # The answer depends on the query and on the catalog, so the record's chunk must not be cached.
        self._run.irregular_count += 1
        return self.is_accepted(record) or (self._run.rejects_faults and any(rejects(record) for rejects in self._tests))

    def is_accepted(self, record: ConsumerRecord) -> bool:
        return self._decisions.allows(record)

    def remedy(self, record: ConsumerRecord) -> str:
        return self._decisions.remedy(record)

    def report(self, record: ConsumerRecord, what: str, reason: str, hint: str = "", *, sqlstate: str | None = None) -> None:
        """Fail or warn because of a record that the scan may not omit."""
        self._run.report_unreadable(
            self._decisions.subject.sql_name, what, f"{location(record)}: {reason}", hint, remedy=self.remedy(record), sqlstate=sqlstate
        )

    @cached_property
    def _tests(self) -> list[Callable[[ConsumerRecord], bool]]:
        return list(self._compile_tests())

    def _compile_tests(self) -> Iterator[Callable[[ConsumerRecord], bool]]:
        bounds, functions = self._bounds, self._bounds.functions
        for condition in bounds.conditions if functions is not None else ():
            assert functions is not None
            used = list(columns_in(condition))
            if not used or not self._types.keys() >= set(used) or is_volatile(condition, functions):
                continue
            scope = Scope(partial(self._resolve, used), functions, standard=bounds.has_text_times)
            try:
                matches = compile_predicate(lowered(condition, scope, converts_text_times=bounds.has_text_times), scope)
            except SqlError:
                # It has a subquery.
                continue
            yield partial(_rejects, self._open_part([column.name for column in used]), matches)

    def _resolve(self, used: Sequence[ColumnRef], node: Expression) -> tuple[int, SqlType] | None:
        return (used.index(node), self._types[node]) if isinstance(node, ColumnRef) and node in used else None


def _rejects(read: Callable[[ConsumerRecord], Row | None], matches: Callable[[Row], bool], record: ConsumerRecord) -> bool:
    try:
        return (row := read(record)) is not None and not matches(row)
    except EvaluationError:
        return False
