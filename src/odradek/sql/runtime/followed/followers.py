"""The followers of one engine. A server follows every source, and an embedded engine only the tables that it reads."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.followed.source_follower import EngineParts, SourceFollower
from odradek.web.periodic import repeating

RECONCILE_INTERVAL_S: Final = 1.0


@final
class Followers:
    """Call the methods in the event loop."""

    def __init__(self) -> None:
        self._engine: EngineParts | None = None
        # By the name of the source.
        self._followers: dict[str, SourceFollower] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._reconciled: Catalog | None = None

    @asynccontextmanager
    async def running(self, engine: EngineParts, *, keeps_files: bool) -> AsyncIterator[None]:
        self._engine = engine
        try:
            async with repeating(self._reconcile, RECONCILE_INTERVAL_S):
                yield
        finally:
            self._engine = None
            while self._followers:
                await self._followers.popitem()[1].close(keeps_files=keeps_files)
            if self._closing:
                await asyncio.wait(self._closing)
            engine.directories.release()

    @property
    def follows_all(self) -> bool:
        return self._engine is not None and self._engine.follows_all

    def of(self, database: DatabaseSource) -> SourceFollower:
        """For a source of the current catalog. Raises SqlError."""
        follower = self._followers.get(database.name)
        if follower is not None and follower.id == database.id:
            return follower
        definitions = None if self._engine is None else self._engine.definitions()
        current = None if definitions is None else definitions.databases.get(database.name)
        if self._engine is None or current is None or current.id != database.id or current.is_dropping:
            raise SqlError(f"The source {database.name} was dropped, or the server is stopping.")
        if follower is not None:
            self._drop(database.name)
        follower = self._followers[database.name] = SourceFollower(current, self._engine)
        return follower

    def of_table(self, table: Source, catalog: Catalog) -> SourceFollower:
        """Raises SqlError."""
        database = None if table.upstream is None else catalog.databases.get(table.upstream.database)
        if database is None:
            raise SqlError(f"The table {table.name} was dropped.")
        return self.of(database)

    def row_count(self, table: Source) -> int | None:
        """That of a table's latest copy, if it has one. Any thread may call this."""
        follower = None if table.upstream is None else self._followers.get(table.upstream.database)
        followed = None if follower is None else follower.tables.get(table.name)
        state = None if followed is None else followed.latest
        return None if state is None else state.snapshot.row_count

    def _drop(self, name: str) -> None:
        closing = asyncio.create_task(self._followers.pop(name).close(keeps_files=False), name=f"close the follower of {name}")
        self._closing.add(closing)
        closing.add_done_callback(self._closing.discard)

    async def _reconcile(self) -> None:
        engine = self._engine
        definitions = None if engine is None else engine.definitions()
        if engine is None or definitions is None or definitions is self._reconciled:
            return
        databases = {name: database for name, database in definitions.databases.items() if not database.is_dropping}
        for name, follower in list(self._followers.items()):
            if name not in databases or databases[name].id != follower.id:
                self._drop(name)
        for database in databases.values() if engine.follows_all else ():
            self.of(database)
        if not (engine.follows_all or self._followers):
            return
        declared = [name for name, source in definitions.sources.items() if source.upstream is not None]
        # A table reports an unusable directory when it is opened.
        with suppress(OdradekError, OSError):
            await asyncio.to_thread(engine.directories.remove_others, declared)
            self._reconciled = definitions
