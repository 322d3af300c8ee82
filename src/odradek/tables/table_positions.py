"""Stores a table's position in each partition, and follows a snapshot rollback.

The positions are table properties, because snapshots expire and other engines commit snapshots too. A rollback does not restore
properties, so the offsets in the snapshots' summaries take precedence while the main branch has one.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from pyiceberg.table import Table
from pyiceberg.table.snapshots import Snapshot, ancestors_of

from odradek.base.errors import OdradekError
from odradek.tables.log_position import LogPosition
from odradek.tables.snapshots import FileChanges, commit_snapshot

log = logging.getLogger("odradek.tables")

NEXT_OFFSET_PROPERTY: Final = "odradek.next-offset."
LEADER_EPOCHS_PROPERTY: Final = "odradek.leader-epochs."
HISTORY_PROPERTY: Final = "odradek.log-history."
# The sequence number of the latest snapshot that changed the positions.
SEQUENCE_PROPERTY: Final = "odradek.positions-sequence-number"
OFFSETS_SUMMARY: Final = "odradek.offsets"


def stored_positions(table: Table) -> dict[int, LogPosition]:
    properties, positions = table.properties, {}
    for one in (name.removeprefix(NEXT_OFFSET_PROPERTY) for name in properties if name.startswith(NEXT_OFFSET_PROPERTY)):
        position = LogPosition.parse(properties[NEXT_OFFSET_PROPERTY + one], properties.get(LEADER_EPOCHS_PROPERTY + one, ""))
        positions[int(one)] = replace(position, history=properties.get(HISTORY_PROPERTY + one, ""))
    return positions


def position_properties(table: Table, positions: Mapping[int, LogPosition]) -> dict[str, str]:
    """The properties with which the next snapshot moves these partitions."""
    properties = {SEQUENCE_PROPERTY: str(table.metadata.next_sequence_number())}
    for partition, position in positions.items():
        properties[f"{NEXT_OFFSET_PROPERTY}{partition}"] = str(position.next_offset)
        properties[f"{LEADER_EPOCHS_PROPERTY}{partition}"] = position.epochs_text
        properties[f"{HISTORY_PROPERTY}{partition}"] = position.history
    return properties


def offsets_summary(table: Table, moved: Mapping[int, LogPosition] | None = None) -> dict[str, str]:
    """The summary entry of the next snapshot."""
    offsets = _current_offsets(table) | {partition: one.next_offset for partition, one in (moved or {}).items()}
    return {OFFSETS_SUMMARY: json.dumps(offsets, sort_keys=True)}


def follow_rollback(table: Table) -> bool:
    """Commit the positions of the current snapshot if others are stored. Return False if another writer was faster."""
    offsets, stored = _current_offsets(table), stored_positions(table)
    moved = {
        one: replace(old, next_offset=offsets.get(one, 0), epochs=())
        for one, old in stored.items()
        if old.next_offset != offsets.get(one, 0)
    }
    if not moved:
        return True
    summary = offsets_summary(table, moved)
    if is_committed := commit_snapshot(table, FileChanges(), summary, position_properties(table, moved)):
        extra = {"table": ".".join(table.name()), "offsets": summary[OFFSETS_SUMMARY]}
        log.warning("table was rolled back; resuming at the offsets of its current snapshot", extra=extra)
    return is_committed


def _current_offsets(table: Table) -> dict[int, int]:
    """The next offsets after the rows of the main branch. Raises OdradekError if they are unknown."""
    oldest = None
    for oldest in ancestors_of(table.current_snapshot(), table.metadata):
        if (offsets := _offsets_in(oldest)) is not None:
            return _lowest_since(table, oldest, offsets)
    if oldest is not None and oldest.sequence_number < int(table.properties.get(SEQUENCE_PROPERTY, 0)):
        raise OdradekError(
            f"the table {'.'.join(table.name())} was rolled back to a snapshot whose offsets are unknown: "
            f"make a snapshot current that has {OFFSETS_SUMMARY} in its summary, or rename or drop the table"
        )
    return {partition: one.next_offset for partition, one in stored_positions(table).items()}


def _lowest_since(table: Table, snapshot: Snapshot, offsets: dict[int, int]) -> dict[int, int]:
    """If a snapshot that was rolled back has lower offsets, the log was rewound, and the records from there on are new."""
    lineage = {snapshot.snapshot_id}
    for later in sorted(table.snapshots(), key=lambda one: one.sequence_number):
        if later.parent_snapshot_id in lineage:
            lineage.add(later.snapshot_id)
            found = _offsets_in(later) or {}
            offsets = {partition: min(offset, found.get(partition, offset)) for partition, offset in offsets.items()}
    return offsets


def _offsets_in(snapshot: Snapshot) -> dict[int, int] | None:
    text = None if snapshot.summary is None else snapshot.summary[OFFSETS_SUMMARY]
    return None if text is None else {int(partition): offset for partition, offset in json.loads(text).items()}
