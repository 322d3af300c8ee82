"""Every setting of Confluent's and Aiven's JDBC connectors: implemented, ignored or unsupported."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from odradek.config.setting import Importance
from odradek.connect.data.debezium_types import UNAVAILABLE_VALUE
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.exactness import ExactSourceSettings
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings

LOW: Final = Importance.LOW
HIGH: Final = Importance.HIGH

POSITIONS_TABLE = "odradek_sink_positions"


def timeout_setting() -> Any:
    return setting("How long one batch or query may take before it is aborted and retried.", default=600_000, minimum=1, importance=LOW)


def lossy_setting() -> Any:
    return setting(
        "Let the database round a number or a time to its column's fraction digits, store null for NaN, or truncate a value if MySQL has "
        "no strict mode. Otherwise such a record fails.",
        default=False,
    )


def positions_setting() -> Any:
    return setting(
        "The table in which the sink stores its offsets with its rows, so that a crash repeats no row. The sink creates it in the "
        "target's schema. Empty disables it.",
        default=POSITIONS_TABLE,
    )


@dataclass(frozen=True, kw_only=True)
class DatabaseSettings(TlsSettings):
    """The settings that the sink and the source share."""

    connection_url: str = setting(
        "The database, as jdbc:postgresql://127.0.0.1:5432/shop, jdbc:mysql://..., jdbc:mariadb://... or jdbc:sqlite:FILE."
    )
    connection_user: str | None = setting("The user.", default=None, importance=HIGH)
    connection_password: Password | None = setting("The user's password.", default=None, importance=HIGH)
    db_timezone: str = setting("The time zone of timestamp columns that have none. For MySQL, use the server's zone.", default="UTC")
    database_timeout_ms: int = timeout_setting()


@dataclass(frozen=True, kw_only=True)
class JdbcSinkSettings(DatabaseSettings):
    """The implemented settings of `io.confluent.connect.jdbc.JdbcSinkConnector`."""

    insert_mode: str = setting("How a record is written.", default="insert", one_of=("insert", "upsert", "update"), importance=HIGH)
    batch_size: int = setting("The maximum number of rows per statement.", default=3_000, minimum=1)
    delete_enabled: bool | None = setting(
        "Whether a tombstone deletes the row with its key. It needs pk.mode=record_key, and is then true by default.", default=None
    )
    table_name_format: str = setting("The table, optionally with its schema. ${topic} is replaced with the topic.", default="${topic}")
    pk_mode: str = setting(
        "The source of the primary key: the record's topic, partition and offset, its key, or fields of its value.",
        default="none", one_of=("none", "kafka", "record_key", "record_value"), importance=HIGH,
    )  # fmt: skip
    pk_fields: tuple[str, ...] = setting("The primary key columns; all fields if empty.", default=())
    fields_whitelist: tuple[str, ...] = setting("The fields of the value to write; all if empty.", default=())
    unavailable_value_placeholder: str = setting(
        "The value that marks an unchanged column, as set on the CDC source.", default=UNAVAILABLE_VALUE
    )
    auto_create: bool = setting("Create a missing table.", default=False)
    auto_evolve: bool = setting("Add missing columns.", default=False)
    max_retries: int = setting("How often to retry a batch while the database is unavailable.", default=10, minimum=0)
    retry_backoff_ms: int = setting("The delay before each retry.", default=3_000, minimum=0)
    positions_table: str = positions_setting()
    lossy_writes_enabled: bool = lossy_setting()

    @property
    def applies_deletes(self) -> bool:
        return self.pk_mode.lower() == "record_key" if self.delete_enabled is None else self.delete_enabled


@dataclass(frozen=True, kw_only=True)
class JdbcSourceSettings(DatabaseSettings, ExactSourceSettings):
    """The implemented settings of `io.confluent.connect.jdbc.JdbcSourceConnector`."""

    mode: str = setting(
        "How to detect new rows. bulk reads the whole table at each poll.",
        one_of=("bulk", "incrementing", "timestamp", "timestamp+incrementing"),
    )  # fmt: skip
    incrementing_column_name: str = setting("The strictly increasing column; the integer primary key if empty.", default="")
    incrementing_column_mapping: tuple[str, ...] = setting("The incrementing column of each table, as `regex:column`.", default=())
    validate_non_null: bool = setting(
        "Warn hourly of rows whose incrementing or timestamp column is null. Confluent's connector rejects a nullable column.", default=True
    )
    timestamp_column_name: tuple[str, ...] = setting("The modification time. Of several columns, the first non-null counts.", default=())
    timestamp_columns_mapping: tuple[str, ...] = setting("The timestamp columns of each table, as `regex:[column|column]`.", default=())
    timestamp_initial: int | None = setting("The time to start from, in milliseconds since 1970; -1 is now.", default=None, importance=LOW)
    timestamp_delay_interval_ms: int = setting(
        "The minimum age of a row. It should cover how long before its transaction an application can take a row's timestamp.",
        default=1_000,
        importance=HIGH,
    )
    open_transactions: str = setting(
        "Whether to wait for the transactions that can still commit earlier rows, which ignore can miss. "
        "wait needs a primary server, and in MySQL the PROCESS privilege. It also checks for rows that appear before the offset. "
        "wait_if_possible does not check, and only warns if it cannot wait.",
        default="wait", one_of=("wait", "wait_if_possible", "ignore"),
    )  # fmt: skip
    timestamp_granularity: str = setting(
        "How to represent timestamps. Converters keep only the milliseconds of connect_logical.", default="connect_logical",
        one_of=(
            "connect_logical", "micros_long", "micros_string", "micros_iso_datetime_string", "nanos_long", "nanos_string",
            "nanos_iso_datetime_string",
        ),
    )  # fmt: skip
    table_include_list: tuple[str, ...] = setting("Case-sensitive regular expressions for SCHEMA.TABLE to read.", default=())
    table_exclude_list: tuple[str, ...] = setting("Case-sensitive regular expressions for SCHEMA.TABLE to skip.", default=())
    table_whitelist: tuple[str, ...] = setting(
        "The tables to read, optionally with their schemas. Without any list, all tables of the default schema are read. Only this list "
        "can select the tables in which sinks store their state.",
        default=(),
    )
    table_blacklist: tuple[str, ...] = setting("The tables to skip, optionally with their schemas.", default=())
    table_types: tuple[str, ...] = setting("TABLE, VIEW or both.", default=("TABLE",), importance=LOW)
    schema_pattern: str | None = setting("The name of the only schema to read.", default=None)
    catalog_pattern: str | None = setting("In MySQL, the name of the only database to read. Elsewhere it must be the URL's.", default=None)
    query: str = setting("A query to read instead of tables. Its topic is topic.prefix.", default="")
    query_masked: Password | None = setting("The same as query, but hidden in validation results.", default=None)
    topic_prefix: str = setting("The text before the table name in each topic name.", default="")
    poll_interval_ms: int = setting("How often to poll each table.", default=5_000, minimum=0, importance=HIGH)
    batch_max_rows: int = setting("The maximum number of rows per poll.", default=1_000, minimum=1, importance=LOW)
    numeric_mapping: str = setting(
        "Whether decimals of up to 18 digits become integers (precision_only) and doubles (best_fit). "
        "best_fit_eager_double also rounds longer ones.",
        default="none", one_of=("none", "precision_only", "best_fit", "best_fit_eager_double"), importance=LOW,
    )  # fmt: skip

    @property
    def forbids_missed_rows(self) -> bool:
        return self.mode.lower() != "bulk" and self.open_transactions.lower() == "wait"

    @property
    def query_text(self) -> str:
        """The query; empty if tables are read."""
        return self.query or str.__str__(self.query_masked or "")


_IGNORED: Final = {
    "dialect.name": "the URL determines the dialect",
    **each("quote.sql.identifiers sql.quote.identifiers", "identifiers are always quoted"),
    "date.calendar.system": "dates always use the proleptic Gregorian calendar",
}
_UNSUPPORTED: Final = {
    "jdbc.credentials.provider.*": Unsupported(
        "it names a Java class; use a config provider for secrets", ("io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider",)
    ),
    **each(
        "connection.ssl connection.sslmode connection.sslMode connection.sslrootcert connection.sslcert connection.sslkey "
        "connection.useSSL connection.currentSchema",
        Unsupported("driver properties belong in connection.url"),
    ),
}
SINK_IGNORED: Final[Mapping[str, str]] = {
    **_IGNORED,
    **each("connection.attempts connection.backoff.ms", "max.retries and retry.backoff.ms also apply to connecting"),
    "table.types": "any writable table or view is accepted",
    "trim.sensitive.log": "statements and their parameters are never logged",
    "mssql.use.merge.holdlock": "it only applies to SQL Server",
    "replace.null.with.default": "the converter's setting of this name decides",
    "string.output.value.column.name": "values must be structs; HoistField wraps a string in one",
    "date.timezone": "dates are written as they are, without a time zone",
    "timestamp.precision.mode": "it only applies to timestamp.fields.list",
}
SINK_UNSUPPORTED: Final[Mapping[str, Unsupported]] = {
    **_UNSUPPORTED,
    "timestamp.fields.list": Unsupported("convert the fields with the TimestampConverter transformation"),
    "topics.to.tables.mapping": Unsupported("rename the topics with the RegexRouter transformation"),
    "table.name.normalize": Unsupported("rename the topics with the RegexRouter transformation", ("false",)),
}
SOURCE_IGNORED: Final[Mapping[str, str]] = {
    **_IGNORED,
    **each("connection.attempts connection.backoff.ms query.retry.attempts", "the task retries until the database is available"),
    **each("max.buffer.size poll.linger.ms", "the task reads one batch of batch.max.rows at a time"),
    "table.poll.interval.ms": "the worker checks for new tables automatically",
    "table.monitoring.startup.polling.limit.ms": "tables are listed before the tasks start",
}
SOURCE_UNSUPPORTED: Final[Mapping[str, Unsupported]] = {
    **_UNSUPPORTED,
    "query.suffix": Unsupported("batch.max.rows limits each query, and other clauses belong in query"),
    "numeric.precision.mapping": Unsupported("it was replaced by numeric.mapping=precision_only", ("false",)),
    "transaction.isolation.mode": Unsupported(
        "each query runs at the database's default isolation level", ("DEFAULT", "READ_COMMITTED", "READ_UNCOMMITTED")
    ),
    "incrementing.initial": Unsupported("set the connector's offsets instead", ("-1",)),
    "timestamp.initial.ms": Unsupported("use timestamp.initial", ("0",)),
}
