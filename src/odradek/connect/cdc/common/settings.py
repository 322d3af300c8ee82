"""The settings that Debezium's relational connectors share. In MySQL, a database takes the place of a schema."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, Final

from odradek.changes.source_config import POSTGRESQL
from odradek.connect.plugin.exactness import ExactSourceSettings
from odradek.connect.plugin.settings import setting, setting_family
from odradek.connect.plugin.tls import TlsSettings

_ADJUSTMENTS: Final = ("none", "avro", "avro_unicode")
_NAME: Final = r'("[^"]+"|`[^`]+`|[^.,"`]+)'
_QUALIFIED_NAME: Final = re.compile(rf"{_NAME}\.{_NAME}")
_CATALOG_PREFIX: Final = re.compile(r"[\w.-]{0,100}", re.ASCII)


@dataclass(frozen=True, kw_only=True)
class CdcSettings(ExactSourceSettings, TlsSettings):
    """After initialization, the current names also hold what was given under Debezium 1's names."""

    # The first word of the settings that `schema_filter` returns.
    schema_noun: ClassVar[str] = "schema"
    database_kind: ClassVar[str] = POSTGRESQL

    topic_prefix: str = setting(
        "Required. The first part of each topic name: PREFIX.SCHEMA.TABLE. Characters that Kafka forbids become `_`.", default=""
    )
    topic_repair: bool = setting(
        "[Keep each topic equal to its table](reference/cdc.md#topic-repair) after a TRUNCATE, a gap or DDL. "
        "It also turns on compaction, complete large values and transaction metadata. Set it to false for an audit log.",
        default=True,
    )
    table_catalog: bool = setting(
        "Describe every table and its state in the topic `PREFIX.catalog`, as `CREATE SOURCE` needs. "
        "It implies topic.repair, and [changes some records](reference/cdc.md#the-table-catalog).",
        default=False,
    )
    snapshot_while_streaming: bool = setting(
        "Stream from the start, and [read the tables in chunks](reference/cdc.md#snapshots-while-streaming). It needs table.catalog.",
        default=False,
    )
    table_catalog_defaults: bool = setting(
        "With table.catalog, [announce a new column's constant default](reference/cdc.md#constant-defaults) in the catalog, "
        "so that SQL can read the column immediately.",
        default=False,
    )
    table_catalog_defaults_publish: bool = setting(
        "Publish every row with such a default again, in the background. Without it, the topic's consumers do not get the default.",
        default=True,
    )
    topic_repair_check_interval_ms: int = setting(
        "How often to check the definitions of the tables, and with topic.repair also the topics.", default=5_000, minimum=100
    )
    topic_repair_partitions_delay_ms: int = setting(
        "How long a repair waits after a topic has gained partitions. It should exceed the consumers' `metadata.max.age.ms`.",
        default=330_000,
        minimum=0,
    )
    record_format: str = setting(
        "Write Debezium's records, or those of earlier releases. "
        "With auto, a connector [keeps the format it has](reference/cdc.md#record-formats).",
        default="auto", one_of=("auto", "debezium", "legacy"),
    )  # fmt: skip
    record_format_initial: str = setting(
        "What auto selects without offsets. Connectors from before release 0.8 have legacy, unless their class name is Debezium's.",
        default="debezium", one_of=("debezium", "legacy"),
    )  # fmt: skip
    extended_headers_enabled: bool = setting("Add the `__debezium.context.*` headers, except in the legacy format.", default=True)
    provide_transaction_metadata: bool = setting("Publish BEGIN and END records, and number each transaction's events.", default=False)
    topic_transaction: str = setting("The topic of the BEGIN and END records, after topic.prefix.", default="transaction")
    topic_delimiter: str = setting("The separator between the parts of a topic name.", default=".")
    table_include_list: tuple[str, ...] = setting("Regular expressions for SCHEMA.TABLE to capture; all if empty.", default=())
    table_exclude_list: tuple[str, ...] = setting("Regular expressions for SCHEMA.TABLE to skip.", default=())
    column_include_list: tuple[str, ...] = setting(
        "Regular expressions for SCHEMA.TABLE.COLUMN to include in record values; all if empty.", default=()
    )
    column_text_list: tuple[str, ...] = setting("Regular expressions for SCHEMA.TABLE.COLUMN to publish as text.", default=())
    column_exclude_list: tuple[str, ...] = setting(
        "Regular expressions for SCHEMA.TABLE.COLUMN to omit from record values. Key columns stay in the record key.", default=()
    )
    column_publish_list: tuple[str, ...] = setting(
        "A source's `PUBLISH COLUMNS`: regular expressions for SCHEMA.TABLE.COLUMN that may have the values of an excluded column.",
        default=(),
    )
    column_masks: Mapping[str, str] = setting_family(
        "`column.mask.with.N.chars` lists string columns whose values become N asterisks.", name="column.mask.with.*"
    )
    column_hashes: Mapping[str, str] = setting_family(
        "`column.mask.hash.[v2.]ALGORITHM.with.salt.SALT` lists string columns whose values become hashes.", name="column.mask.hash.*"
    )
    column_truncations: Mapping[str, str] = setting_family(
        "`column.truncate.to.N.chars` lists string and binary columns to truncate.", name="column.truncate.to.*"
    )
    message_key_columns: str = setting(
        "Record keys other than the primary key: `schema.table:column,column;...`. In PostgreSQL, deletes need REPLICA IDENTITY FULL.",
        default="",
    )
    skipped_operations: tuple[str, ...] = setting(
        "Operations to skip: c (insert), u (update), d (delete), t (truncate), or none.", default=("t",)
    )
    snapshot_include_collection_list: tuple[str, ...] = setting(
        "Regular expressions for the captured tables that a snapshot reads; all if empty.", default=()
    )
    decimal_handling_mode: str = setting("How to represent decimals.", default="precise", one_of=("precise", "string", "double"))
    binary_handling_mode: str = setting(
        "How to represent binary columns.", default="bytes", one_of=("bytes", "base64", "base64-url-safe", "hex")
    )
    event_converting_failure_handling_mode: str = setting(
        "What to do with a value that its schema cannot hold: fail the task, or publish null with or without a warning. "
        "Debezium defaults to warn.",
        default="fail", one_of=("fail", "warn", "skip"),
    )  # fmt: skip
    zero_substitutes: bool = setting(
        "As in Debezium, publish MySQL's zero dates as the epoch or null, and zero for the NOT NULL "
        "[columns that a delete lacks](reference/cdc.md#the-row-of-a-delete), whose fields are then required. "
        "With table.catalog, also for their [substituted values](reference/cdc.md#substituted-values).",
        default=False,
    )
    schema_name_adjustment_mode: str = setting("How to make schema names valid in Avro.", default="none", one_of=_ADJUSTMENTS)
    field_name_adjustment_mode: str = setting("How to make field names valid in Avro.", default="none", one_of=_ADJUSTMENTS)
    tombstones_on_delete: bool = setting("Whether a tombstone follows each delete event.", default=True)
    poll_interval_ms: int = setting("The longest time that a poll waits for a change.", default=500, minimum=1)
    max_batch_size: int = setting("The number of changes per poll.", default=2_048, minimum=1)
    signal_data_collection: str = setting(
        "The signal table, as SCHEMA.TABLE. It enables [incremental snapshots](#incremental-snapshots), and is always captured.", default=""
    )
    signal_enabled_channels: tuple[str, ...] = setting(
        "Where signals come from: source (the signal table), kafka, or both.", default=("source",)
    )
    signal_kafka_topic: str = setting("The signal topic of the kafka channel. Only its partition 0 is read.", default="")
    signal_kafka_bootstrap_servers: str = setting("The cluster of the signal topic.", default="")
    signal_consumer: Mapping[str, str] = setting_family("Settings of the signal topic's consumer.", name="signal.consumer.*")
    incremental_snapshot_chunk_size: int = setting("The number of rows that an incremental snapshot holds.", default=1_024, minimum=1)
    incremental_snapshot_watermarking_strategy: str = setting(
        "Whether each chunk leaves two rows in the signal table, or inserts one and deletes it.",
        default="insert_insert", one_of=("insert_insert", "insert_delete"),
    )  # fmt: skip
    notification_enabled_channels: tuple[str, ...] = setting("With log, the progress of snapshots is logged at level INFO.", default=())
    read_only: bool = setting("Forbid the writes to the signal table that an incremental snapshot needs.", default=False)
    database_server_name: str = setting("Debezium 1's name for topic.prefix.", default="")
    table_whitelist: tuple[str, ...] = setting("Debezium 1's name for table.include.list.", default=())
    table_blacklist: tuple[str, ...] = setting("Debezium 1's name for table.exclude.list.", default=())
    column_whitelist: tuple[str, ...] = setting("Debezium 1's name for column.include.list.", default=())
    column_blacklist: tuple[str, ...] = setting("Debezium 1's name for column.exclude.list.", default=())

    def __post_init__(self) -> None:
        merged = {
            "topic_prefix": self.topic_prefix or self.database_server_name,
            "table_include_list": self.table_include_list or self.table_whitelist,
            "table_exclude_list": self.table_exclude_list + self.table_blacklist,
            "column_include_list": self.column_include_list or self.column_whitelist,
            "column_exclude_list": self.column_exclude_list + self.column_blacklist,
            "provide_transaction_metadata": self.provide_transaction_metadata or self.topic_repair or self.table_catalog,
            "topic_repair": self.topic_repair or self.table_catalog,
        }
        for name, value in merged.items():
            object.__setattr__(self, name, value)

    @property
    def has_null_substitutes(self) -> bool:
        """Whether a field that can get a substitute is optional, although its column is NOT NULL."""
        return self.table_catalog and not self.zero_substitutes

    @property
    def is_debezium(self) -> bool:
        """Whether records have Debezium's format, once `CdcSource.resolve_format` has resolved it."""
        return self.record_format == "debezium"

    @property
    def schema_filter(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The patterns of the schemas to capture, and of those to skip."""
        raise NotImplementedError

    @property
    def other_topics(self) -> list[str]:
        """The topics that only this kind of database has."""
        return []

    @property
    def signal_table(self) -> tuple[str, str] | None:
        """The schema and the name of the signal table; None if it is not set or not valid."""
        found = _QUALIFIED_NAME.fullmatch(self.signal_data_collection.strip())
        return None if found is None else (found[1].strip('"`'), found[2].strip('"`'))

    @property
    def signal_channels(self) -> set[str]:
        """The enabled channels, in lower case."""
        return {one.lower() for one in self.signal_enabled_channels}

    def _signal_problems(self) -> dict[str, str]:
        problems = {}
        uses_topic = "kafka" in self.signal_channels
        if (self.signal_data_collection or uses_topic) and self.signal_table is None:
            problems["signal.data.collection"] = (
                f"signal.data.collection must name one table as {self.schema_noun.upper()}.TABLE, for the watermarks of snapshots"
            )
        if self.signal_table and self.read_only:
            problems["read.only"] = "incremental snapshots write to the signal table, which read.only=true forbids"
        if unknown := self.signal_channels - {"source", "kafka"}:
            problems["signal.enabled.channels"] = f"signal.enabled.channels accepts source and kafka, but not {', '.join(sorted(unknown))}"
        if unknown := {one.lower() for one in self.notification_enabled_channels} - {"log"}:
            problems["notification.enabled.channels"] = f"notification.enabled.channels accepts log, but not {', '.join(sorted(unknown))}"
        if uses_topic and not (self.signal_kafka_topic and self.signal_kafka_bootstrap_servers):
            problems["signal.kafka.topic"] = "the kafka channel needs signal.kafka.topic and signal.kafka.bootstrap.servers"
        return problems

    def problems(self) -> dict[str, str]:
        """Validation errors in the shared settings, by setting name."""
        problems = self._signal_problems()
        if not self.topic_prefix:
            problems["topic.prefix"] = 'Missing required configuration "topic.prefix" which has no default value.'
        if self.table_catalog and not _CATALOG_PREFIX.fullmatch(self.topic_prefix):
            problems["table.catalog"] = "table.catalog=true needs a topic.prefix of at most 100 letters, digits, dots, _ and -"
        if self.snapshot_while_streaming and not self.table_catalog:
            problems["snapshot.while.streaming"] = "snapshot.while.streaming=true needs table.catalog=true"
        if self.table_catalog_defaults and not self.table_catalog:
            problems["table.catalog.defaults"] = "table.catalog.defaults=true needs table.catalog=true"
        if not (self.table_catalog_defaults_publish or self.table_catalog_defaults):
            problems["table.catalog.defaults.publish"] = "table.catalog.defaults.publish=false needs table.catalog.defaults=true"
        if unknown := set(self.skipped_operations) - {"c", "u", "d", "t", "none"}:
            problems["skipped.operations"] = f"skipped.operations accepts c, u, d, t and none, but not {', '.join(sorted(unknown))}"
        return problems
