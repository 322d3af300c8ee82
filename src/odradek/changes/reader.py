"""Reads decoded records as the changes of a table, each by its own schema.

A copy applies a change if it `supersedes` the key's previous one, and stores the id of the change's table version with the row.
`differences` then derives from the number of rows of each version whether the copy can equal its source.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, final

from odradek.base.cache_eviction import memoize
from odradek.changes.channels import REPAIR_HEADER
from odradek.changes.column_types import connect_name, type_label
from odradek.changes.envelopes import DELETE, ROW_OPERATIONS, SCHEMAS_CACHED, Part, field_type, operation_of
from odradek.changes.order import Stamp, log_position
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER, Placeholder
from odradek.changes.versions import SourceColumn, TableVersion, Versions
from odradek.values.model import ANY, Field, Type

# ByLogicalTableRouter adds this key field when a topic has several tables.
ROUTED_KEY: Final = "__dbz__physicalTableIdentifier"


@final
@dataclass(slots=True, eq=False)
class Change:
    """`operation` is None for a value that is not an event, which is then the `row`. A tombstone is a DELETE."""

    operation: str | None
    stamp: Stamp
    row: Any = None
    # The columns that have a placeholder instead of their value.
    unavailable: tuple[str, ...] = ()
    # Only for the row of an event. Without a schema, each field of the type is ANY.
    row_type: Type = ANY
    version_id: str = ""
    # What the record shows of the source table, which a delete does too.
    version: TableVersion | None = None
    # Whether the event belongs to a snapshot of all rows of its topic.
    is_snapshot: bool = False


@final
class ChangeReader:
    """Reads one topic. `versions` collects the table versions of its events."""

    def __init__(self, placeholder: Placeholder = DEFAULT_PLACEHOLDER, *, has_only_events: bool = False) -> None:
        """With `has_only_events`, any object with an `op` counts as an event."""
        self.versions = Versions()
        # By partition. A caller that knows where it starts can set them.
        self.next_offsets: dict[int, int] = {}
        self._placeholder = placeholder
        self._operation_of = _declared_operation if has_only_events else operation_of
        # A record without a log position has that of the previous event in its partition.
        self.positions: dict[int, int] = {}

    def take_versions(self) -> Versions:
        """Return the versions that were seen since the last call."""
        taken, self.versions = self.versions, Versions()
        return taken

    def note_ends(self, ends: Mapping[int, int]) -> None:
        """For a caller that has read all partitions to these offsets, and reads no more."""
        for partition, end in ends.items():
            if end - self.next_offsets.get(partition, end) > 1:
                self.versions.note_gap((sys.maxsize, 0, partition, end))

    def read(self, key: object, value: Part, timestamp_ms: int, partition: int, offset: int, headers: Iterable[Sequence[Any]]) -> Change:
        """`headers` are read only for a delete."""
        event_type, event = value
        operation = DELETE if event is None else self._operation_of(event)
        if operation and event is not None and (position := log_position(event.get("source"))) is not None:
            self.positions[partition] = position
        stamp = timestamp_ms, self.positions.get(partition, 0), partition, offset
        # A transaction marker takes one offset, and a delete with its tombstone takes two.
        if offset - self.next_offsets.get(partition, offset) > 1:
            self.versions.note_gap(stamp)
        self.next_offsets[partition] = offset + 1
        if operation is None:
            return Change(None, stamp, event, self._placeholder.columns(event) if isinstance(event, dict) else ())
        key_names = tuple(key) if isinstance(key, dict) else () if key is None else ("",)
        if operation in ROW_OPERATIONS:
            row = event["after"]
            row_type, version = _described(event_type, key_names, ())
            if not version.columns:
                row_type, version = _described(ANY, key_names, tuple(row))
            self.versions.note(version, stamp)
            if is_snapshot := operation == "r" and ROUTED_KEY not in key_names and _is_complete_snapshot(event.get("source")):
                self.versions.note_snapshot(stamp)
            return Change(operation, stamp, row, self._placeholder.columns(row), row_type, version.id, version, is_snapshot)
        if operation == DELETE and (key_names or event) and all(one[0] != REPAIR_HEADER for one in headers):
            self.versions.note(version := _described(event_type, key_names, ())[1], stamp)
            return Change(operation, stamp, version=version)
        return Change(operation, stamp)


def table_version(event: Type, key_names: tuple[str, ...]) -> TableVersion:
    """Return the version that a record shows. A tombstone's type is ANY."""
    return _described(event, key_names, ())[1]


def _is_complete_snapshot(source: object) -> bool:
    return isinstance(source, dict) and source.get("snapshot") not in (None, "false", "incremental") and log_position(source) is not None


def _declared_operation(event: object) -> str | None:
    if not isinstance(event, dict):
        return None
    return None if (operation := event.get("op")) in ROW_OPERATIONS and not isinstance(event.get("after"), dict) else operation


@memoize(SCHEMAS_CACHED)
def _described(event: Type, key: tuple[str, ...], untyped: tuple[str, ...]) -> tuple[Type, TableVersion]:
    row = Type("struct", fields=[Field(name, ANY) for name in sorted(untyped)]) if untyped else field_type(event, "after")
    columns = tuple(SourceColumn(one.name, type_label(one.type), _is_filled(one), one.type.is_nullable) for one in row.fields)
    return row, TableVersion(tuple(sorted(key)), columns, ".postgresql." in connect_name(field_type(event, "source")))


def _is_filled(column: Field) -> bool:
    has_default = column.default is not None or "connect.default" in column.type.properties
    return has_default or not column.type.is_nullable or column.type.kind == "any"
