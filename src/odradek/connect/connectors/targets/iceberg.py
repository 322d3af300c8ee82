"""Keeps copies in Iceberg tables, with the files, snapshots and maintenance of `odradek.tables`. `iceberg_copy` applies the changes.

pyiceberg blocks, so all calls run on one thread of the target.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, TypeVar, final
from uuid import uuid4

from msgspec.structs import replace
from pyiceberg import exceptions
from pyiceberg.catalog import Catalog
from pyiceberg.table import Table as IcebergTable
from sqlalchemy.exc import OperationalError

from odradek.base.errors import OdradekError
from odradek.base.path_checks import is_directory, path_exists
from odradek.changes.rows import Key, Row, RowBatch, Table, TableChange, TableName
from odradek.connect.connectors.iceberg_sink import IcebergSettings
from odradek.connect.connectors.targets.fitting import plain_name
from odradek.connect.connectors.targets.iceberg_columns import ArrowRows, altered_schema, clashing_columns, new_schema
from odradek.connect.connectors.targets.iceberg_copy import STATE_PROPERTY, IcebergCopy
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle
from odradek.connect.plugin.row_target import CannotAlter, RebuildLoss, Rejection, RowTarget, StoredCopy
from odradek.tables.catalog import CATALOG_FILE, LOCAL_SCHEME, catalog_properties
from odradek.tables.catalog_timeouts import set_catalog_timeouts
from odradek.tables.iceberg_table import (
    KEYED_TOPIC_ID_PROPERTY,
    TABLE_PROPERTIES,
    TOPIC_ID_PROPERTY,
    ensure_namespace,
    open_catalog,
    supported_properties,
)
from odradek.tables.table_location import CopiedWarehouse, check_own_warehouse, ensure_own_location

log = logging.getLogger("odradek.connect")

T = TypeVar("T")

# The buffered changes of all tables. More than this becomes a snapshot before the next commit.
BUFFER_BYTES_MAX: Final = 64 << 20
# A call has many requests, which each have their own timeout.
CALL_TIMEOUT_S: Final = 900
_THREAD_NAME: Final = "odradek-iceberg-sink"
_UNITY_CATALOG_PATH: Final = "/api/2.1/unity-catalog/"
_NO_POSITION_DELETES: Final = Obstacle(
    "Databricks Unity Catalog does not support Iceberg's position deletes, with which a sink applies updates and deletes",
    "Use another Iceberg catalog, or another kind of target",
)
_TRANSIENT: Final = (
    OSError, OperationalError, exceptions.ServerError, exceptions.ServiceUnavailableError, exceptions.CommitFailedException,
    exceptions.CommitStateUnknownException, exceptions.NoSuchTableError, exceptions.AuthorizationExpiredError,
)  # fmt: skip

set_catalog_timeouts(thread_prefix=_THREAD_NAME)


@final
class IcebergTarget(RowTarget):
    # Each commit is a snapshot with several files.
    commit_interval_s = 10.0

    def __init__(self, settings: IcebergSettings) -> None:
        self._settings = settings
        self._thread = ThreadPoolExecutor(1, _THREAD_NAME)
        self._writer = uuid4().hex
        self._opened: Catalog | None = None
        self._copies: dict[tuple[str, str], IcebergCopy] = {}

    async def close(self) -> None:
        if self._opened is not None:
            self._thread.submit(self._opened.close)
        self._thread.shutdown(wait=False)

    def location(self, name: TableName) -> str:
        return ".".join(self._identifier(name))

    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        obstacles = [
            Obstacle(f"Iceberg cannot tell the column {name} of {table.name} from another one", "Copy a view that renames it")
            for table in tables
            for name in clashing_columns(table)
        ]
        if (directory := self._directory) is not None:
            existing = next(path for path in (directory, *directory.parents) if os.path.exists(path))
            if not (is_directory(existing) and os.access(existing, os.W_OK | os.X_OK)):
                obstacles.append(Obstacle(f"The Connect worker cannot write to {existing}", "Use another directory"))
            return obstacles
        if _UNITY_CATALOG_PATH in self._settings.iceberg_catalog:
            return [*obstacles, _NO_POSITION_DELETES]
        try:
            await self._call(lambda: self._catalog().namespace_exists(self._settings.iceberg_namespace))
        except (ConnectError, RetriableError) as error:
            obstacles.append(Obstacle(str(error).rstrip("."), "Check the catalog's URL, the warehouse and the credentials"))
        return obstacles

    async def inspect(self, name: TableName) -> StoredCopy | None:
        return await self._call(self._inspect, name)

    async def create(self, table: Table, state: str) -> None:
        await self._call(self._create, table, state)

    async def take_over(self, table: Table, state: str) -> None:
        """The table's earlier snapshots keep its rows until they expire."""
        await self._call(self._replace, table.name, table, state)

    async def alter(self, change: TableChange, state: str) -> None:
        await self._call(self._alter, change, state)

    async def rebuild_loss(self, change: TableChange) -> RebuildLoss | None:
        return await self._call(self._rebuild_loss, change)

    async def rebuild(self, change: TableChange, state: str) -> None:
        await self._call(lambda: self._replace(self._present_name(change), change.new, state))

    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        return await self._call(self._write, batch)

    async def commit(self, states: Mapping[TableName, str]) -> None:
        await self._call(self._commit, states)

    async def scan(self, table: Table) -> AsyncGenerator[Sequence[tuple[Key, Any]]]:
        pages = await self._call(lambda: self._copy(table.name).pages(table))
        while (page := await self._call(next, pages, None)) is not None:
            yield page

    def stored_form(self, table: Table) -> Callable[[Row], Any]:
        return ArrowRows(table).stored_form()

    async def _call(self, function: Callable[..., T], *arguments: object) -> T:
        try:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                return await asyncio.get_running_loop().run_in_executor(self._thread, function, *arguments)
        except OdradekError:
            raise
        except _TRANSIENT as error:
            raise RetriableError(f"the Iceberg catalog or its storage cannot be used now: {str(error) or type(error).__name__}") from error
        except Exception as error:  # catalogs and stores raise many libraries' errors
            raise ConnectError(f"Iceberg: {type(error).__name__}: {error}") from error

    def _identifier(self, name: TableName) -> tuple[str, str]:
        """Names are parts of paths, and some catalogs allow only plain ones."""
        return plain_name(name.schema or self._settings.iceberg_namespace), plain_name(name.name)

    def _properties(self) -> dict[str, str]:
        settings = self._settings
        properties = catalog_properties(settings.iceberg_warehouse or "unnamed", settings.iceberg_catalog, os.environ)
        if not settings.iceberg_warehouse:
            del properties["warehouse"]
        return properties | settings.catalog_options

    @property
    def _directory(self) -> Path | None:
        """The warehouse, if it also has the catalog."""
        return None if self._settings.iceberg_catalog else Path(self._properties()["warehouse"].removeprefix(LOCAL_SCHEME))

    def _catalog(self) -> Catalog:
        if self._opened is None:
            self._opened = open_catalog(self._properties())
        return self._opened

    def _load(self, name: TableName) -> IcebergTable | None:
        # Opening a catalog would create its file.
        if (directory := self._directory) is not None and not path_exists(directory / CATALOG_FILE):
            self._opened = None
            return None
        try:
            table = self._catalog().load_table(self._identifier(name))
            check_own_warehouse(table)
        except exceptions.NoSuchTableError, exceptions.NoSuchNamespaceError:
            return None
        except CopiedWarehouse as error:
            raise ConnectError(str(error)) from error
        return table

    def _inspect(self, name: TableName) -> StoredCopy | None:
        if (table := self._load(name)) is None:
            return None
        self._copies.setdefault(self._identifier(name), IcebergCopy(table, self._writer))
        snapshot = table.current_snapshot()
        has_rows = snapshot is not None and (snapshot.summary is None or snapshot.summary["total-records"] != "0")
        return StoredCopy(table.properties.get(STATE_PROPERTY), has_rows)

    def _copy(self, name: TableName) -> IcebergCopy:
        if self._identifier(name) not in self._copies and self._inspect(name) is None:
            raise RetriableError(f"the Iceberg table {self.location(name)} was dropped")
        return self._copies[self._identifier(name)]

    def _create(self, table: Table, state: str) -> None:
        _require_distinct_columns(table)
        catalog, identifier = self._catalog(), self._identifier(table.name)
        ensure_namespace(catalog, identifier[0])
        properties = supported_properties(catalog, TABLE_PROPERTIES | {STATE_PROPERTY: state})
        created = catalog.create_table(identifier, new_schema(table), properties=properties)
        if ensure_own_location(created):
            # A REST catalog's storage credentials depend on the location.
            created = catalog.load_table(identifier)
        self._copies[identifier] = IcebergCopy(created, self._writer)

    def _alter(self, change: TableChange, state: str) -> None:
        _require_distinct_columns(change.new)
        former = self._present_name(change)
        copy = self._copy(former)
        if self._rebuild_loss(change).added_columns:
            raise CannotAlter("the new schema would lack the columns that the table's owner has added")
        schema = altered_schema(copy.table.schema(), change, copy.table.metadata.last_column_id)
        copy.commit()
        self._rename(former, change.new.name)
        self._copy(change.new.name).update(state, schema)

    def _rebuild_loss(self, change: TableChange) -> RebuildLoss:
        name = self._present_name(change)
        table = self._copy(name).table.refresh()
        own_names = self.field_names(change.old)
        return RebuildLoss(replace(change.old, name=name), [field.name for field in table.schema().fields if field.name not in own_names])

    def _present_name(self, change: TableChange) -> TableName:
        """After a crash, a table can have its new name and its old state."""
        return change.new.name if self._load(change.old.name) is None else change.old.name

    def _replace(self, former: TableName, table: Table, state: str) -> None:
        _require_distinct_columns(table)
        copy = self._copy(former)
        is_partitioned = not all(spec.is_unpartitioned() for spec in copy.table.specs().values())
        if is_partitioned or {TOPIC_ID_PROPERTY, KEYED_TOPIC_ID_PROPERTY} & copy.table.properties.keys():
            raise ConnectError(f"the Iceberg table {self.location(former)} is partitioned, or belongs to a topic. Drop or rename it")
        self._rename(former, table.name)
        copy = self._copy(table.name)
        copy.truncate()
        copy.update(state, new_schema(table, copy.table.metadata.last_column_id))

    def _rename(self, old: TableName, new: TableName) -> None:
        old_identifier, identifier = self._identifier(old), self._identifier(new)
        if old_identifier != identifier:
            ensure_namespace(self._catalog(), identifier[0])
            self._copies[identifier] = IcebergCopy(self._catalog().rename_table(old_identifier, identifier), self._writer)
            del self._copies[old_identifier]

    def _write(self, batch: RowBatch) -> list[Rejection]:
        rejections = self._copy(batch.table.name).add(batch)
        if sum(copy.buffered_bytes for copy in self._copies.values()) >= BUFFER_BYTES_MAX:
            max(self._copies.values(), key=lambda copy: copy.buffered_bytes).commit()
        return rejections

    def _commit(self, states: Mapping[TableName, str]) -> None:
        written = [copy for copy in self._copies.values() if copy.buffered_bytes]
        for name, state in states.items():
            self._copy(name).commit(state)
        for copy in written:
            copy.commit()
            try:
                copy.maintenance.run_if_due(copy.table, time.time_ns() // 1_000_000)
            except Exception as error:  # the rows are committed, and the next run tries again
                log.warning(
                    "a table of an Iceberg sink was not maintained", extra={"table": ".".join(copy.table.name()), "reason": str(error)}
                )


def _require_distinct_columns(table: Table) -> None:
    if names := clashing_columns(table):
        raise ConnectError(f"Iceberg cannot tell the column {names[0]} of {table.name} from another one. Copy a view that renames it")
