"""The translation of a bound tree for DuckDB, in the form that later queries of the same shape reuse.

Each run looks up and authorizes its sources as a new query does, and uses the translation only if they have exactly the columns that it
was bound to. In any other case, including an error, the query is bound again.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import cast, final

from odradek.sql.engines.adhoc.conditions import bounds_of
from odradek.sql.engines.adhoc.program import Program, Translated
from odradek.sql.engines.adhoc.queries import check_length, write_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.sources import Sources
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.queries import Query
from odradek.sql.serving.reads.bound_queries import BoundQuery, BoundTable, bind_query, table_of
from odradek.sql.serving.reads.plan_filters import PLACEHOLDER, Filter, FilterWriter
from odradek.sql.serving.reads.query_shapes import Shape


@final
@dataclass(frozen=True, slots=True)
class Translation:
    """The text of `query` has placeholders for the filters. `program` never runs, and its sources are `BoundTable`s."""

    query: Translated
    program: Program
    filters: Sequence[Filter]
    # Those of a tree that was bound for this translation, as for a query of a topic.
    warnings: Sequence[str] = ()

    @property
    def tables(self) -> list[BoundTable]:
        return [cast("BoundTable", use.source) for use in self.program.uses]

    @property
    def variables(self) -> frozenset[int]:
        return frozenset(index for known in self.filters for index in known.slot.indexes.values())

    @property
    def size(self) -> int:
        return len(self.query.text) + sum(map(len, self.program.setup)) + sum(len(table.columns) for table in self.tables)

    def reused(self, shape: Shape, sources: Sources, program: Program) -> Translation | None:
        """Fill `program` for another query. Return None, and leave it empty, if the translation does not fit."""
        # Binding the whole query reports the error with its position, or finds a field that a topic's sample lacks.
        with suppress(SqlError):
            if not all(table.describes(sources(table.reference)) for table in self.tables):
                return None
            filters = [current for known in self.filters if (current := known.for_query(shape, program.functions))]
            if len(filters) == len(self.filters):
                program.copy_from(self.program)
                _attach_sources(program, sources)
                _update_bounds(program, filters)
                return replace(self, filters=filters)
        return None

    def finished(self, program: Program, query: Query) -> Translated:
        for warning in self.warnings:
            program.run.warn(warning)
        for known in self.filters:
            program.setup += [statement for statement in known.setup if statement not in program.setup]
            for call in known.calls:
                program.add_call(call)
        # Text and the numbers of filters alternate.
        parts = PLACEHOLDER.split(self.query.text)
        parts[1::2] = [self.filters[int(number)].text for number in parts[1::2]]
        check_length(sum(map(len, parts)), query.position)
        return self.query._replace(text="".join(parts))


def new_translation(query: Query, bound: BoundQuery | None, filters: Shape | None, sources: Sources, program: Program) -> Translation:
    """Bind the query unless `bound` is its tree. Raises SqlError; `program.uses` then has the columns that the binder had reached."""
    writer = None if filters is None else FilterWriter(filters)
    kept, is_planned = Program(program.functions, Run()), bound is not None
    try:
        if bound is None or not all(table_of(scan).describes(sources(table_of(scan).reference)) for scan in bound.scans):
            bound = bind_query(query, lambda name: BoundTable.of(name, sources(name)), program.functions, on_scan=program.use_of)
        for scan in bound.scans:
            program.use_of(scan)
        translated = write_query(bound.query, program) if writer is None else write_query(bound.query, program, writer.write)
        kept.copy_from(program)
    finally:
        _attach_sources(program, sources)
    return Translation(translated, kept, () if writer is None else writer.filters, () if is_planned else bound.warnings)


def _attach_sources(program: Program, sources: Sources) -> None:
    for use in program.uses:
        use.source = sources(cast("BoundTable", use.source).reference)


def _update_bounds(program: Program, filters: Sequence[Filter]) -> None:
    current = {id(known.slot.condition.written): known.written for known in filters}
    for use in program.uses:
        if use.bounds is not None:
            conditions = [current.get(id(condition), condition) for condition in use.bounds.conditions]
            use.bounds = bounds_of(conditions, use.bounds.alias, program.functions, has_text_times=use.bounds.has_text_times)
