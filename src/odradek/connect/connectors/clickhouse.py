"""Writes topics into tables of ClickHouse, with the configuration of `com.clickhouse.kafka.connect.ClickHouseSinkConnector`.

Rows are sent as JSON over HTTP, after a check against the table's column types. A delete is a row with the record's key and a marker: the
`is_deleted` column of a ReplacingMergeTree, or a column named `__deleted`. Without one, the record fails.

Each insert has a deduplication token, and its range of offsets is stored in a state table first. After a crash, the same rows are sent
with the same token, and ClickHouse drops them if it has them. If it may have forgotten the token, the task fails.
"""

from __future__ import annotations

import re
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, ClassVar, Final, final
from uuid import uuid4

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.clickhouse_positions import Insert, PositionTable, inserts_in, note_of
from odradek.connect.connectors.clickhouse_settings import ClickHouseSettings
from odradek.connect.connectors.clickhouse_tables import TableDefinition, TableRows, definition_query
from odradek.connect.connectors.clickhouse_window import DeduplicationWindows
from odradek.connect.connectors.clickhouse_writer import SYNCHRONOUS, ClickHouseWriter, quoted
from odradek.connect.connectors.http_server import tls_problems
from odradek.connect.data.deletes import RecentDeletes, is_delete_event
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, PositionLost
from odradek.connect.plugin.positions import LARGE_POLL_RECORDS, Move, PositionMoved, TargetPosition, TargetPositions, partition_of

if TYPE_CHECKING:
    from odradek.connect.plugin.row_target import RowTarget

# The first version with insert_deduplication_token.
_TOKEN_VERSION: Final = (22, 2)
_CHECK_TIMEOUT_S: Final = 10


@final
class ClickHouseSink(SinkConnector[ClickHouseSettings]):
    """By default, each table is named after its topic."""

    aliases = ("com.clickhouse.kafka.connect.ClickHouseSinkConnector",)
    keeps_rows = True
    ignored_settings: ClassVar[Mapping[str, str]] = {
        "tolerateStateMismatch": "the sink resumes at the stored position, or fails if that is lost",
        "clusterName": "keeperOnCluster names the cluster of the state table",
        **each("tableRefreshInterval bypassSchemaValidation bypassFieldCleanup", "each batch is checked against its table"),
        **each("bypassRowBinary client_version", "rows are always sent as JSON over HTTP"),
        "dateTimeFormats": "the server parses timestamps with date_time_input_format=best_effort",
        **each("bufferCount bufferFlushTime ignorePartitionsWhenBatching", "each poll is inserted immediately, by partition"),
        "clickhouseClientInsertTimeoutMs": "timeoutSeconds applies",
        "reportInsertedOffsets": "offsets are always committed after their rows are inserted",
        **each("dbTopicSplitChar insertFormat auto.evolve.* proxyHost proxyPort", "it configures a feature that is not supported"),
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {
        "suppressTableExistenceException": Unsupported("a missing table always fails the task", ("false",)),
        "customInsertFormat": Unsupported("values must be structs or JSON objects", ("false",)),
        "enableDbTopicSplit": Unsupported("all tables are in one database", ("false",)),
        "debeziumCDCEnabled": Unsupported("change events are unwrapped without it", ("false",)),
        "auto.evolve": Unsupported("the connector does not alter tables", ("false",)),
        "proxyType": Unsupported("proxies are not implemented", ("IGNORE", "DIRECT")),
        "jdbcConnectionProperties": Unsupported(
            "use ssl, tls.* and clickhouseSettings", ("?ssl=true", "sslmode=STRICT", "?sslmode=STRICT", "?ssl=true&sslmode=strict")
        ),
        "ssl_socket_sni": Unsupported("the server name is always hostname"),
    }

    @classmethod
    async def validate(cls, settings: ClickHouseSettings) -> Mapping[str, str]:
        """Check the TLS settings."""
        return tls_problems(settings, settings.stores, [settings.url])

    @classmethod
    async def check_target(cls, settings: ClickHouseSettings, config: Mapping[str, str]) -> Mapping[str, str]:
        """Check that the server can drop a repeated insert. The task reports a server that cannot be reached."""
        if settings.exactlyOnce is False:
            return {}
        impatient = replace(settings, timeoutSeconds=min(settings.timeoutSeconds, _CHECK_TIMEOUT_S))
        try:
            async with aclosing(ClickHouseWriter(impatient, retries=0)) as writer:
                problem = await _exactness_problem(writer, settings, config)
        except OdradekError:
            return {}
        return {} if problem is None else {"exactlyOnce": problem}

    @classmethod
    def row_target(cls, settings: ClickHouseSettings) -> RowTarget:
        """A copy is a view of a ReplacingMergeTree."""
        from odradek.connect.connectors.targets.clickhouse import ClickHouseTarget

        return ClickHouseTarget(settings)

    async def open(self) -> None:
        """Prepare the requests."""
        settings = self.settings
        self._tables = _pairs(settings.topic2TableMap)
        self._writer = ClickHouseWriter(settings, retries=settings.retryCount)
        self._rows: dict[str, TableRows] = {}
        self._deletes = RecentDeletes()
        self._state = PositionTable(self._writer, settings, has_transforms=bool(self.context.config.get("transforms")))
        self._windows = DeduplicationWindows(self._writer, settings.database)
        if settings.exactlyOnce is not False:
            self.positions = TargetPositions(self._state.read, adopt=self._state.adopt, poll_records_max=LARGE_POLL_RECORDS)
        # The stored positions whose rows have all been inserted.
        self._finished: dict[TopicPartition, TargetPosition] = {}

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_writer"):
            await self._writer.aclose()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Insert the rows of each partition together."""
        for topic in {record.topic for record in records}:
            await self._describe(self._tables.get(topic, topic), records)
        groups: dict[TopicPartition, dict[str, list[ConnectRecord]]] = {}
        for record in records:
            table = self._tables.get(record.topic, record.topic)
            try:
                row = self._rows[table].row(record, is_repeat=self._deletes.is_repeat(record))
            except DataError as error:
                await self.context.report(record, error)
                continue
            if row is not None:
                groups.setdefault(partition_of(record), {}).setdefault(table, []).append(record.with_value(row))
        if self.positions is not None and self.positions.runs:
            await self._insert_once(self.positions, groups)
            return
        for tables in groups.values():
            for table, rows in tables.items():
                await self._insert(table, rows)

    async def flush(self) -> None:
        """Move the positions past the finished inserts, which need no repeat then."""
        if (positions := self.positions) is None:
            return
        finished = {partition: stored for partition, stored in self._finished.items() if positions.stored.get(partition) == stored}
        # The next write finds a position that has moved.
        with suppress(PositionMoved):
            await self._store(positions, [positions.move(partition, stored.end) for partition, stored in finished.items()])
        self._finished.clear()

    async def on_idle(self) -> None:
        """ClickHouse forgets a token after a while, so an idle sink does not leave its last insert to be repeated."""
        await self.flush()

    async def _describe(self, table: str, records: Sequence[ConnectRecord]) -> None:
        """A table can be altered at any time, so this precedes each batch."""
        columns = await self._writer.run(definition_query(self.settings.database, table), {}, b"", "the request for a table's columns")
        definition = TableDefinition.parse(table, columns)
        if table not in self._rows or self._rows[table].table != definition:
            if self.positions is not None and self.positions.runs and (problem := _repeat_problem(self.settings, definition)):
                raise ConnectError(problem)
            self._rows[table] = TableRows(definition, is_lossy=self.settings.lossy_writes_enabled)
        rows, version = self._rows[table], definition.version
        if rows.has_own_versions is not None or version is None or version.has_default or definition.marker is None:
            return
        if any(record.value is None or is_delete_event(record.value) for record in records):
            # No row has shown yet whether the records have versions, so the stored rows decide. A denied query assumes that they do not.
            query = f"SELECT 1 FROM {quoted(self.settings.database, table)} WHERE toUInt64({quoted(version.name)}) != 0 LIMIT 1"
            response = await self._writer.execute(query, {}, b"")
            rows.has_own_versions = response.status == 200 and bool(response.content.strip())

    async def _insert_once(self, positions: TargetPositions, groups: Mapping[TopicPartition, Mapping[str, list[ConnectRecord]]]) -> None:
        """A partition's rows are either all new, or those of its stored range."""
        moves = []
        for partition, tables in groups.items():
            if positions.unfinished(next(iter(tables.values()))[0]) is None:
                inserts = {table: await self._insert_of(positions.runs[partition].id, table, rows) for table, rows in tables.items()}
                first, last = min(insert.first for insert in inserts.values()), max(insert.last for insert in inserts.values())
                moves.append(positions.move(partition, first, last + 1, note_of(inserts)))
            else:
                await self._check_windows(positions, partition, tables)
        await self._store(positions, moves)
        for partition, tables in groups.items():
            self._finished.pop(partition, None)
            for table, rows in tables.items():
                await self._finish_table(positions, partition, table, rows)
            self._finished[partition] = positions.stored[partition]

    async def _insert_of(self, run_id: int, table: str, rows: Sequence[ConnectRecord]) -> Insert:
        first, last = rows[0].offset or 0, rows[-1].offset or 0
        block_count = await self._windows.recent_block_count(self._rows[table].table)
        return Insert(first, last, f"{run_id}-{first}-{last}", int(time.time()), block_count)

    async def _check_windows(self, positions: TargetPositions, partition: TopicPartition, tables: Collection[str]) -> None:
        """Raises PositionLost if a repeat of the partition's started inserts could duplicate their rows."""
        stored = positions.stored[partition]
        for table, insert in inserts_in(stored.note).items():
            if table in tables and await self._windows.may_have_forgotten(self._rows[table].table, insert):
                command = f"odradek group reset-offsets {positions.group} --topic {partition.topic}:{partition.partition} --to-offset"
                raise PositionLost(
                    f"The sink was interrupted while it inserted the offsets {stored.offset} to {stored.end - 1} of {partition}, and the "
                    f"deduplication window of the table {table} has passed since, so a retry could repeat them. Stop the connector. If "
                    f"ClickHouse has all of those records, run `{command} {stored.end}`. Otherwise delete the ones that it has, and run "
                    f"`{command} {stored.offset}`. Then resume it"
                )

    async def _finish_table(self, positions: TargetPositions, partition: TopicPartition, table: str, rows: Sequence[ConnectRecord]) -> None:
        """Send the started insert, and then any later rows, which a split has left."""
        started = inserts_in(positions.stored[partition].note).get(table, Insert(0, -1, ""))
        if repeated := [row for row in rows if started.first <= (row.offset or 0) <= started.last]:
            await self._send(table, repeated, started.token, partial(self._start_insert, positions, partition, table))
        if later := [row for row in rows if (row.offset or 0) > started.last]:
            await self._start_insert(positions, partition, table, later)

    async def _start_insert(self, positions: TargetPositions, partition: TopicPartition, table: str, rows: Sequence[ConnectRecord]) -> None:
        stored = positions.stored[partition]
        insert = await self._insert_of(positions.runs[partition].id, table, rows)
        note = note_of(inserts_in(stored.note) | {table: insert})
        await self._store(positions, [positions.move(partition, stored.offset, max(stored.end, insert.last + 1), note)])
        await self._send(table, rows, insert.token, partial(self._start_insert, positions, partition, table))

    async def _store(self, positions: TargetPositions, moves: Sequence[Move]) -> None:
        if moves:
            await self._state.store(moves)
            positions.on_stored(moves)

    async def _insert(self, table: str, rows: Sequence[ConnectRecord]) -> None:
        """Without a state table, the token covers only a retry of the same batch."""
        newest_ms = max(row.timestamp or -1 for row in rows)
        # The timestamp distinguishes a retry from the same offsets of a recreated topic or of another cluster.
        parts = [*partition_of(rows[0]), rows[0].offset or 0, rows[-1].offset or 0, *([newest_ms] if newest_ms >= 0 else [])]
        # DLQ records without context headers have no offset.
        token = "-".join(map(str, [*parts, uuid4().hex] if self.context.is_dlq_retry else parts))
        await self._send(table, rows, token, partial(self._insert, table))

    async def _send(
        self, table: str, rows: Sequence[ConnectRecord], token: str, insert_half: Callable[[Sequence[ConnectRecord]], Awaitable[None]]
    ) -> None:
        options = {"insert_deduplication_token": token, **_pairs(self.settings.clickhouseSettings)}
        if self.positions is not None:
            options |= {**SYNCHRONOUS, "insert_deduplicate": "1", "insert_deduplication_token": token}
        rejection = await self._writer.insert_rows(table, [row.value for row in rows], options)
        if rejection is not None and len(rows) > 1:
            # Bisect to find the rows that the server rejects.
            half = len(rows) // 2
            await insert_half(rows[:half])
            await insert_half(rows[half:])
        elif rejection is not None:
            await self.context.report(rows[0], rejection)


async def _exactness_problem(writer: ClickHouseWriter, settings: ClickHouseSettings, config: Mapping[str, str]) -> str | None:
    response = await writer.execute("SELECT version()", {}, b"")
    if response.status != HTTPStatus.OK:
        return None
    found = re.match(r"(\d+)\.(\d+)", response.shown)
    if found is None or (int(found[1]), int(found[2])) < _TOKEN_VERSION:
        return f"exactlyOnce needs ClickHouse 22.2 or later, but its version is {response.shown!r}. Upgrade it, or set exactlyOnce=false"
    # A transformation can rename a topic, so only the task knows the tables then.
    topics = [] if config.get("transforms") else config.get("topics", "").replace(",", " ").split()
    for table in (_pairs(settings.topic2TableMap).get(topic, topic) for topic in topics):
        columns = await writer.run(definition_query(settings.database, table), {}, b"")
        if problem := _repeat_problem(settings, TableDefinition.parse(table, columns)):
            return problem
    return await PositionTable(writer, settings, has_transforms=False).missing_permission()


def _repeat_problem(settings: ClickHouseSettings, table: TableDefinition) -> str | None:
    """A user who sets `exactlyOnce=true` knows of a deduplication that the table does not show, as behind a Distributed table."""
    if table.deduplicates or not table.columns or settings.exactlyOnce:
        return None
    return (
        f"The table {table.name} does not deduplicate inserts, so a crash would repeat rows. To accept that, set exactlyOnce=false. If the "
        "tables behind it deduplicate, set exactlyOnce=true. For a MergeTree, run "
        f"ALTER TABLE {quoted(settings.database, table.name)} MODIFY SETTING non_replicated_deduplication_window = 1000"
    )


def _pairs(texts: Sequence[str]) -> dict[str, str]:
    return {name.strip(): value.strip() for name, _, value in (text.partition("=") for text in texts)}
