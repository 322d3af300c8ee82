"""Decides the precision that the Avro schema of a new view declares for the decimals that it computes with more digits."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.view_encoding import PORTABLE_PRECISION, ROUNDED_NUMERIC
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DecimalType, nested_types
from odradek.sql.runtime.ddl.column_origins import COMPUTED
from odradek.sql.runtime.ddl.relation_origins import RelationOrigins
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.values.model import DEFAULT_PRECISION


def declared_precisions(query: Query, view: ViewPlan, catalog: Catalog) -> dict[str, int]:
    """By column. A copy has the precision of its table, and a computed value the most that other engines hold. `query` is pinned."""
    precisions, has_portable_inputs = {}, _has_portable_inputs(view, catalog)
    for column, origin in zip(view.columns, RelationOrigins(catalog).of_query(query, view.columns), strict=True):
        wide = [part for part in _decimals([column]) if part.precision > PORTABLE_PRECISION]
        copied_precision = (origin or COMPUTED).precision
        if wide and copied_precision is not None:
            precisions[column.name] = copied_precision
        elif wide and has_portable_inputs and all(part.scale <= ROUNDED_NUMERIC.scale for part in wide):
            precisions[column.name] = PORTABLE_PRECISION
    return precisions


def outgrown_columns(plan: ViewQueryPlan, catalog: Catalog) -> Iterator[Column]:
    """The columns whose Avro decimals may no longer hold all values, because a database has raised the precision that they copy."""
    # A new plan may have that precision again, if its owner cannot see the query of an input. The view reports a larger value.
    copied = {name: precision for name, precision in plan.sink.value_format.precisions.items() if precision != PORTABLE_PRECISION}
    if not copied:
        return
    for column, origin in zip(plan.columns, RelationOrigins(catalog).of_query(plan.statement.query, plan.columns), strict=True):
        if column.name in copied and ((origin or COMPUTED).precision or 0) > copied[column.name]:
            yield column


def _has_portable_inputs(view: ViewPlan, catalog: Catalog) -> bool:
    """Whether other engines can hold each decimal that a view reads from tables and topics, also through other views."""
    # A step keeps the name that its input had when it was planned.
    by_topic = {source.topic: source for source in catalog.sources.values() if source.view or source.upstream}
    pending, seen = [view], set()
    while pending:
        for step in read_steps(pending.pop()):
            source = by_topic.get(step.source.topic, step.source.definition)
            used = {column.name for column in step.columns}
            if source.view is None and _is_too_wide(source, used):
                return False
            maintaining = catalog.materializing(source.name) if source.view else None
            if maintaining is not None and isinstance(maintaining.plan, ViewQueryPlan) and source.name not in seen:
                seen.add(source.name)
                pending.append(maintaining.plan.view)
    return True


def _is_too_wide(table: Source, used: set[str]) -> bool:
    precisions = {part.precision for part in _decimals(column for column in table.schema.columns if column.name in used)}
    if table.upstream is not None:
        # It stands for the unknown precision of a domain or an array.
        precisions.discard(DEFAULT_PRECISION)
    return max(precisions, default=0) > PORTABLE_PRECISION


def _decimals(columns: Iterable[Column]) -> list[DecimalType]:
    return [part for column in columns for part in nested_types(column.type) if isinstance(part, DecimalType)]
