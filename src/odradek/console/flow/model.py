"""A step is anything that reads or writes topics. A figure that no service reports is None, never zero."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple, final

from odradek.health.queue_finder import GroupQueue

DLQ: Final = "Dead letter queue"
LATE_RECORDS: Final = "Late records"
PROCESSING_LOG: Final = "Processing log"
EXPRESSION_ERROR: Final = "expression-error"

_EXPLANATIONS: Final = {
    "deserialization-error": "The key or value is not in the expected format.",
    "processing-error": "An operator raised an exception.",
    "serialization-error": "The result could not be serialized.",
    "production-error": "The broker rejected the result, or it is too large.",
    EXPRESSION_ERROR: "An expression failed, so its column is NULL or the row was skipped.",
    "late": "The record's window had closed.",
    "expired": "The record is older than the store's retention.",
    "null-key": "The operation needs a key.",
    "null-key-repartition": "Repartitioning needs a key.",
    "null-value": "The operation needs a value.",
    "null-foreign-key": "The join needs a foreign key.",
    "negative-timestamp": "The record has no valid timestamp.",
    "out-of-order": "The table has a newer row for the key.",
    "no-partition": "The partitioner chose no partition.",
    "key-converter-error": "The key could not be converted.",
    "value-converter-error": "The value could not be converted.",
    "header-converter-error": "A header could not be converted.",
    "transformation-error": "A transformation failed.",
    "task-put-error": "The target system rejected the record.",
    "kafka-produce-error": "The broker rejected the record.",
    "skipped-truncate": "A TRUNCATE was not applied, so its rows remain downstream.",
    "skipped-delete": "A delete was not applied, so its row remains downstream.",
    "skipped-change": "The database logged a change or a rollback without its rows.",
    "version-conflict": "The index has this version or a later one: the record was redelivered, or its topic was restored.",
    "skipped-by-sink": "The sink is configured to skip records that its target cannot store.",
    "unavailable-value": "The record was delivered with a placeholder or null instead of a column's value. The log names the column.",
    "filtered": "A transformation filtered the record out.",
    "deleted": "Retention deleted these offsets before they were read.",
    "deleted-before-copy": "The source deleted these offsets before they were copied.",
}
_INTENDED: Final = frozenset({"filtered", "duplicate", "no-partition"})


class Kind(StrEnum):
    SOURCE = "Source connector"
    STREAMS = "Streams application"
    SQL = "SQL query"
    SINK = "Sink connector"
    MIRROR = "Mirror"
    GROUP = "Group"


class Drop(NamedTuple):
    """`topic` has the records or their log entries. Without it, the step kept no copy."""

    reason: str
    records: int
    topic: str | None = None

    @property
    def explanation(self) -> str:
        return _EXPLANATIONS.get(self.reason, "")

    @property
    def is_intended(self) -> bool:
        return self.reason in _INTENDED


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    kind: Kind
    name: str
    state: str
    group_id: str | None = None
    # What users call the step and its kind, if `name` and `kind` are less exact: a view's name instead of its query's ID, for example.
    label: str = ""
    kind_label: str = ""
    # The dead-letter topics of a group that have records to retry.
    dead_letters: tuple[GroupQueue, ...] = ()
    inputs: frozenset[str] = frozenset()
    outputs: frozenset[str] = frozenset()
    has_unknown_outputs: bool = False
    # The role of each topic that receives dropped records, such as DLQ.
    error_topics: Mapping[str, str] = field(default_factory=dict)
    # A counter of input records, from which the watcher computes `rate` in records per second.
    processed: int | None = None
    rate: float | None = None
    lag: int | None = None
    # Since the step's tasks started. With `is_partial`, some tasks are not counted.
    drops: tuple[Drop, ...] | None = None
    is_partial: bool = False
    has_recent_drops: bool = False
    # How many members of a Streams application's group the figures cover.
    members: int = 0
    # Sentences for the user: why the step has failed, why it is not making progress, and what is unknown about it.
    failure: str = ""
    warning: str = ""
    unknown: str = ""
    # Likely causes of wrong results. The program may be right, so they do not affect the overview.
    result_warnings: tuple[str, ...] = ()

    @property
    def key(self) -> str:
        """Unique among steps and topics, because a topic name has no colon."""
        return f"{self.kind.name}:{self.name}"

    @property
    def dropped(self) -> int:
        """The number of records that are known to be dropped unintentionally."""
        return sum(one.records for one in self.drops or () if not one.is_intended)

    @property
    def tone(self) -> str:
        return "bad" if self.failure else "warn" if self.warning or self.dropped or self.dead_letters else ""
