"""Keeps copies in ClickHouse 23.2 or later. `clickhouse_layout` describes their tables.

A row's version is an *epoch* and a counter. A target's first write starts an epoch above all stored versions, so an insert that arrives
late, after a timeout or from a replaced task, never hides a later one. Offsets play no part, because a topic can be recreated.

States change with every commit, so they are rows in one table of the database, and a view's comment refers to its row.
"""

from __future__ import annotations

import logging
import re
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, final
from uuid import uuid4

from msgspec.structs import replace

from odradek.base.errors import ProtocolViolation
from odradek.changes.row_text import decode_json
from odradek.changes.rows import Column, Key, Row, RowBatch, RowType, Table, TableChange, TableName
from odradek.connect.connectors.clickhouse_settings import ClickHouseSettings
from odradek.connect.connectors.clickhouse_writer import SYNCHRONOUS, ClickHouseWriter, literal, quoted
from odradek.connect.connectors.targets import clickhouse_layout as layouts
from odradek.connect.connectors.targets.clickhouse_layout import VERSION, Layout
from odradek.connect.connectors.targets.fitting import encode_storable
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle, UnmetPrerequisite
from odradek.connect.plugin.row_target import CannotAlter, RebuildLoss, Rejection, RowTarget, StoredCopy

log = logging.getLogger("odradek.connect")

STATE_TABLE: Final = "_odradek_sinks"
# Each insert creates a part, so rows are buffered until a commit, or until all tables together have this much.
BUFFER_BYTES_MAX: Final = 8 << 20
PAGE_ROWS_MAX: Final = 20_000
_FIRST_PAGE_ROWS: Final = 100
_EPOCH_VERSIONS: Final = 1 << 32
# A read must see the sink's own writes on any replica, and an error must not follow a part of the result.
_CURRENT: Final = {"select_sequential_consistency": "1", "wait_end_of_query": "1"}
# Outside ClickHouse Cloud, `select_sequential_consistency` covers only inserts with a quorum, and only if they are not parallel.
_QUORUM: Final = {"insert_quorum": "auto", "insert_quorum_parallel": "0"}
_REPLICATED_ENGINE: Final = "ReplicatedReplacingMergeTree"
_VERSION_MIN: Final = (23, 2)
_SERVER_VERSION: Final = re.compile(r"(\d+)\.(\d+)[.\d]*")
_CONNECTION_REMEDY: Final = "Check the host, the HTTP port (8123, or 8443 with TLS), the user and the password"


@final
@dataclass(slots=True)
class _Copy:
    layout: Layout
    state: str | None
    state_version: int
    # Of the last block. It is zero before the first write.
    version: int = 0
    blocks: list[bytes] = field(default_factory=list)


@final
class ClickHouseTarget(RowTarget):
    finds_rows = True

    def __init__(self, settings: ClickHouseSettings) -> None:
        self._settings, self._database = settings, settings.database
        self._states = quoted(settings.database, STATE_TABLE)
        self._copies: dict[str, _Copy] = {}
        self._buffered_bytes = 0
        self._is_replicated: bool | None = None

    async def open(self) -> None:
        self._writer = ClickHouseWriter(self._settings, retries=1)

    async def close(self) -> None:
        if hasattr(self, "_writer"):
            await self._writer.aclose()

    def location(self, name: TableName) -> str:
        return f"{name.schema}_{name.name}" if name.schema else name.name

    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        """Tries each kind of statement on a table of its own."""
        try:
            engine = await self._engine()
        except (ConnectError, RetriableError) as error:
            return [await self._version_obstacle() or Obstacle(str(error).rstrip("."), _CONNECTION_REMEDY)]
        if engine is None:
            database = quoted(self._database)
            return [Obstacle(f"The database {database} does not exist, or the user cannot see it", f"Run CREATE DATABASE {database}")]
        token = uuid4().hex
        name = f"_odradek_check_{token[:12]}"
        layout = layouts.new_layout(name, Table(TableName("", name), (Column("id", RowType("int")),), ("id",)), token)
        storage = quoted(self._database, layout.storage)
        drops = (f"DROP VIEW IF EXISTS {quoted(self._database, name)}", f"DROP TABLE IF EXISTS {storage}")
        trials = (
            *drops,
            layouts.create_storage(self._database, layout, engine),
            layouts.create_view(self._database, name, layout, replaces=True),
            f"ALTER TABLE {storage} DROP COLUMN IF EXISTS absent",
            f"INSERT INTO {storage} SELECT * FROM {storage}",
        )
        try:
            for statement in trials:
                await self._run(statement)
        except (ConnectError, RetriableError) as error:
            privileges = "SELECT, INSERT, ALTER, CREATE TABLE, CREATE VIEW, DROP TABLE, DROP VIEW"
            grant = f"GRANT {privileges} ON {quoted(self._database)}.* TO {quoted(self._settings.username)}"
            return [
                await self._version_obstacle() or Obstacle(str(error).rstrip("."), f"A sink needs ClickHouse 23.2 or later, and {grant}")
            ]
        finally:
            for statement in drops:
                with suppress(ConnectError, RetriableError):
                    await self._run(statement)
        return []

    async def _version_obstacle(self) -> Obstacle | None:
        """The explanation of a failed statement, if the server is too old. Every version understands this query."""
        try:
            content = await self._run("SELECT version()")
        except ConnectError, RetriableError:
            return None
        version = _SERVER_VERSION.match(content.decode(errors="replace"))
        if version is None or (int(version[1]), int(version[2])) >= _VERSION_MIN:
            return None
        return Obstacle(f"ClickHouse {version[0]} is too old for a sink", f"Upgrade it to {_VERSION_MIN[0]}.{_VERSION_MIN[1]} or later")

    async def inspect(self, name: TableName) -> StoredCopy | None:
        location = self.location(name)
        comment = await self._comment(location)
        if comment is None:
            return None
        layout = Layout.parse(comment)
        if layout is not None and await self._comment(layout.storage) is None:
            return None
        has_rows = bool(await self._select(f"SELECT 1 FROM {quoted(self._database, location)} LIMIT 1"))
        if layout is None:
            return StoredCopy(None, has_rows)
        state, state_version = await self._state(layout.token)
        self._copies.setdefault(location, _Copy(layout, state, state_version))
        return StoredCopy(state, has_rows)

    async def create(self, table: Table, state: str) -> None:
        location = self.location(table.name)
        # The view of a dropped storage is of no use.
        former = Layout.parse(await self._comment(location) or "")
        await self._create(table, state, replaces=former is not None and await self._comment(former.storage) is None)

    async def take_over(self, table: Table, state: str) -> None:
        """A table cannot become a view, so it is renamed and keeps its rows. The storage of another sink is dropped."""
        location = self.location(table.name)
        comment = await self._comment(location)
        former = Layout.parse(comment or "")
        if comment is not None and former is None:
            await self._rename(location, f"{location}_before_sink_{uuid4().hex[:6]}")
        await self._create(table, state, replaces=former is not None, retired=former.storage if former else "")

    async def alter(self, change: TableChange, state: str) -> None:
        former, copy = await self._migrating(change)
        location = self.location(change.new.name)
        layout, clauses = layouts.altered_layout(copy.layout, change, uuid4().hex)
        if clauses:
            await self._alter_storage(layout, clauses)
        await self._rename(former, location)
        await self._switch(location, layout, state, replaces=True)

    async def _alter_storage(self, layout: Layout, clauses: Sequence[str]) -> None:
        try:
            await self._run(f"ALTER TABLE {quoted(self._database, layout.storage)} {', '.join(clauses)}")
        except ConnectError as error:
            # Some builds convert no decimals of more than 18 digits. ClickHouse checks that before it changes anything.
            if "(CANNOT_CONVERT_TYPE)" in str(error):
                raise CannotAlter("ClickHouse cannot convert a column to its new type") from error
            raise

    async def rebuild_loss(self, change: TableChange) -> RebuildLoss | None:
        """Every rebuild replaces the storage. An ALIAS column has no values."""
        _, copy = await self._migrating(change)
        stored = await self._storage_columns(copy.layout, "default_kind != 'ALIAS'")
        added = [name for name in stored if not layouts.is_sinks_field(name)]
        return RebuildLoss(replace(change.old, name=await self._present_name(change)), added)

    async def _storage_columns(self, layout: Layout, condition: str = "1") -> list[str]:
        where = f"database = {literal(self._database)} AND table = {literal(layout.storage)} AND {condition}"
        return sorted(name for (name,) in await self._select(f"SELECT name FROM system.columns WHERE {where}"))

    async def rebuild(self, change: TableChange, state: str) -> None:
        former, copy = await self._migrating(change)
        await self._rename(former, self.location(change.new.name))
        await self._create(change.new, state, replaces=True, retired=copy.layout.storage)

    async def _migrating(self, change: TableChange) -> tuple[str, _Copy]:
        """The copy and its location."""
        await self._flush()
        name = await self._present_name(change)
        return self.location(name), await self._copy(name)

    async def _present_name(self, change: TableChange) -> TableName:
        """After a crash, a copy can have its new name and its old state."""
        return change.new.name if await self._comment(self.location(change.old.name)) is None else change.old.name

    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        copy = await self._copy(batch.table.name)
        layout = copy.layout
        if not copy.version:
            await self._start_epoch(self.location(batch.table.name), copy)
        copy.version += 1
        deletes = [key for key in batch.deletes if _is_storable(layout, key)]
        encode = partial(layouts.row_block, layout, deletes=deletes, version=copy.version)
        block, rows, rejections = encode_storable(
            batch.table, batch.upserts, encode, lambda position, value: layout.columns[position].round_trip(value), "ClickHouse"
        )
        # An empty block would end the insert.
        if rows or deletes:
            copy.blocks.append(block)
            self._buffered_bytes += len(block)
        if self._buffered_bytes >= BUFFER_BYTES_MAX:
            await self._flush()
        return rejections

    async def commit(self, states: Mapping[TableName, str]) -> None:
        await self._flush()
        for name, state in states.items():
            copy = await self._copy(name)
            if state != copy.state:
                await self._replace_state(self.location(name), copy, state, copy.state_version + 1)

    async def _start_epoch(self, location: str, copy: _Copy) -> None:
        """The epoch becomes the state's version, so the next commit of any other task fails, and it starts again above this epoch."""
        if Layout.parse(await self._comment(location) or "") != copy.layout:
            raise RetriableError(f"{location} was replaced in ClickHouse")
        [[stored]] = await self._select(f"SELECT max({VERSION}) FROM {quoted(self._database, copy.layout.storage)}")
        epoch = max(int(stored) // _EPOCH_VERSIONS, copy.state_version) + 1
        await self._replace_state(location, copy, copy.state or "", epoch)
        await self._drop_remains(copy.layout)
        copy.version = epoch * _EPOCH_VERSIONS

    async def _replace_state(self, location: str, copy: _Copy, state: str, version: int) -> None:
        if await self._state(copy.layout.token) != (copy.state, copy.state_version):
            raise RetriableError(f"another task has written {location}")
        await self._store_state(copy.layout.token, state, version)
        copy.state, copy.state_version = state, version

    async def scan(self, table: Table) -> AsyncGenerator[Sequence[tuple[Key, Any]]]:
        layout = (await self._copy(table.name)).layout
        pages, row_count = layouts.Pages(self._database, layout), _FIRST_PAGE_ROWS
        while True:
            with self._with_remedy(self.location(table.name), layout):
                content = await self._run(pages.query(row_count), _CURRENT)
                rows = _keyed_rows(table, pages, content)
            yield rows
            if len(rows) < row_count:
                return
            row_count = max(1, min(PAGE_ROWS_MAX, BUFFER_BYTES_MAX * len(rows) // len(content)))

    def can_find(self, table: Table) -> bool:
        return layouts.has_comparable_key(layouts.new_layout("", table, ""))

    async def find(self, table: Table, keys: Sequence[Key]) -> Sequence[tuple[Key, Any]]:
        layout = (await self._copy(table.name)).layout
        pages = layouts.Pages(self._database, layout)
        query = pages.lookup([key for key in keys if _is_storable(layout, key)])
        with self._with_remedy(self.location(table.name), layout):
            return _keyed_rows(table, pages, await self._run(query, _CURRENT))

    @contextmanager
    def _with_remedy(self, location: str, layout: Layout) -> Iterator[None]:
        try:
            yield
        except ConnectError as error:
            storage = quoted(self._database, layout.storage)
            remedy = f"If the storage of {location} was altered by hand, drop the table {storage}, and the sink copies it again"
            raise ConnectError(f"{str(error).rstrip('.')}. {remedy}") from error

    def stored_form(self, table: Table) -> Callable[[Row], Any]:
        return layouts.stored_form(layouts.new_layout("", table, ""))

    async def _copy(self, name: TableName) -> _Copy:
        location = self.location(name)
        if location not in self._copies:
            await self.inspect(name)
        if location not in self._copies:
            raise RetriableError(f"{location} was dropped or replaced in ClickHouse")
        return self._copies[location]

    async def _create(self, table: Table, state: str, *, replaces: bool, retired: str = "") -> None:
        location = self.location(table.name)
        layout = layouts.new_layout(location, table, uuid4().hex, retired)
        engine = await self._engine() or "ReplacingMergeTree"
        columns = "token String, state String, version UInt64"
        await self._run(f"CREATE TABLE IF NOT EXISTS {self._states} ({columns}) ENGINE = {engine}(version) ORDER BY token")
        await self._run(layouts.create_storage(self._database, layout, engine))
        await self._switch(location, layout, state, replaces=replaces)

    async def _switch(self, location: str, layout: Layout, state: str, *, replaces: bool) -> None:
        await self._store_state(layout.token, state, 1)
        await self._run(layouts.create_view(self._database, location, layout, replaces=replaces))
        self._copies[location] = _Copy(layout, state, 1)
        await self._drop_remains(layout)

    async def _drop_remains(self, layout: Layout) -> None:
        """Drop the storage and the columns that the view no longer uses. A crash can leave them, so the first write repeats this."""
        unused = [name for name in await self._storage_columns(layout) if name not in layout.field_names]
        if drops := [f"DROP COLUMN IF EXISTS {quoted(name)}" for name in unused if layouts.is_sinks_field(name)]:
            await self._run(f"ALTER TABLE {quoted(self._database, layout.storage)} {', '.join(drops)}")
        if layout.retired:
            try:
                await self._run(f"DROP TABLE IF EXISTS {quoted(self._database, layout.retired)}")
            except (ConnectError, RetriableError) as error:
                # The server protects tables above max_table_size_to_drop.
                log.warning("a former table of a ClickHouse sink was not dropped", extra={"table": layout.retired, "reason": str(error)})

    async def _rename(self, old: str, new: str) -> None:
        if old != new:
            await self._run(f"RENAME TABLE {quoted(self._database, old)} TO {quoted(self._database, new)}")
            if old in self._copies:
                self._copies[new] = self._copies.pop(old)

    async def _flush(self) -> None:
        for location, copy in self._copies.items():
            if copy.blocks:
                options = await self._insert_options()
                with self._with_remedy(location, copy.layout):
                    await self._writer.insert_blocks(copy.layout.storage, copy.layout.field_names, copy.blocks, options)
                copy.blocks.clear()
        self._buffered_bytes = 0

    async def _insert_options(self) -> Mapping[str, str]:
        if self._is_replicated is None:
            self._is_replicated = await self._engine() == _REPLICATED_ENGINE
        return SYNCHRONOUS | _QUORUM if self._is_replicated else SYNCHRONOUS

    async def _engine(self) -> str | None:
        """None if the database does not exist. ClickHouse Cloud replaces either engine with its own."""
        found = await self._select(f"SELECT engine FROM system.databases WHERE name = {literal(self._database)}")
        if not found:
            return None
        return _REPLICATED_ENGINE if found == [["Replicated"]] else "ReplacingMergeTree"

    async def _comment(self, table: str) -> str | None:
        """None if the table does not exist."""
        where = f"database = {literal(self._database)} AND name = {literal(table)}"
        try:
            found = await self._select(f"SELECT comment FROM system.tables WHERE {where}")
        except (ConnectError, RetriableError) as error:
            # This is a sink's first query. An old server can also reject it with the status 500, which counts as transient.
            if "HTTP status" in str(error) and (obstacle := await self._version_obstacle()):
                raise UnmetPrerequisite(obstacle) from error
            raise
        return found[0][0] if found else None

    async def _state(self, token: str) -> tuple[str | None, int]:
        query = f"SELECT state, version FROM {self._states} WHERE token = {literal(token)} ORDER BY version DESC LIMIT 1"
        try:
            found = await self._select(query)
        except ConnectError:
            if await self._comment(STATE_TABLE) is not None:
                raise
            found = []
        return (found[0][0], int(found[0][1])) if found else (None, 0)

    async def _store_state(self, token: str, state: str, version: int) -> None:
        values = ", ".join((layouts.text_literal(token), layouts.text_literal(state), str(version)))
        await self._run(f"INSERT INTO {self._states} (token, state, version) VALUES ({values})", await self._insert_options())

    async def _select(self, query: str) -> list[list[Any]]:
        content = await self._run(f"{query} FORMAT JSONCompactEachRow", _CURRENT)
        try:
            return [decode_json(line) for line in content.splitlines()]
        except ValueError:
            raise ConnectError(f"{self._settings.url} is not the HTTP interface of ClickHouse") from None

    async def _run(self, statement: str, options: Mapping[str, str] | None = None) -> bytes:
        """A statement with a state can be too long for a URL, so it is the body."""
        return await self._writer.run("", options or {}, statement.encode())


def _keyed_rows(table: Table, pages: layouts.Pages, content: bytes) -> list[tuple[Key, Any]]:
    key_positions = table.key_positions
    try:
        return [(tuple(row[position] for position in key_positions), row) for row in pages.rows(content)]
    except (ValueError, ProtocolViolation) as error:
        raise ConnectError(str(error)) from error


def _is_storable(layout: Layout, key: Key) -> bool:
    """The row of any other key was rejected, so there is nothing to delete."""
    try:
        for column, value in zip(layout.key_columns, key, strict=True):
            if value is None or column.type.kind not in ("int", "string"):
                column.round_trip(value)
    except ValueError:
        return False
    return True
