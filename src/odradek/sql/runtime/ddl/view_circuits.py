"""Decides whether a view runs in the circuit of a database source. Its command decides that once, and every replay does the same."""

from __future__ import annotations

from typing import Final

from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan

# A circuit computes a view's rows before they have a record.
_RECORD_COLUMNS: Final = frozenset({"ROWPARTITION", "ROWOFFSET"})


def circuit_database(view: ViewPlan, catalog: Catalog) -> str | None:
    """The name of the source whose tables and circuit views are all inputs of a plan, if there is one."""
    databases = {_database_of(step, catalog) for step in view.steps if isinstance(step, ReadStep)}
    return databases.pop() if len(databases) == 1 else None


def view_database(name: str, catalog: Catalog) -> str | None:
    """The name of the source in whose circuit a materialized view runs, if it does."""
    query = catalog.materializing(name)
    return query.plan.database if query is not None and isinstance(query.plan, ViewQueryPlan) else None


def _database_of(step: ReadStep, catalog: Catalog) -> str | None:
    """A stored plan does not have the origin of its tables."""
    source = catalog.sources.get(step.source.name) if step.source.is_declared else None
    if source is None:
        return None
    if source.view is None:
        return source.database
    if any(column.name in _RECORD_COLUMNS for column in step.columns):
        return None
    return view_database(source.name, catalog)
