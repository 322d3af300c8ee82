"""The settings that Debezium's relational connectors share. In MySQL, a database takes the place of a schema."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, Final

from odradek.connect.connectors.exactness import ExactSourceSettings
from odradek.connect.connectors.tls import TlsSettings
from odradek.connect.plugin.settings import setting, setting_family

_ADJUSTMENTS: Final = ("none", "avro", "avro_unicode")


@dataclass(frozen=True, kw_only=True)
class CdcSettings(ExactSourceSettings, TlsSettings):
    """After initialization, the current names also hold what was given under Debezium 1's names."""

    # The first word of the settings that `schema_filter` returns.
    schema_noun: ClassVar[str] = "schema"

    topic_prefix: str = setting(
        "Required. The first part of each topic name: PREFIX.SCHEMA.TABLE. Characters that Kafka forbids become `_`.", default=""
    )
    topic_delimiter: str = setting("The separator between the parts of a topic name.", default=".")
    table_include_list: tuple[str, ...] = setting("Regular expressions for SCHEMA.TABLE to capture; all if empty.", default=())
    table_exclude_list: tuple[str, ...] = setting("Regular expressions for SCHEMA.TABLE to skip.", default=())
    column_include_list: tuple[str, ...] = setting(
        "Regular expressions for SCHEMA.TABLE.COLUMN to include in record values; all if empty.", default=()
    )
    column_exclude_list: tuple[str, ...] = setting(
        "Regular expressions for SCHEMA.TABLE.COLUMN to omit from record values. Key columns stay in the record key.", default=()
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
    schema_name_adjustment_mode: str = setting("How to make schema names valid in Avro.", default="none", one_of=_ADJUSTMENTS)
    field_name_adjustment_mode: str = setting("How to make field names valid in Avro.", default="none", one_of=_ADJUSTMENTS)
    tombstones_on_delete: bool = setting("Whether a tombstone follows each delete event.", default=True)
    poll_interval_ms: int = setting("How often to poll for changes.", default=500, minimum=1)
    max_batch_size: int = setting("The number of changes per poll. A PostgreSQL transaction is never split.", default=2_048, minimum=1)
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
        }
        for name, value in merged.items():
            object.__setattr__(self, name, value)

    @property
    def schema_filter(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The patterns of the schemas to capture, and of those to skip."""
        raise NotImplementedError

    def problems(self) -> dict[str, str]:
        """Validation errors in the shared settings, by setting name."""
        problems = {}
        if not self.topic_prefix:
            problems["topic.prefix"] = 'Missing required configuration "topic.prefix" which has no default value.'
        if unknown := set(self.skipped_operations) - {"c", "u", "d", "t", "none"}:
            problems["skipped.operations"] = f"skipped.operations accepts c, u, d, t and none, but not {', '.join(sorted(unknown))}"
        return problems
