"""The *home* source of a connection: the one that its database names.

The session's names, catalog and result types all come from what the source's connector has published. That description is not part of the
command log, so it can be slightly newer than the declared tables. Columns are therefore matched by name.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple, final

from odradek.changes.catalog import Catalog, CatalogSequence, CatalogTable, CatalogView
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.queries import Select
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.settings import OWN_WRITES
from odradek.sql.runtime.server.visibility import reads_all, uses
from odradek.sql.serving.sessions.session import EngineSession
from odradek.web.access.caller import principal_of


class _Views(NamedTuple):
    version: object
    by_name: Mapping[str, Sequence[CatalogView]]
    by_schema: Mapping[str, set[str]]
    schemas: set[str]


@final
class HomeSource:
    """After DROP SOURCE, it has no tables and no views."""

    def __init__(self, session: EngineSession, database: DatabaseSource) -> None:
        self._session, self._initial = session, database
        self._views = _Views(None, {}, {}, set())

    @property
    def database(self) -> DatabaseSource:
        return self._session.reads.state.catalog.databases.get(self._initial.name, self._initial)

    @property
    def owner(self) -> str | None:
        """The principal that owns the source, and so everything in it."""
        return principal_of(self._session.reads.state.database_owners.get(self._initial.name))

    @property
    def published(self) -> Catalog:
        catalog = self._session.source_catalog(self._initial.name)
        return Catalog() if catalog is None else catalog.published

    @property
    def version(self) -> object:
        """It changes with `published`, apart from the source's progress."""
        catalog = self._session.source_catalog(self._initial.name)
        return None if catalog is None else (catalog.id, catalog.record_count)

    async def catch_up(self) -> None:
        """Call this before a catalog query. A session that reads its own writes also sees its own migrations. Raises SqlError."""
        session, catalog = self._session, self._session.source_catalog(self._initial.name)
        if catalog is None:
            return
        with as_sql_errors():
            if session.settings[OWN_WRITES]:
                async with session.after_own_writes(Select((), None), [self.database]):
                    pass
            elif not catalog.is_listed:
                await catalog.catch_up()
                await catalog.declare_tables()

    def described(self, table: Source) -> CatalogTable | None:
        """None for anything but a table of this source."""
        if table.upstream is None or table.upstream.database != self._initial.name:
            return None
        return self.published.tables.get(table.upstream.collection)

    @property
    def views(self) -> Mapping[str, Sequence[CatalogView]]:
        """By the upper-case name that a table of that name would have. It includes those that the user may not see."""
        return self._current_views().by_name

    @property
    def views_by_schema(self) -> Mapping[str, set[str]]:
        """Those that the user may see."""
        if self._sees_all:
            return self._current_views().by_schema
        return self.database.by_schema((view.schema, view.name) for view in self.published.views.values() if self.sees(view))

    @property
    def all_views_by_schema(self) -> Mapping[str, set[str]]:
        """It includes those that the user may not see."""
        return self._current_views().by_schema

    @property
    def schemas(self) -> set[str]:
        """The database's names for them."""
        return self.database.schemas | self._current_views().schemas

    def _current_views(self) -> _Views:
        database = self.database
        version = self.version, database.qualifiers
        if version != self._views.version:
            published = self.published.views.values()
            by_name = defaultdict(list)
            for view in published:
                by_name[database.table_name(view.schema, view.name).upper()].append(view)
            by_schema = database.by_schema((view.schema, view.name) for view in published)
            self._views = _Views(version, dict(by_name), by_schema, {view.schema for view in published})
        return self._views

    @property
    def _sees_all(self) -> bool:
        return self._initial.name in self._session.catalog.databases

    @property
    def visible_others(self) -> list[str] | None:
        """The collections of the views and sequences that the user sees. None stands for all."""
        if self._sees_all:
            return None
        views = [name for name, view in self.published.views.items() if self.sees(view)]
        return views + [name for name, sequence in self.published.sequences.items() if self.sees_sequence(sequence)]

    def sees_sequence(self, sequence: CatalogSequence) -> bool:
        """The default of a visible table shows its name anyway."""
        tables, caller = self.database.tables, self._session.permissions.caller
        return self._sees_all or any(uses(caller, tables[collection].topic) for collection in sequence.tables if collection in tables)

    def sees(self, view: CatalogView) -> bool:
        """A view grants nothing, so it is visible to those who may read its tables, and to the source's owner."""
        if self._sees_all:
            return True
        tables = self.database.tables
        if view.reads_others or not view.tables or not all(collection in tables for collection in view.tables):
            return False
        return reads_all(self._session.permissions.caller, (tables[collection].topic for collection in view.tables))
