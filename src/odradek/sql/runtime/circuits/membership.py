"""Finds the circuit of a view. Any other view is a Streams application. `ddl.view_circuits` has the rule."""

from __future__ import annotations

from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan


def runs_in_circuit(catalog: Catalog, view_name: str) -> DatabaseSource | None:
    query = catalog.materializing(view_name)
    return None if query is None else circuit_of(catalog, query)


def circuit_of(catalog: Catalog, query: PersistentQuery) -> DatabaseSource | None:
    """Also for a replacement. None if the view is suspended for good, or its source is being dropped."""
    if not isinstance(query.plan, ViewQueryPlan) or query.plan.database is None or query.problem:
        return None
    database = catalog.databases.get(query.plan.database)
    return None if database is None or database.is_dropping else database
