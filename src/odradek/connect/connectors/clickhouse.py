"""Writes topics into tables of ClickHouse, with the configuration of `com.clickhouse.kafka.connect.ClickHouseSinkConnector`.

Rows are sent as JSON over HTTP, and the table's column types apply. Delivery is at least once. An insert has a deduplication token made of
its offsets, so a replicated table drops a retried insert, but batches can have other boundaries after a crash.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import ClassVar, final
from urllib.parse import urlencode

from odradek.base.errors import OdradekError
from odradek.connect.connectors.http_server import BUSY, HttpServer, Patience, ServerUnreachable, tls_of, tls_problems, tls_stores
from odradek.connect.connectors.tls import TlsSettings
from odradek.connect.converters.json_text import json_bytes
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import Password, setting


@dataclass(frozen=True, kw_only=True)
class ClickHouseSettings(TlsSettings):
    """The implemented settings."""

    hostname: str = setting("The server.")
    port: int = setting("Its port for HTTP.", default=8443, minimum=1, maximum=65_535)
    ssl: bool = setting("Whether it speaks TLS.", default=True)
    database: str = setting("The database of the tables.", default="default")
    username: str = setting("The user.", default="default")
    password: Password | None = setting("The user's password.", default=None)
    topic2TableMap: tuple[str, ...] = setting(
        "Tables with other names than their topics, as topic=table.", name="topic2TableMap", default=()
    )
    clickhouseSettings: tuple[str, ...] = setting(
        "Settings of ClickHouse for each insert, as name=value.", name="clickhouseSettings", default=()
    )
    timeoutSeconds: int = setting("How long a response may take.", name="timeoutSeconds", default=30, minimum=1)
    retryCount: int = setting("How often a request is sent again.", name="retryCount", default=3, minimum=0)
    stores: Mapping[str, str] = tls_stores("")

    @property
    def url(self) -> str:
        """The server's HTTP interface."""
        return f"{'https' if self.ssl else 'http'}://{self.hostname}:{self.port}"


class RefusedRows(OdradekError):
    """The server does not take these rows."""


@final
class ClickHouseSink(SinkConnector[ClickHouseSettings]):
    """The table has the name of the topic."""

    aliases = ("com.clickhouse.kafka.connect.ClickHouseSinkConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = {
        **each("keeperOnCluster zkPath zkDatabase tolerateStateMismatch clusterName", "the connector keeps no state in ClickHouse"),
        **each("tableRefreshInterval bypassSchemaValidation bypassFieldCleanup", "the server checks each row against its table"),
        **each("bypassRowBinary client_version", "rows are always sent as JSON over HTTP"),
        "dateTimeFormats": "the server parses timestamps with date_time_input_format=best_effort",
        **each("bufferCount bufferFlushTime ignorePartitionsWhenBatching", "each poll is inserted immediately, by partition"),
        "clickhouseClientInsertTimeoutMs": "timeoutSeconds applies",
        "reportInsertedOffsets": "offsets are always committed after their rows are inserted",
        **each("dbTopicSplitChar insertFormat auto.evolve.* proxyHost proxyPort", "it configures a feature that is not supported"),
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = {
        "exactlyOnce": Unsupported("rows can be repeated after a crash; a ReplacingMergeTree table removes them", ("false",)),
        "suppressTableExistenceException": Unsupported("a missing table always fails the task", ("false",)),
        "customInsertFormat": Unsupported("values must be structs or JSON objects", ("false",)),
        "enableDbTopicSplit": Unsupported("all tables are in one database", ("false",)),
        "debeziumCDCEnabled": Unsupported("use the ExtractNewRecordState transformation", ("false",)),
        "auto.evolve": Unsupported("the connector does not alter tables", ("false",)),
        "proxyType": Unsupported("proxies are not implemented", ("IGNORE", "DIRECT")),
        "jdbcConnectionProperties": Unsupported(
            "use ssl, tls.* and clickhouseSettings", ("?ssl=true", "?sslmode=STRICT", "?ssl=true&sslmode=strict")
        ),
        "ssl_socket_sni": Unsupported("the server name is always hostname"),
    }

    @classmethod
    async def validate(cls, settings: ClickHouseSettings) -> Mapping[str, str]:
        """Check the TLS settings."""
        return tls_problems(settings, settings.stores, [settings.url])

    async def open(self) -> None:
        """Prepare the requests."""
        settings = self.settings
        self._tables = _pairs(settings.topic2TableMap)
        self._server = HttpServer(
            [settings.url],
            patience=Patience(read_s=settings.timeoutSeconds, retries=settings.retryCount),
            headers={"X-ClickHouse-User": settings.username, "X-ClickHouse-Key": str.__str__(settings.password or "")},
            tls=tls_of(settings, settings.stores, [settings.url]),
            busy=BUSY | {500},
        )

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_server"):
            await self._server.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Insert the rows of each partition together."""
        rows = []
        for record in records:
            if isinstance(record.value, dict):
                rows.append(record)
            else:
                await self.context.report(record, DataError("a row needs fields, and this value has none"))
        for _, group in groupby(rows, key=lambda one: (one.topic, one.original_topic, one.original_partition)):
            await self._insert(list(group))

    async def _insert(self, rows: Sequence[ConnectRecord]) -> None:
        first, table = rows[0], self._tables.get(rows[0].topic, rows[0].topic)
        names = (one.replace("\\", "\\\\").replace("`", "\\`") for one in (self.settings.database, table))
        query = {
            "query": f"INSERT INTO {'.'.join(f'`{name}`' for name in names)} FORMAT JSONEachRow",
            "date_time_input_format": "best_effort",
            "insert_deduplication_token": f"{first.original_topic}-{first.original_partition}-{first.offset}-{rows[-1].offset}",
            **_pairs(self.settings.clickhouseSettings),
        }
        body = b"".join([json_bytes(one.value) + b"\n" for one in rows])
        try:
            response = await self._server.ask("POST", f"/?{urlencode(query)}", body)
        except ServerUnreachable as error:
            raise RetriableError(str(error)) from error
        if response.status in (401, 403, 404):
            raise ConnectError(f"ClickHouse refuses: HTTP status {response.status} {response.shown}")
        if response.status >= 300 and len(rows) > 1:
            # One of them is at fault: it is found by halves.
            half = len(rows) // 2
            await self._insert(rows[:half])
            await self._insert(rows[half:])
        elif response.status >= 300:
            await self.context.report(first, RefusedRows(f"HTTP status {response.status} {response.shown}"))


def _pairs(texts: Sequence[str]) -> dict[str, str]:
    return {name.strip(): value.strip() for name, _, value in (text.partition("=") for text in texts)}
