"""The JSON of SHOW SOURCES and DESCRIBE SOURCE."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from http import HTTPStatus
from typing import Final, final

from odradek.changes.catalog import CatalogTable, TableStatus
from odradek.config.redaction import HIDDEN
from odradek.sql.answers import Entity
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs, staleness_s
from odradek.sql.runtime.ddl.database_sources import find_database
from odradek.sql.runtime.server.connectors import Connectors
from odradek.sql.runtime.server.errors import ConnectFailed
from odradek.sql.runtime.server.managed_connector import connector_state
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.web.access.caller import principal_of

_LISTED_COLUMNS_MAX: Final = 5


def snapshot_percent(tables: Collection[CatalogTable]) -> int | None:
    """The progress of the snapshots and repairs, or None if there are none. The row counts are the database's estimates."""
    active = [table for table in tables if table.status in (TableStatus.SNAPSHOTTING, TableStatus.REPAIRING)]
    if not active:
        return None
    is_first = any(table.seconds_left is not None for table in active)
    finished = sum(table.rows for table in tables if is_first and table.status is TableStatus.READY)
    total = finished + sum(max(table.rows, table.estimated_rows or 0) for table in active)
    is_unknown = all(table.estimated_rows is None for table in active)
    return 0 if is_unknown or not total else min(99, 100 * (finished + sum(table.rows for table in active)) // total)


def snapshot_seconds_left(tables: Collection[CatalogTable]) -> int | None:
    """The source's estimate for the first snapshots. Each table's time includes the tables before it."""
    return max((table.seconds_left for table in tables if table.seconds_left is not None), default=None)


@final
class DatabaseStatus:
    """The methods raise SqlError and ClientError."""

    def __init__(self, catalogs: SourceCatalogs, settings: SqlSettings, permissions: Permissions) -> None:
        self._catalogs, self._permissions = catalogs, permissions
        self._connect = Connectors(settings, permissions)

    async def show(self) -> Entity:
        databases = [database for _, database in sorted(self._permissions.visible().catalog.databases.items())]
        sources = await asyncio.gather(*map(self._source, databases))
        warnings = [warning for source in sources for warning in source.pop("warnings")]
        return {"@type": "database_sources", "sources": sources, "warnings": warnings}

    async def describe(self, name: str) -> Entity:
        database = find_database(name, self._permissions.visible().catalog)
        source = await self._source(database)
        source["statement"] = database.statement
        source["tables"] = [_table(database, table, source["stalenessSeconds"]) for table in self._tables(database)]
        warnings = source.pop("warnings")
        return {"@type": "database_source", "source": source, "warnings": warnings}

    def _tables(self, database: DatabaseSource) -> list[CatalogTable]:
        published = {} if database.is_dropping else self._catalogs.of(database).published.tables
        tables = [table for _, table in sorted(published.items()) if database.selects(table.schema, table.name)]
        return [table for table in tables if table.status is not TableStatus.DROPPED]

    async def _source(self, database: DatabaseSource) -> Entity:
        slot: Entity = {}
        problem: str | None
        if database.is_dropping:
            state, problem = "DROPPING", f"If DROP SOURCE {database.name} was interrupted, run it again."
        else:
            state, problem, slot = await self._connector(database)
            await self._catalogs.of(database).catch_up()
        tables = self._tables(database)
        if state == "RUNNING" and not self._catalogs.of(database).is_listed:
            state = "STARTING"
        elif state == "RUNNING" and any(table.status is TableStatus.SNAPSHOTTING for table in tables):
            state = "SNAPSHOTTING"
        staleness = staleness_s(self._catalogs.complete_ms(database.name))
        problem = problem or self._setback(database, tables)
        limit_s = database.staleness_limit_ms / 1_000
        if state == "RUNNING" and problem is None and staleness is not None and staleness > limit_s:
            problem = f"Reads fail, because the source is further behind its database than the limit of {limit_s:g} s."
        unusable = [table.collection for table in tables if table.status is TableStatus.BLOCKED or table.collection in database.problems]
        if unusable and problem is None:
            problem = f"Tables that cannot be read: {len(unusable)}, such as {unusable[0]}. DESCRIBE SOURCE {database.name} has the causes."
        warnings = [*slot.get("warnings", ()), *_default_warnings(tables)]
        return {
            "name": database.name,
            "kind": database.url.kind,
            "url": str(database.url),
            "connector": database.connector,
            "owner": principal_of(self._permissions.visible().database_owners.get(database.name)),
            "state": state,
            "tableCount": len(tables),
            "snapshotPercent": snapshot_percent(tables),
            "snapshotSecondsLeft": snapshot_seconds_left(tables) if state == "SNAPSHOTTING" else None,
            "stalenessSeconds": staleness,
            "stalenessLimitSeconds": limit_s,
            "retainedWalBytes": slot.get("wal_bytes"),
            "problem": problem,
            "warnings": [{"message": f"{database.name}: {warning}"} for warning in warnings],
        }

    def _setback(self, database: DatabaseSource, tables: Collection[CatalogTable]) -> str | None:
        catalog = self._catalogs.named(database.name)
        progress = None if catalog is None else catalog.published.progress
        if progress is not None and progress.setback:
            return progress.setback
        return next((f"{table.collection}: {table.setback}" for table in tables if table.setback), None)

    async def _connector(self, database: DatabaseSource) -> tuple[str, str | None, Entity]:
        """The state, the problem and the replication slot."""
        path = ("connectors", database.connector)
        try:
            state, problem = connector_state(await self._connect.call("query the source's connector", "GET", *path, "status"))
            slot = await self._connect.call("query the replication slot", "GET", *path, "slot") if database.slot else {}
        except SqlError as error:
            if isinstance(error, ConnectFailed) and error.status == HTTPStatus.NOT_FOUND:
                return "INCOMPLETE", "The source has no connector. Run its CREATE SOURCE again, or drop it.", {}
            return "UNKNOWN", error.message, {}
        problem = problem or slot.get("problem")
        # The worker has answered for the server's user, and a trace can quote any setting.
        return state, HIDDEN if problem and self._permissions.is_read_only else problem, slot


def _default_warnings(tables: Collection[CatalogTable]) -> list[str]:
    columns = [f"{table.collection}.{column}" for table in tables for column in table.unpublished]
    if not columns:
        return []
    listed = ", ".join(columns[:_LISTED_COLUMNS_MAX]) + ", ..." * (len(columns) > _LISTED_COLUMNS_MAX)
    return [
        f"The older events lack the default of {listed}. SQL applies it, but sinks and other consumers do not have it. "
        "The source is publishing those rows again, unless it has PUBLISH_DEFAULTS = FALSE."
    ]


def _table(database: DatabaseSource, table: CatalogTable, source_staleness_s: float | None) -> Entity:
    problem = database.problems.get(table.collection)
    return {
        "name": database.table_name(table.schema, table.name),
        "upstream": table.collection,
        "topic": table.topic,
        "state": "BLOCKED" if problem else table.status.name,
        "rows": table.rows,
        "estimatedRows": table.estimated_rows,
        "snapshotPercent": snapshot_percent([table]),
        "snapshotSecondsLeft": table.seconds_left,
        "stalenessSeconds": source_staleness_s if table.status is TableStatus.READY and not problem else None,
        "problem": problem or table.setback or (table.problem if table.status is TableStatus.BLOCKED else None),
    }
