"""The settings of `clickhouse-sink`, which the copies of `CREATE SINK` use too."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from odradek.connect.connectors.http_server import tls_stores
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings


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
    exactlyOnce: bool | None = setting(
        "Record each insert in a state table, so that a crash repeats no row. It is on by default, and then rejects a table that is not "
        "replicated, is not a ReplacingMergeTree, and lacks non_replicated_deduplication_window. With true, any table is accepted.",
        name="exactlyOnce", default=None,
    )  # fmt: skip
    lossy_writes_enabled: bool = setting(
        "Accept lost digits, a null that becomes zero or empty, a field without a column, and a delete that the table cannot apply. "
        "The status then warns. Otherwise such a record fails.",
        default=False,
    )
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
