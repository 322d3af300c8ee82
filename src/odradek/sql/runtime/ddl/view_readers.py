"""Checks that the indexes and the views that read a materialized view can follow its replacement."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from odradek.sql.engines.streaming.environment import Environment, Facts
from odradek.sql.engines.views.indexes import is_indexable
from odradek.sql.engines.views.planning import result_columns
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.references import with_former_columns
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import units_per_ms
from odradek.sql.runtime.ddl.replacing import switched
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan, view_plan_of
from odradek.sql.runtime.ddl.view_sources import ViewSources


def check_used_columns(catalog: Catalog) -> None:
    """Raises SqlError if a pending replacement lacks a column that is in use. A reader can also be newer than the replacement."""
    for plan in (view_plan_of(query) for query in catalog.queries.values() if query.kind == "REPLACEMENT"):
        new = plan.sink
        for user, used in _used_columns(catalog.source(new.name), new, catalog):
            kept = new.schema.column(used.name)
            # A reader follows a new type with its own replacement, but does not notice another unit.
            has_other_unit = kept is not None and kept.type == used.type and units_per_ms(kept.type) != units_per_ms(used.type)
            if kept is not None and new.value_format.has_standard_encoding and kept.standard_name != used.standard_name:
                # Its records would have another field.
                kept = None
            if kept is None or (has_other_unit and not plan.follows_input_types):
                change = "removes it" if kept is None else "changes its unit of time"
                message = f"The {user} uses the column {used.name} of {new.name}, but the replacement of {new.name} {change}."
                raise SqlError(message, hint=f"Keep the column and its type, or first change or drop the {user}.")
        _check_indexes(new, catalog)


def _used_columns(view: Source, new: Source, catalog: Catalog) -> Iterator[tuple[str, Column]]:
    columns = {column.name: column for column in view.visible_columns}
    for index in catalog.indexes_of(view.name):
        yield from ((f"index {index.name}", columns[name]) for name in index.columns)
    for name in catalog.plain_views.keys() & catalog.dependents(view.name):
        yield from ((f"view {name}", column) for column in columns.values())
    for query in catalog.readers(view.name):
        for step in read_steps(view_plan_of(query).view):
            if step.source.topic == view.topic or (step.source.is_declared and step.source.name == view.name):
                names = {column.name for column in step.columns}
                if new.value_format.uses_registry:
                    # Its schema may also have a column that an earlier replacement removed, and that this one adds again.
                    names.update(column.name for column in new.visible_columns)
                planned = step.source.definition.visible_columns
                yield from ((f"materialized view {query.sink}", column) for column in planned if column.name in names)


def _check_indexes(new: Source, catalog: Catalog) -> None:
    for index in catalog.indexes_of(new.name):
        hint = f"Run DROP INDEX {quoted_if_needed(index.name)} first."
        for column in filter(None, map(new.schema.column, index.columns)):
            if not is_indexable(column.type):
                raise SqlError(f"The index {index.name} cannot have the column {column.name} of type {column.type}.", hint=hint)
        if index.is_unique and not {column.name for column in new.schema.keys} <= set(index.columns):
            raise SqlError(f"The unique index {index.name} lacks a column of the new key of {new.name}.", hint=hint)


def check_readers_follow(replacement: PersistentQuery, catalog: Catalog, environment: Environment) -> None:
    """Raises SqlError if a new type would make the query of another view invalid. After a migration, that must not block the repair."""
    plan = view_plan_of(replacement)
    old_types = {column.name: column.type for column in catalog.source(plan.sink.name).visible_columns}
    if plan.follows_input_types or all(old_types.get(column.name, column.type) == column.type for column in plan.columns):
        return
    after = switched(catalog, replacement)
    for name in catalog.downstream(plan.sink.name, with_replacements=False):
        query = catalog.materializing(name)
        if name in catalog.plain_views:
            stored, settings = catalog.plain_views[name].query, catalog.plain_views[name].dialect.settings
        elif query is not None and isinstance(query.plan, ViewQueryPlan):
            stored, settings = query.plan.statement.query, dict(query.settings)
        else:
            continue
        error = _binding_error(stored, settings, after, environment)
        if error is not None and _binding_error(stored, settings, catalog, environment) is None:
            message = f"The {catalog.noun(name)} {name} cannot read the new column types of {plan.sink.name}: {error.message}"
            raise SqlError(message, hint=f"Keep the types, or first change or drop {name}.")


def _binding_error(query: Query, settings: Mapping[str, Any], catalog: Catalog, environment: Environment) -> SqlError | None:
    facts = Facts(replace(environment, settings=settings))
    sources = ViewSources(catalog, facts)
    try:
        result_columns(sources.expand(with_former_columns(query, catalog)), sources.find, facts.functions)
    except SqlError as error:
        return error
    return None
