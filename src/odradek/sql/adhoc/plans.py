"""Reuses the translation of an ad hoc query for later queries of the same shape.

A plan has no source, offset or permission, and no run changes it. Each run looks up and authorizes its sources as a new query does, and
uses the plan only if they have exactly the columns that it was bound to. In any other case, including an error, the query is bound again.
"""

from __future__ import annotations

import threading
import time
from collections import OrderedDict
from collections.abc import Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, cast, final

from odradek.sql.adhoc.conditions import bounds_of
from odradek.sql.adhoc.plan_filters import PLACEHOLDER, Filter, FilterWriter
from odradek.sql.adhoc.program import Program, Translated
from odradek.sql.adhoc.queries import check_length, translate_query
from odradek.sql.adhoc.query_shapes import Shape, shape_of
from odradek.sql.adhoc.run import Run
from odradek.sql.adhoc.sources import Sources
from odradek.sql.errors import SqlError
from odradek.sql.syntax.fingerprints import is_identical
from odradek.sql.syntax.queries import Query, SourceRef
from odradek.sql.types.schema import Column

PLANS_MAX: Final = 256
# For all plans together. A size is the length of the translation plus the number of parts of the query and its sources.
SIZE_MAX: Final = 1_000_000
PLAN_SIZE_MAX: Final = SIZE_MAX // 10


@dataclass(frozen=True, slots=True)
class _Table:
    """All that the binder knows of a source."""

    reference: SourceRef
    columns: Sequence[Column]
    hidden: frozenset[str]
    is_declared: bool
    primary_key: Sequence[Column]

    @classmethod
    def of(cls, reference: SourceRef, sources: Sources) -> _Table:
        source = sources(reference)
        return cls(reference, tuple(source.columns), source.hidden, source.is_declared, getattr(source, "primary_key", ()))

    def is_current(self, sources: Sources) -> bool:
        current = _Table.of(self.reference, sources)
        return self == current and all(map(is_identical, self.columns, current.columns))


@dataclass(frozen=True, slots=True)
class _Plan:
    """The text of `query` has placeholders for the filters. `program` never runs, and its sources are `_Table`s."""

    query: Translated
    program: Program
    filters: Sequence[Filter]

    @property
    def tables(self) -> list[_Table]:
        return [cast("_Table", use.source) for use in self.program.uses]

    def for_query(self, shape: Shape, sources: Sources) -> _Plan | None:
        """Return None if the plan does not fit. Raises SqlError."""
        if not all(table.is_current(sources) for table in self.tables):
            return None
        filters = []
        for known in self.filters:
            current = known.for_query(shape, self.program.functions)
            if current is None:
                return None
            filters.append(current)
        return replace(self, filters=filters)


@final
class PlanCache:
    """Any thread may use it. Users share no plans, and the least recently used plan is evicted first."""

    def __init__(self) -> None:
        self.reuse_count = 0
        self._lock = threading.Lock()
        self._plans: OrderedDict[Hashable, tuple[_Plan, int]] = OrderedDict()
        self._size = 0

    def clear(self) -> None:
        with self._lock:
            self._plans.clear()
            self._size = 0

    def translate(self, query: Query, sources: Sources, program: Program, user: str | None) -> Translated:
        """Like `translate_query`. `sources` must return the same object for equal references."""
        shape = shape_of(query, program.functions)
        if shape is None:
            return translate_query(query, sources, program)
        # The functions carry every setting that the binder reads. A constant date with a two-digit year depends on the current year.
        key = (user, program.functions, time.gmtime().tm_year, shape.key)
        plan = self._find(key, shape, sources)
        if plan is None:
            plan = _new_plan(query, shape, sources, program)
        else:
            self.reuse_count += 1
            program.copy_from(plan.program)
            _attach_sources(program, sources)
            _update_bounds(program, plan.filters)
        translated = _with_filters(plan, program, query)
        if program.is_reusable:
            column_count = sum(len(table.columns) for table in plan.tables)
            self._keep(key, plan, len(translated.text) + sum(map(len, program.setup)) + len(shape.key) + column_count)
        return translated

    def _find(self, key: Hashable, shape: Shape, sources: Sources) -> _Plan | None:
        with self._lock:
            plan, _ = self._plans.get(key, (None, 0))
        if plan is not None:
            # Binding the whole query reports the error with its position, or finds a field that a topic's sample lacks.
            with suppress(SqlError):
                return plan.for_query(shape, sources)
        return None

    def _keep(self, key: Hashable, plan: _Plan, size: int) -> None:
        if size > PLAN_SIZE_MAX:
            return
        with self._lock:
            _, replaced_size = self._plans.pop(key, (None, 0))
            self._plans[key] = plan, size
            self._size += size - replaced_size
            while len(self._plans) > PLANS_MAX or self._size > SIZE_MAX:
                _, (_, evicted_size) = self._plans.popitem(last=False)
                self._size -= evicted_size


def _new_plan(query: Query, shape: Shape, sources: Sources, program: Program) -> _Plan:
    writer = FilterWriter(shape)
    kept = Program(program.functions, Run())
    try:
        translated = translate_query(query, lambda reference: _Table.of(reference, sources), program, writer.write)
        kept.copy_from(program)
    finally:
        _attach_sources(program, sources)
    if not writer.has_all_literals:
        program.is_reusable = False
    return _Plan(translated, kept, writer.filters)


def _attach_sources(program: Program, sources: Sources) -> None:
    for use in program.uses:
        use.source = sources(cast("_Table", use.source).reference)


def _update_bounds(program: Program, filters: Sequence[Filter]) -> None:
    current = {id(known.slot.condition.written): known.written for known in filters}
    for use in program.uses:
        if use.bounds is not None:
            conditions = [current.get(id(condition), condition) for condition in use.bounds.conditions]
            use.bounds = bounds_of(conditions, use.bounds.alias, program.functions, has_text_times=use.bounds.has_text_times)


def _with_filters(plan: _Plan, program: Program, query: Query) -> Translated:
    for known in plan.filters:
        program.setup += [statement for statement in known.setup if statement not in program.setup]
        for call in known.calls:
            program.add_call(call)
    # Text and the numbers of filters alternate.
    parts = PLACEHOLDER.split(plan.query.text)
    parts[1::2] = [plan.filters[int(number)].text for number in parts[1::2]]
    check_length(sum(map(len, parts)), query.position)
    return plan.query._replace(text="".join(parts))
