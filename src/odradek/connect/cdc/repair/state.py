"""The state of repairs and comparisons, which a task stores as source offsets.

All fields are flat, because a Java worker rejects an offset with a nested value.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from odradek.connect.cdc.repair.added_columns import AddedColumns, parse_added_columns
from odradek.connect.cdc.repair.scope import DEFAULTS, Scope
from odradek.connect.core.source_offsets import Fields

COMPARE: Final = "compare"
REPAIR: Final = "repair"
# The kinds of stored state. A table or an action names each entry.
TABLE: Final = "table"
COMPARISON: Final = "comparison"
ANSWER: Final = "answer"
DEFINITION: Final = "definition"
# Every record needs an offset, also those of the catalog and of barriers.
OWN_TOPIC: Final = "topic"
# The marks of a DEFINITION.
CHANGED: Final = "changed"
MISSING: Final = "missing"
# After these reasons, a repair also publishes the rows that the topic already has. Their log positions may be another history's.
REQUESTED: Final = "a user has requested it"
LOG_GAP: Final = "the log has a gap"
OLDER_TOPIC: Final = "the topic is older than the snapshot"
REWRITE_REASONS: Final = (REQUESTED, LOG_GAP, OLDER_TOPIC)
KEPT_TYPES: Final = "an earlier release may have written its rows with the types from before a migration"


class Phase(StrEnum):
    OK = "ok"
    WAITING = "waiting"
    SCANNING = "scanning"
    DELETING = "deleting"
    SNAPSHOTTING = "snapshotting"
    # The table was dropped or is no longer captured. Its topic stays as it is.
    MISSING = "missing"


class TableState(NamedTuple):
    """`definition` has the `digests` of what the last check saw. `rows` counts the current phase, and `position` is a snapshot's."""

    topic: str = ""
    phase: str = Phase.OK.value
    reason: str = ""
    problem: str = ""
    rows: int = 0
    deletes: int = 0
    # The keys that were not deleted, because their last record is not this table's.
    foreign: int = 0
    position: str = ""
    definition: str = ""
    topic_version: str = ""
    partition_count: int = 0
    # When the topic was seen to have more partitions.
    grown_ms: int = 0
    # Whether the table's changes are withheld until its next repair starts, because one of them could not be published.
    is_suspended: bool = False
    # Without `topic.repair`: whether the topic may still have rows that a TRUNCATE has removed.
    has_skipped_truncate: bool = False
    # Without `topic.repair`: whether the topic has a truncate event, which compaction would remove because it has no key.
    has_truncate_event: bool = False
    # The text of the pending repair's `Scope`, unless it covers the whole table.
    scope: str = ""
    # The same for a repair that follows it, if there is one.
    next_scope: str | None = None
    # The text of its `AddedColumns`.
    added_columns: str = ""
    # While `first_snapshots` reads the table: its position, as JSON. A repair with a `scope` follows it.
    first_snapshot: str = ""
    # The `digests` of the excluded and masked columns at the last check.
    hidden_columns: str = ""
    # Whether the pending repair follows a new one. The topic may then have that column's values under a name that another column has now.
    has_new_hidden_column: bool = False
    # Whether a repair may have moved rows to other partitions, and no user has requested a repair without moves since.
    has_moved_rows: bool = False
    # Whether the topic's records have the types in the catalog, at least after the pending repair. See `upgrades`.
    has_catalog_types: bool = False

    @classmethod
    def of(cls, fields: Fields) -> TableState:
        return cls(**{name: fields[name] for name in cls._fields if name in fields})

    @property
    def is_pending(self) -> bool:
        return self.phase not in (Phase.OK, Phase.MISSING)

    @property
    def needs_repair(self) -> bool:
        """Whether more than a default fill is pending."""
        return self.is_pending and self.scope != DEFAULTS.text

    @property
    def added(self) -> AddedColumns:
        return parse_added_columns(self.added_columns)

    @property
    def filling(self) -> frozenset[str]:
        """The only columns in which the topic differs from the table, while a fill is running."""
        scope = Scope.parse(self.scope)
        is_only_repair = self.is_pending and not (self.problem or self.first_snapshot) and self.next_scope is None
        return scope.columns if scope is not None and is_only_repair else frozenset()

    def shown(self) -> dict[str, Any]:
        """The REST representation."""
        kept = f"{self.foreign} keys of other writers were kept" if self.foreign else None
        return {
            "topic": self.topic, "state": "blocked" if self.problem else self.phase, "reason": self.reason or None,
            "problem": self.problem or kept, "rows": self.rows, "deletes": self.deletes,
            **({"has_moved_rows": True} if self.has_moved_rows else {}),
        }  # fmt: skip


class Comparison(NamedTuple):
    """`changed` counts the keys that were written during the comparison and skipped. `keys` is JSON, with the first differences."""

    rows: int = 0
    missing: int = 0
    extra: int = 0
    different: int = 0
    changed: int = 0
    keys: str = "[]"
    problem: str | None = None


def digests(facts: Iterable[str]) -> set[str]:
    return {blake2b(one.encode(), digest_size=5).hexdigest() for one in facts}
