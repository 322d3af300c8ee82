"""Applies the latest change of each key to an Iceberg table: new rows go to a new file, and replaced rows get position deletes.

A data file has at most one of our delete files, which each commit that affects it replaces. Finding the rows reads the key columns of every
data file, one file at a time. `odradek.changes.order` decides between the changes of a key.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import reduce
from typing import Final, NamedTuple, final

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.table import FileScanTask, Table

from odradek.changes.order import PARTITION, TIMESTAMP, Stamp, supersedes
from odradek.tables.copy_audit import CopyAudit, LiveFile, with_unavailable
from odradek.tables.data_files import exclusive_deletes, read_deletes, read_rows, write_deletes, write_rows
from odradek.tables.recent_deletes import RecentDeletes
from odradek.tables.record_columns import KEY_ID
from odradek.tables.snapshots import FileChanges

# The sources of an omitted field other than a row of the same commit: the key's row in the table, or none.
STORED: Final = -1
UNKNOWN: Final = -2


class KeyChange(NamedTuple):
    stamp: Stamp
    # The index of the key's new row, or None if the key is deleted.
    row: int | None
    # For each field that the record omits because it is unchanged: the index of the row that has it, STORED or UNKNOWN.
    omitted: Mapping[str, int]


@final
@dataclass(slots=True)
class Upserts:
    """The net effect of the records of one commit. The indexes refer to the rows that are passed to `write`."""

    by_key: dict[bytes, KeyChange] = field(default_factory=dict)
    # The identities that keys have in other versions of their schema, each with the one in `by_key`.
    other_identities: dict[bytes, bytes] = field(default_factory=dict)
    # Set for a table of change events.
    audit: CopyAudit | None = None
    keyless_rows: list[int] = field(default_factory=list)
    # Whether all earlier rows are deleted.
    truncates: bool = False
    has_one_partition: bool = False
    # The keys that were found in more than one partition.
    moved_keys: set[bytes] = field(default_factory=set)
    # After `write`: the omitted fields that are null because no earlier row had them, by path.
    unknown_fields: Counter[str] = field(default_factory=Counter)
    # After `write`: the number of new keys whose rows are too old to be checked against the deletes of other partitions.
    unchecked_count: int = 0

    def write(self, table: Table, rows: pa.Table) -> FileChanges:
        """Write the files that apply these changes to the table's current snapshot."""
        changes, pending = FileChanges(), dict(self.by_key)
        others = {other: key for other, key in self.other_identities.items() if key in pending}
        recent, superseded, found = RecentDeletes(table), [], set[bytes]()
        for stored_key, partition, timestamp_ms in recent.find([*pending, *others]):
            found.add(key := others.get(stored_key, stored_key))
            if self._supersedes(key, partition, timestamp_ms):
                superseded.append(stored_key)
            else:
                pending.pop(key, None)
        stored, live = self._delete_replaced(table, pending, found, changes) if pending or self.truncates or self.audit else ([], [])
        changes.removed = list(dict.fromkeys(changes.removed))
        changes.added += (written := write_rows(table, self._new_rows(rows, pending, stored)))
        if not self.has_one_partition:
            deletes = {key: (one.stamp[PARTITION], one.stamp[TIMESTAMP]) for key, one in pending.items() if one.row is None}
            recent.write(superseded, deletes, changes)
            old = (key for key, one in pending.items() if one.stamp[TIMESTAMP] < recent.forgotten_ms and one.row is not None)
            self.unchecked_count = sum(key not in found for key in old)
        if self.audit is not None:
            changes.properties |= self.audit.run(table, [*live, *((one, pa.array([], pa.int64())) for one in written)])
        return changes

    def _delete_replaced(
        self, table: Table, pending: dict[bytes, KeyChange], found: set[bytes], changes: FileChanges
    ) -> tuple[list[pa.Table], list[LiveFile]]:
        """Return the replaced rows that have omitted fields, and the files that remain. Outdated changes are removed from `pending`."""
        keys = pa.array([*pending, *(other for other, key in self.other_identities.items() if key in pending)], pa.large_binary())
        stored, live = [], []
        for task in table.scan().plan_files():
            if self.truncates:
                changes.removed += (task.file, *task.delete_files)
                continue
            deleted = read_deletes(table, task)
            replaced, donors = [], []
            for position, stored_key, partition, timestamp_ms in _live_rows(table, task, keys, deleted):
                found.add(key := self.other_identities.get(stored_key, stored_key))
                if not self._supersedes(key, partition, timestamp_ms):
                    pending.pop(key, None)
                    continue
                replaced.append(position)
                if STORED in self.by_key[key].omitted.values():
                    donors.append(position)
            if donors:
                stored.append(read_rows(table, FileScanTask(task.file), KEY_ID, "value").take(donors))
            deleted = delete_rows(table, task, deleted, replaced, changes)
            if replaced and len(deleted) == task.file.record_count:
                continue
            live.append((task.file, deleted))
        return stored, live

    def _supersedes(self, key: bytes, partition: int, timestamp_ms: int) -> bool:
        """Whether the key's change replaces its stored row or delete, whose log position is unknown. It notes a key that has moved."""
        if partition != (stamp := self.by_key[key].stamp)[PARTITION]:
            self.moved_keys.add(key)
        return supersedes(stamp, (timestamp_ms, 0, partition))

    def _new_rows(self, rows: pa.Table, pending: Mapping[bytes, KeyChange], stored: Sequence[pa.Table]) -> pa.Table:
        kept = sorted([*self.keyless_rows, *(one.row for one in pending.values() if one.row is not None)])
        result = rows.take(pa.array(kept, pa.int64()))
        self.unknown_fields.clear()
        # The stored rows are numbered after the new ones.
        stored_keys = (self.other_identities.get(key, key) for part in stored for key in part[KEY_ID].to_pylist())
        stored_at = {key: index for index, key in enumerate(stored_keys, len(rows))}
        sources: dict[str, dict[int | None, int | None]] = {}
        for key, change in pending.items():
            for name, source in change.omitted.items():
                found = stored_at.get(key) if source == STORED else None if source == UNKNOWN else source
                sources.setdefault(name, {})[change.row] = found
                if found is None or not pa.types.is_struct(rows["value"].type):
                    self.unknown_fields[f"value.{name}"] += 1
        if not sources or not pa.types.is_struct(rows["value"].type):
            return result
        values, columns = result["value"].combine_chunks(), []
        unavailable: dict[int, list[str]] = {}
        for one in values.type:
            if one.name in sources:
                chunks = [chunk.field(one.name).cast(one.type) for part in (rows, *stored) for chunk in part["value"].chunks]
                columns.append(pa.concat_arrays(chunks).take(pa.array([sources[one.name].get(row, row) for row in kept], pa.int64())))
                # A TOASTed value is never null.
                for index in pc.indices_nonzero(columns[-1].is_null()).to_pylist():
                    if kept[index] in sources[one.name]:
                        unavailable.setdefault(index, []).append(one.name)
            else:
                columns.append(values.field(one.name))
        completed = pa.StructArray.from_arrays(columns, fields=list(values.type), mask=values.is_null())
        return with_unavailable(result.set_column(result.schema.get_field_index("value"), "value", completed), unavailable)


def live_matches(stored: pa.Table, keys: Mapping[str, pa.Array], deleted: pa.Array) -> pa.Array:
    """The positions of a file's rows that are not `deleted`, and whose value in each of the `keys` columns is one of those given."""
    matches = [pc.is_in(stored[name].cast(values.type), values) for name, values in keys.items()]
    positions = pc.indices_nonzero(reduce(pc.and_, matches)).cast(pa.int64()) if matches else pa.arange(0, len(stored))
    return positions.filter(pc.invert(pc.is_in(positions, deleted)))


def delete_rows(table: Table, task: FileScanTask, deleted: pa.Array, positions: Sequence[int], changes: FileChanges) -> pa.Array:
    """Delete more rows of a data file, and return all its deleted positions. A file that has no rows left is removed."""
    if not positions:
        return deleted
    changes.removed += exclusive_deletes(task)
    deleted = pa.concat_arrays([deleted, pa.array(positions, pa.int64())])
    if len(deleted) == task.file.record_count:
        changes.removed.append(task.file)
    else:
        changes.added.append(write_deletes(table, task.file, deleted))
    return deleted


def timestamps_ms(rows: pa.Table) -> list[int]:
    """The record timestamps, with -1 for none."""
    numbers: list[int] = rows["timestamp"].cast(pa.timestamp("ms", "UTC"), safe=False).cast(pa.int64()).fill_null(-1).to_pylist()
    return numbers


def _live_rows(table: Table, task: FileScanTask, keys: pa.Array, deleted: pa.Array) -> Iterator[tuple[int, bytes, int, int]]:
    """The position, key, partition and timestamp of each row of a file that has one of `keys`."""
    rows = read_rows(table, FileScanTask(task.file), KEY_ID, "partition", "timestamp")
    positions = live_matches(rows, {KEY_ID: keys}, deleted)
    found = rows.take(positions)
    return zip(positions.to_pylist(), found[KEY_ID].to_pylist(), found["partition"].to_pylist(), timestamps_ms(found), strict=True)
