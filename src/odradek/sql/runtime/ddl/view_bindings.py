"""Lets the stored queries and the plans of all views follow a migration, as part of the command that declares it.

A query keeps the names that it was written with, and its `TableBinding`s translate them. A plan reads its events by their field names, so
its bindings only show that it has to be planned again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from odradek.sql.language.catalog.bindings import Migration, new_binding, reuse_cause
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery, PlainView
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.references import map_references, pinned
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.formatting import format_query
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import AllColumns, Join, Query, SourceRef, TableBinding
from odradek.sql.language.types.schema import Column
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan, view_plan_of


def with_followed_views(before: Catalog, after: Catalog, database: str) -> Catalog:
    """`after` has the source's new tables, and the views of `before`."""
    migration = Migration(before.databases[database], after.databases[database])
    tables = {table.name: table for table in before.tables_of(database)}
    for name, view in before.plain_views.items():
        own_tables = tables.keys() & before.parents.get(name, ())
        if own_tables and migration.may_affect(own_tables):
            after = _with_plain_view(after, view, _followed_query(view.query, tables, migration, view.follows_names))
    for query in before.queries.values():
        if isinstance(query.plan, ViewQueryPlan):
            after = _with_followed_plan(after, query, database, tables, migration)
    return after


def _with_plain_view(catalog: Catalog, view: PlainView, query: Query) -> Catalog:
    """Its parents and its topics follow a renamed table."""
    moves = {old.name: new.name for old, new in zip(_references(view.query), _references(query), strict=True) if old.name != new.name}
    parents = sorted({moves.get(parent, parent) for parent in catalog.parents[view.name]})
    topics = {reference.name for reference in _references(query) if reference.is_topic}
    topics.update(catalog.sources[parent].topic for parent in parents if parent in catalog.sources)
    followed = replace(view, query=query, topics=tuple(sorted(topics)) if moves else view.topics)
    for reference in _references(query):
        if reference.binding is not None and reference.binding.reused_name is not None:
            followed = replace(followed, problem=view.problem or reuse_cause(reference.binding))
    plain_views = {**catalog.plain_views, view.name: followed}
    return replace(catalog, plain_views=plain_views, parents={**catalog.parents, view.name: tuple(parents)})


def _references(query: Query) -> list[SourceRef]:
    return [node for node in nodes_of(query) if isinstance(node, SourceRef)]


def _with_followed_plan(
    catalog: Catalog, query: PersistentQuery, database: str, tables: Mapping[str, Source], migration: Migration
) -> Catalog:
    plan = view_plan_of(query)
    bindings = {
        table.name: plan.bindings.get(table.name) or new_binding(table.name, table.schema.columns)
        for table in plan.planned_inputs.values()
        if table.database == database
    }
    if not bindings or not migration.may_affect(binding.table for binding in bindings.values()):
        return catalog
    followed = {name: migration.followed(binding, follows_names=plan.follows_names) for name, binding in bindings.items()}
    query = replace(query, plan=replace(plan, bindings={**plan.bindings, **followed}))
    return with_stored_query(catalog, query, lambda stored: _followed_query(stored, tables, migration, plan.follows_names))


def inherited_bindings(previous: ViewQueryPlan, inputs: Iterable[Source]) -> dict[str, TableBinding]:
    """The bindings of a plan that a server has made in place of another one. They keep the former names of their tables."""
    former_names = {binding.table: binding.former_names for binding in previous.bindings.values() if binding.former_names}
    tables = [table for table in inputs if table.name in former_names]
    return {table.name: new_binding(table.name, table.schema.columns)._replace(former_names=former_names[table.name]) for table in tables}


def with_stored_query(catalog: Catalog, query: PersistentQuery, change: Callable[[Query], Query]) -> Catalog:
    """Change the query in the statement of a materialized view, but not its plan."""
    plan = view_plan_of(query)
    statement = replace(plan.statement, query=change(plan.statement.query))
    definition = format_query(statement.query)
    if definition != format_query(plan.statement.query):
        plan = replace(plan, sink=_with_definition(plan.sink, definition))
        if query.kind == "VIEW":
            catalog = catalog.with_source(_with_definition(catalog.sources[plan.sink.name], definition))
    return catalog.with_query(replace(query, plan=replace(plan, statement=statement)))


def _with_definition(view: Source, definition: str) -> Source:
    assert view.view is not None, "it is a materialized view"
    return replace(view, view=replace(view.view, definition=definition))


def _followed_query(query: Query, tables: Mapping[str, Source], migration: Migration, follows_names: bool) -> Query:
    def follow(reference: SourceRef) -> SourceRef:
        if reference.is_topic or reference.name not in tables:
            return reference
        binding = reference.binding or new_binding(reference.name, _nameable_columns(query, reference, tables[reference.name]))
        binding = migration.followed(binding, follows_names=follows_names)
        return replace(pinned(reference, binding.table), binding=binding)

    return map_references(query, follow)


def _nameable_columns(query: Query, reference: SourceRef, table: Source) -> list[Column]:
    """The columns that a query may use. A migration of any other does not concern it."""
    names: set[str] = set()
    for node in nodes_of(query):
        if isinstance(node, AllColumns) or (isinstance(node, Join) and node.using == ()):
            return list(table.visible_columns)
        if isinstance(node, Join):
            names.update(map(str.upper, node.using or ()))
        elif isinstance(node, ColumnRef):
            if node.name.upper() in ("*", (reference.alias or reference.name).upper()):
                return list(table.visible_columns)
            # In `a.b`, the column can be a struct named `a`.
            names.update((node.name.upper(), (node.source or "").upper()))
    return [column for column in table.visible_columns if {column.name, column.standard_name.upper()} & names]
