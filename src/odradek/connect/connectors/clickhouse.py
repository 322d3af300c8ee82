"""Writes topics into tables of ClickHouse, with the configuration of `com.clickhouse.kafka.connect.ClickHouseSinkConnector`.

Rows are sent as JSON over HTTP, after a check against the table's column types. A delete is a row with the record's key and a marker: the
`is_deleted` column of a ReplacingMergeTree, or a column named `__deleted`. Without one, the status warns.

An insert has a deduplication token made of its offsets, so a replicated table drops a retried insert. Batches can have other boundaries
after a crash, unless `exactlyOnce` records them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Final, final
from uuid import uuid4

from odradek.base.errors import SettingError
from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.clickhouse_state import Insert, InsertStates
from odradek.connect.connectors.clickhouse_tables import TableDefinition, TableRows, definition_query
from odradek.connect.connectors.clickhouse_writer import SYNCHRONOUS, ClickHouseWriter, quoted
from odradek.connect.connectors.clickhouse_writer import RefusedRows as RefusedRows
from odradek.connect.connectors.http_server import tls_problems, tls_stores
from odradek.connect.data.deletes import RecentDeletes, is_delete_event
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings

if TYPE_CHECKING:
    from odradek.connect.plugin.row_target import RowTarget

# The first version with insert_deduplication_token.
_TOKEN_VERSION: Final = (22, 2)


@dataclass(frozen=True, kw_only=True)
class ClickHouseSettings(TlsSettings):
    """The implemented settings."""

    hostname: str = setting("The host of the server.")
    port: int = setting("The server's HTTP port.", default=8443, minimum=1, maximum=65_535)
    ssl: bool = setting("Whether to connect with TLS.", default=True)
    database: str = setting("The database of the tables.", default="default")
    username: str = setting("The user.", default="default")
    password: Password | None = setting("The user's password.", default=None)
    topic2TableMap: tuple[str, ...] = setting("Overrides the table of a topic, as topic=table.", name="topic2TableMap", default=())
    clickhouseSettings: tuple[str, ...] = setting(
        "ClickHouse settings for each insert, as name=value.", name="clickhouseSettings", default=()
    )
    timeoutSeconds: int = setting("How long to wait for a response.", name="timeoutSeconds", default=30, minimum=1)
    retryCount: int = setting("How often to retry a request.", name="retryCount", default=3, minimum=0)
    exactlyOnce: bool = setting(
        "Record each insert in a state table, so that no row is repeated after a crash. The target tables must deduplicate inserts: "
        "they are replicated, or set non_replicated_deduplication_window. To replay records, delete their keys from the state table.",
        name="exactlyOnce", default=False,
    )  # fmt: skip
    zkDatabase: str = setting(
        "The state table. It is a KeeperMap, or a table local to the server if that has no keeper_map_path_prefix.",
        name="zkDatabase", default="odradek_connect_state",
    )  # fmt: skip
    zkPath: str = setting("The path of the state table in Keeper.", name="zkPath", default="/odradek-connect")
    keeperOnCluster: str = setting("The cluster on which to create the state table.", name="keeperOnCluster", default="")
    stores: Mapping[str, str] = tls_stores("")

    @property
    def url(self) -> str:
        """The URL of the server's HTTP interface."""
        return f"{'https' if self.ssl else 'http'}://{self.hostname}:{self.port}"


@final
class ClickHouseSink(SinkConnector[ClickHouseSettings]):
    """By default, each table is named after its topic."""

    aliases = ("com.clickhouse.kafka.connect.ClickHouseSinkConnector",)
    keeps_rows = True
    ignored_settings: ClassVar[Mapping[str, str]] = {
        "tolerateStateMismatch": "records before the stored range are always skipped",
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
        """Check the TLS settings, and for `exactlyOnce` the server's version if the server is reachable."""
        if (problems := tls_problems(settings, settings.stores, [settings.url])) or not settings.exactlyOnce:
            return problems
        try:
            async with aclosing(ClickHouseWriter(settings, retries=0)) as writer:
                response = await writer.execute("SELECT version()", {}, b"")
        except RetriableError, SettingError:
            return {}  # the task reports it
        found = re.match(r"(\d+)\.(\d+)", response.shown)
        if response.status == 200 and (found is None or (int(found[1]), int(found[2])) < _TOKEN_VERSION):
            return {"exactlyOnce": f"exactlyOnce=true needs ClickHouse 22.2 or later, but the server's version is {response.shown!r}"}
        return {}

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
        self._states: InsertStates | None = None
        # DLQ records are retried out of order, and were never inserted.
        if settings.exactlyOnce and not self.context.is_dlq_retry:
            cluster = settings.keeperOnCluster and quoted(settings.keeperOnCluster)
            table = quoted(settings.database, settings.zkDatabase)
            self._states = InsertStates(self._writer.execute, table, f"{settings.zkPath}/{settings.database}", cluster)
        # The rows of unfinished inserts, by table and partition, and then by offset.
        self._held: dict[tuple[str, TopicPartition], dict[int, ConnectRecord]] = {}

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_writer"):
            await self._writer.aclose()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Insert the rows of each partition together."""
        if self._states is not None:
            # This task may have stalled since its last insert, while another task owned the partitions.
            self._states.forget()
        for topic in {record.topic for record in records}:
            await self._describe(self._tables.get(topic, topic), records)
        groups: dict[tuple[str, TopicPartition], list[ConnectRecord]] = {}
        for record in records:
            table = self._tables.get(record.topic, record.topic)
            try:
                row = self._rows[table].row(record, is_repeat=self._deletes.is_repeat(record))
            except DataError as error:
                await self.context.report(record, error)
                continue
            if row is not None:
                partition = TopicPartition(record.original_topic, record.original_partition or 0)
                groups.setdefault((table, partition), []).append(record.with_value(row))
        for (table, partition), group in groups.items():
            if self._states is None:
                await self._insert(table, group, None)
            else:
                await self._insert_once(self._states, table, partition, group)

    async def _describe(self, table: str, records: Sequence[ConnectRecord]) -> None:
        """A table can be altered at any time, so this precedes each batch."""
        columns = await self._writer.run(definition_query(self.settings.database, table), {}, b"", "the request for a table's columns")
        definition = TableDefinition.parse(table, columns)
        if table not in self._rows or self._rows[table].table != definition:
            self._rows[table] = TableRows(definition)
        rows, version = self._rows[table], definition.version
        if rows.has_own_versions is not None or version is None or version.has_default or definition.marker is None:
            return
        if any(record.value is None or is_delete_event(record.value) for record in records):
            # No row has shown yet whether the records have versions, so the stored rows decide. A denied query assumes that they do not.
            query = f"SELECT 1 FROM {quoted(self.settings.database, table)} WHERE toUInt64({quoted(version.name)}) != 0 LIMIT 1"
            response = await self._writer.execute(query, {}, b"")
            rows.has_own_versions = response.status == 200 and bool(response.content.strip())

    def safe_offsets(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """Limit each offset to the first row that is held back."""
        safe = dict(offsets)
        for (_, partition), held in self._held.items():
            if held and partition in safe:
                safe[partition] = min(safe[partition], *held)
        return safe

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Discard the held rows of these partitions, which are delivered again."""
        self._held = {key: held for key, held in self._held.items() if key[1] not in partitions}

    async def _insert_once(self, states: InsertStates, table: str, partition: TopicPartition, rows: Sequence[ConnectRecord]) -> None:
        key = f"{table}/{partition.topic}-{partition.partition}"
        last = await states.last(key)
        if states.has_timestamps and any((row.offset or 0) <= last.last and (row.timestamp or -1) > last.newest_ms for row in rows):
            raise ConnectError(
                f"{key} was inserted up to offset {last.last}, but has newer records before that offset, so the topic was recreated "
                f"or restored. Delete that key from the table {self.settings.zkDatabase}."
            )
        # Held rows are kept until everything is inserted, because a retry passes only the rows of the current poll.
        pending = self._held.get((table, partition), {}) | {row.offset or 0: row for row in rows}
        if not last.is_done:
            # The unfinished insert must be repeated with exactly its rows, which can arrive in several polls.
            repeated = {offset: row for offset, row in pending.items() if last.first <= offset <= last.last}
            if max(pending) < last.last:
                self._held[table, partition] = repeated
                return
            if repeated:
                await self._insert(table, list(repeated.values()), key, span=(last.first, last.last))
        if new := [row for offset, row in pending.items() if offset > last.last]:
            await self._insert(table, new, key)
        self._held.pop((table, partition), None)

    async def _insert(self, table: str, rows: Sequence[ConnectRecord], key: str | None, span: tuple[int, int] | None = None) -> None:
        """With a `key`, the insert is recorded in the state table. `span` is the offset range of an insert that is repeated."""
        first, last = span or (rows[0].offset or 0, rows[-1].offset or 0)
        newest_ms = max(row.timestamp or -1 for row in rows)
        if self._states is not None and key is not None:
            newest_ms = max((await self._states.last(key)).newest_ms, newest_ms) if self._states.has_timestamps else -1
            await self._states.store(key, Insert(first, last, False, newest_ms))
        # The timestamp distinguishes a retry from the same offsets of a recreated topic or of another cluster.
        token = f"{rows[0].original_topic}-{rows[0].original_partition}-{first}-{last}{f'-{newest_ms}' if newest_ms >= 0 else ''}"
        if self.context.is_dlq_retry:
            # DLQ records without context headers have no offset.
            token += f"-{uuid4().hex}"
        options = {"insert_deduplication_token": token, **_pairs(self.settings.clickhouseSettings)}
        if key is not None:
            options |= {**SYNCHRONOUS, "insert_deduplicate": "1"}
        rejection = await self._writer.insert_rows(table, [row.value for row in rows], options)
        if rejection is not None and len(rows) > 1:
            # Bisect to find the rows that the server rejects.
            half = len(rows) // 2
            await self._insert(table, rows[:half], key)
            await self._insert(table, rows[half:], key)
        elif rejection is not None:
            await self.context.report(rows[0], rejection)
        elif self._states is not None and key is not None:
            await self._states.store(key, Insert(first, last, True, newest_ms))


def _pairs(texts: Sequence[str]) -> dict[str, str]:
    return {name.strip(): value.strip() for name, _, value in (text.partition("=") for text in texts)}
