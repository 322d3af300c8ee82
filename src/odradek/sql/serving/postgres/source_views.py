"""Replaces the views of a connection's home source with their queries, which run on the followed tables with the reader's permissions.

A name in a definition can only mean a table or a view of that source, never an object of this server.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import TypeVar, final

from odradek.base.sql_labels import unfolded
from odradek.changes.catalog import CatalogView
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.references import EXPANSIONS_MAX, map_references
from odradek.sql.language.syntax import statements
from odradek.sql.language.syntax.cursor import stored_name
from odradek.sql.language.syntax.formatting import string_literal
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Query, SourceRef, Subquery
from odradek.sql.serving.postgres.commands import with_plain_strings
from odradek.sql.serving.postgres.home_source import HomeSource
from odradek.sql.serving.postgres.system_catalog.catalog_objects import quoted
from odradek.sql.serving.postgres.wire.messages import NOT_SUPPORTED
from odradek.sql.serving.sessions.session import EngineSession

T = TypeVar("T")


class UnusableView(SqlError):
    sqlstate = NOT_SUPPORTED

    def __init__(self, view: CatalogView, reason: str) -> None:
        hint = "Query it in its database."
        if view.is_materialized and view.definition:
            name = string_literal(f"{quoted(view.schema)}.{quoted(view.name)}")
            hint += (
                " To read current rows here instead of those of its last refresh, "
                f"run CREATE VIEW replacement AS with the query that SELECT pg_get_viewdef({name}) shows. "
                f"Then run ALTER VIEW replacement RENAME TO {quoted(view.name)} in the database standard."
            )
            if "NULL::" in view.definition:
                hint += " If the query casts NULL to an enum, omit that cast."
        super().__init__(f"The view {view.collection} cannot be read here: {reason.rstrip('.')}.", hint=hint)


@final
class SourceViews:
    """The methods raise SqlError. A statement's names must have been resolved through the search path."""

    def __init__(self, session: EngineSession, home: HomeSource) -> None:
        self._session, self._home = session, home

    def named(self, reference: SourceRef) -> CatalogView | None:
        """None for a table, and for a view that the user may not see."""
        candidates = self._home.views.get(reference.full_name.upper(), ()) if reference.schema else ()
        if not candidates or reference.full_name in self._session.reads.state.catalog.sources:
            return None
        database = self._home.database
        # The search path has chosen the schema.
        schema = reference.schema or ""
        in_schema = [view for view in candidates if database.stored_schema(view.schema) == schema]
        found = [view for view in in_schema if stored_name(view.name) == reference.name]
        is_table = reference.name in database.tables_by_schema.get(unfolded(schema), ())
        if not found and not is_table:
            found = in_schema
        if len(found) > 1 and any(map(self._home.sees, found)):
            hint = "The database has views whose names differ only in case. Query it in its database."
            raise SqlError(f"The name {reference.written or reference.name} is ambiguous.", reference.position, hint)
        return next(filter(self._home.sees, found), None)

    def used_by(self, statement: statements.Statement) -> list[CatalogView]:
        references = (node for node in nodes_of(statement) if isinstance(node, SourceRef)) if self._home.views else ()
        return [view for view in map(self.named, references) if view is not None]

    def check_unused(self, statement: statements.Statement) -> None:
        """A stored query would keep a definition that the database can change."""
        for view in self.used_by(statement):
            name = string_literal(f"{quoted(view.schema)}.{quoted(view.name)}")
            hint = f"Use its query instead: SELECT pg_get_viewdef({name}) shows it."
            error = SqlError(f"Only SELECT can read {view.collection}, which is a view of the source's database.", hint=hint)
            error.sqlstate = NOT_SUPPORTED
            raise error

    async def run(self, statement: statements.Statement, run: Callable[[statements.Statement], Awaitable[T]]) -> T:
        """Run a statement with its views expanded. If a view's own query is at fault, the error names that view."""
        views = self.used_by(statement)
        if not views:
            return await run(statement)
        expanded = await self._session.permissions.thread.run(self._expanded_statement, statement)
        try:
            return await run(expanded)
        except SqlError as error:
            # Only an error in the text has a position.
            for view in views if error.position is not None else ():
                await self._check(view)
            raise

    async def _check(self, view: CatalogView) -> None:
        query = await self._session.permissions.thread.run(_Expansion(self, self._session, self._home).query_of, view)
        try:
            await self._session.columns_of(statements.QueryStatement(query))
        except SqlError as error:
            raise UnusableView(view, error.message) from error

    def _expanded_statement(self, statement: statements.Statement) -> statements.Statement:
        if isinstance(statement, statements.Explain) and isinstance(statement.statement, statements.Statement):
            return replace(statement, statement=self._expanded_statement(statement.statement), text="")
        if not isinstance(statement, statements.QueryStatement):
            self.check_unused(statement)
            return statement
        expansion = _Expansion(self, self._session, self._home)
        return replace(statement, query=map_references(statement.query, expansion.of), text="")


@final
class _Expansion:
    """The expansion of one statement."""

    def __init__(self, views: SourceViews, session: EngineSession, home: HomeSource) -> None:
        self._views, self._session, self._home = views, session, home
        self._count = 0

    def of(self, reference: SourceRef) -> SourceRef | Subquery:
        view = self._views.named(reference)
        if view is None:
            return reference
        return Subquery(self.query_of(view), reference.alias or reference.name, position=reference.position)

    def query_of(self, view: CatalogView) -> Query:
        self._count += 1
        if self._count > EXPANSIONS_MAX:
            raise LimitExceeded(f"The query reads views more than {EXPANSIONS_MAX} times.")
        if view.problem:
            raise UnusableView(view, view.problem)
        if not self._session.settings.dialect.is_standard:
            raise UnusableView(view, "it needs the standard dialect")
        try:
            statement = self._session.parse(with_plain_strings(view.definition))
        except SqlError as error:
            raise UnusableView(view, error.message) from error
        if not isinstance(statement, statements.QueryStatement) or statement.query.emit:
            raise UnusableView(view, "its definition is not a SELECT")
        return map_references(statement.query, lambda reference: self.of(self._in_source(reference, view)))

    def _in_source(self, reference: SourceRef, view: CatalogView) -> SourceRef:
        """A definition names every schema other than `public`."""
        database, written = self._home.database, (reference.schema or "PUBLIC", reference.name)
        tables = [(table.schema, table.table) for collection in view.tables if (table := database.tables.get(collection))]
        views = [(other.schema, other.name) for other in self._home.published.views.values()]
        found = {(schema, name) for schema, name in (*tables, *views) if (stored_name(schema), stored_name(name)) == written}
        if len(found) > 1:
            raise UnusableView(view, f"the names of several relations differ from {reference.written} only in case")
        for schema, name in found:
            declared = self._session.reads.state.catalog.sources.get(database.table_name(schema, name))
            if declared is None or _follows(declared, database.name, f"{schema}.{name}"):
                return replace(reference, schema=database.stored_schema(schema))
        raise UnusableView(view, f"the source does not follow {reference.written or reference.name}")


def _follows(table: Source, database: str, collection: str) -> bool:
    return table.upstream is not None and table.upstream.database == database and table.upstream.collection == collection
