"""Every setting of Debezium's MySQL and MariaDB connectors: implemented, ignored or unsupported."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, Final

from odradek.changes.source_config import MYSQL
from odradek.connect.cdc.common.envelope import topic_name
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import Tls

_TLS_MODES: Final = {
    "disabled": "disable", "preferred": "prefer", "required": "require", "verify_ca": "verify-ca", "verify_identity": "verify-full",
    "disable": "disable", "trust": "require", "verify-ca": "verify-ca", "verify-full": "verify-full",
}  # fmt: skip
SYSTEM_DATABASES: Final = ("mysql", "sys", "information_schema", "performance_schema")


@dataclass(frozen=True, kw_only=True)
class MySqlSettings(CdcSettings):
    """The implemented settings."""

    schema_noun: ClassVar[str] = "database"
    database_kind: ClassVar[str] = MYSQL

    database_hostname: str = setting("The host of the server.")
    database_port: int = setting("The port of the server.", default=3306, minimum=1, maximum=65_535)
    database_user: str = setting("A user with the SELECT, REPLICATION SLAVE and REPLICATION CLIENT privileges.")
    database_password: Password | None = setting("The user's password.", default=None)
    database_server_id: int = setting("The connector's ID as a replica. It must be unique among the server's replicas.", minimum=1)
    database_ssl_mode: str | None = setting("The driver's name for tls.mode.", default=None, one_of=tuple(_TLS_MODES))
    database_include_list: tuple[str, ...] = setting("Regular expressions for the databases to capture; all if empty.", default=())
    database_exclude_list: tuple[str, ...] = setting("Regular expressions for the databases to skip.", default=())
    database_whitelist: tuple[str, ...] = setting("Debezium 1's name for database.include.list.", default=())
    database_blacklist: tuple[str, ...] = setting("Debezium 1's name for database.exclude.list.", default=())
    connect_timeout_ms: int = setting("How long to wait for a connection or a binlog heartbeat.", default=30_000, minimum=2_000)
    database_query_timeout_ms: int = setting(
        "How long to wait for the response to a query before reconnecting; 0 is unlimited. Reading a whole table has no limit.",
        default=600_000,
        minimum=0,
    )
    snapshot_mode: str = setting(
        "When to read the existing rows: at the first start, at every start, also after a gap (when_needed), or not at all. "
        "initial_only does not stream afterwards. Without a snapshot, streaming starts at the end of the binlog; with never, at its start.",
        default="initial",
        one_of=("initial", "initial_only", "always", "when_needed", "no_data", "schema_only", "never", "recovery", "schema_only_recovery"),
    )  # fmt: skip
    snapshot_locking_mode: str = setting(
        "Whether the task may briefly lock one table at a time to find its binlog position. That is needed only on a MySQL server "
        "without GTIDs whose commits never pause.",
        default="minimal", one_of=("minimal", "minimal_percona", "none"),
    )  # fmt: skip
    include_schema_changes: bool = setting(
        "Publish DDL statements from the binlog to the topic PREFIX. Their `tableChanges` field is empty.", default=True
    )
    time_precision_mode: str = setting(
        "How to represent dates, times and datetimes. connect uses Kafka Connect's types, which have only milliseconds.",
        default="adaptive_time_microseconds", one_of=("adaptive_time_microseconds", "connect"),
    )  # fmt: skip
    bigint_unsigned_handling_mode: str = setting(
        "Represent BIGINT UNSIGNED as int64, which cannot hold values from 2^63, or as Decimal.", default="long", one_of=("long", "precise")
    )
    event_processing_failure_handling_mode: str = setting(
        "What to do if a captured table was changed with binlog_format=STATEMENT: fail the task, or skip the change.",
        default="fail", one_of=("fail", "warn", "skip", "ignore"),
    )  # fmt: skip
    heartbeat_interval_ms: int = setting(
        "How often to store the binlog position with a heartbeat record while only other tables change; 0 disables it.",
        default=0,
        minimum=0,
    )
    topic_heartbeat_prefix: str = setting("The heartbeat topic is this prefix, followed by topic.prefix.", default="__debezium-heartbeat")

    @property
    def schema_filter(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The patterns of the databases to capture, and of those to skip."""
        return (
            self.database_include_list or self.database_whitelist,
            self.database_exclude_list + self.database_blacklist + SYSTEM_DATABASES,
        )

    @property
    def tls(self) -> Tls:
        """How to secure the connection."""
        chosen = self.database_ssl_mode and _TLS_MODES[self.database_ssl_mode.lower()]
        return self.tls_over(Tls().with_mode(chosen, [self.database_hostname]))

    @property
    def has_strict_dates(self) -> bool:
        """Whether a zero date is a value that its type cannot hold, instead of the epoch or null."""
        return self.table_catalog or not self.zero_substitutes

    @property
    def heartbeat_topic(self) -> str:
        return topic_name(f"{self.topic_heartbeat_prefix}{self.topic_delimiter}{self.topic_prefix}")

    @property
    def other_topics(self) -> list[str]:
        """Those of DDL statements and of regular heartbeats."""
        topics = [topic_name(self.topic_prefix)] if self.include_schema_changes else []
        return [*topics, self.heartbeat_topic] if self.heartbeat_interval_ms else topics


IGNORED: Final[Mapping[str, str]] = {
    **each(
        "schema.history.* database.history database.history.* inconsistent.schema.handling.mode ddl.parser.type topic.cache.size",
        "table definitions come from the binlog, so there is no schema history",
    ),
    **each(
        "max.queue.size max.queue.size.in.bytes snapshot.fetch.size query.fetch.size min.row.count.to.stream.results",
        "the connector reads one batch of max.batch.size at a time",
    ),
    **each(
        "connect.keep.alive connect.keep.alive.interval.ms retriable.restart.connector.wait.ms errors.max.retries "
        "use.nongraceful.disconnect binlog.net.read.timeout binlog.net.write.timeout",
        "the task reconnects until the server responds",
    ),
    **each(
        "snapshot.delay.ms streaming.delay.ms snapshot.max.threads snapshot.tables.order.by.row.count snapshot.lock.timeout.ms",
        "a snapshot starts immediately and reads one table at a time, in name order",
    ),
    **each(
        "incremental.snapshot.* signal.poll.interval.ms signal.emit.* signal.kafka.*",
        "signals are read with each poll, and their position and the progress of a snapshot are part of the source offset",
    ),
    **each(
        "notification.sink.topic.name gtid.source.filter.dml.events",
        "it configures a feature that is not supported",
    ),
    **each("database.allowPublicKeyRetrieval database.protocol database.jdbc.driver connector.adapter", "it configures the Java driver"),
    **each("database.connectionTimeZone database.serverTimezone", "timestamps are always read in UTC"),
    **each("custom.metric.tags openlineage.integration.*", "Debezium's metrics and lineage events are not reported"),
    "event.deserialization.failure.handling.mode": "a binlog event that cannot be decoded always fails the task",
    "enable.time.adjuster": "years are published as they are stored",
    "include.schema.comments": "schemas carry no comments",
    "table.ignore.builtin": "system databases are never captured",
}
_JAVA: Final = "it names a Java class"
UNSUPPORTED: Final[Mapping[str, Unsupported]] = {
    "column.mask.*": Unsupported("the masks are column.mask.with.N.chars and column.mask.hash.ALGORITHM.with.salt.SALT"),
    **each("converters post.processors sourceinfo.struct.maker", Unsupported(_JAVA)),
    "topic.naming.strategy": Unsupported(f"{_JAVA}; RegexRouter renames topics", ("io.debezium.schema.DefaultTopicNamingStrategy",)),
    **each("database.ssl.keystore* database.ssl.truststore*", Unsupported("use PEM files with tls.*")),
    **each("database.useSSL database.requireSSL database.sslMode", Unsupported("use database.ssl.mode", ("false", "disabled"))),
    "snapshot.select.statement.overrides*": Unsupported("a snapshot reads all rows of a table"),
    "snapshot.query.mode": Unsupported("a snapshot reads all rows of a table", ("select_all",)),
    "skip.messages.without.change": Unsupported("every update is published", ("false",)),
    "include.query": Unsupported("change events do not carry their SQL statement", ("false",)),
    "binlog.buffer.size": Unsupported("transactions are not buffered", ("0",)),
    "heartbeat.topics.prefix": Unsupported("Debezium 2 renamed it to topic.heartbeat.prefix", ("__debezium-heartbeat",)),
    **each("gtid.source.includes gtid.source.excludes", Unsupported("the changes of all source servers are captured")),
    **each("column.propagate.source.type datatype.propagate.source.type", Unsupported("schemas do not carry the source column types")),
    **each("database.initial.statements heartbeat.action.query", Unsupported("the connector runs no custom SQL")),
}
