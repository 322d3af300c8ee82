"""Works out with each commit how a keyed table of change events may differ from its source; see `odradek.changes.differences`.

The tags are a column, so the result also holds after a rollback or another engine's deletes. Most files need not be read for them.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias, final

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.conversions import from_bytes
from pyiceberg.manifest import DataFile
from pyiceberg.table import FileScanTask, Table

from odradek.changes.differences import Cause, Copy, Difference, difference_texts, differences, marks_of, tag_of, version_of
from odradek.changes.versions import ID_LENGTH, SourceColumn, TableVersion, Versions
from odradek.tables.data_files import read_rows
from odradek.tables.record_columns import KEY_ID
from odradek.values.model import TIME_KINDS

TAG: Final = "event_schema"
VERSIONS_PROPERTY: Final = "odradek.event-schemas"
# The timestamp of the last TRUNCATE that was not applied.
TRUNCATED_PROPERTY: Final = "odradek.truncated-ms"
WARNING_PROPERTY: Final = "odradek.warning.copy"
# Keyed tables of release 0.2, and other tables up to 0.5, lack it, and keep the converter's encoding of decimals and times.
EXACT_PROPERTY: Final = "odradek.exact-values"
REPLACED_INFIX: Final = "__before_"

# A data file with the positions of its deleted rows.
LiveFile: TypeAlias = tuple[DataFile, pa.Array]

_RECREATE: Final = "drop this table, which the node then rebuilds"


@final
class CopyAudit:
    """`seen` are the table versions of one commit."""

    def __init__(self, seen: Versions, skipped_truncates_ms: Sequence[int]) -> None:
        self._seen, self._truncates_ms = seen, skipped_truncates_ms
        # After `run`: the differences, and the columns that neither the source nor any row has.
        self.found: Counter[Difference] = Counter()
        self.obsolete_columns: list[str] = []

    def versions(self, table: Table | None) -> Versions:
        versions = Versions() if table is None else Versions(table.properties.get(VERSIONS_PROPERTY, ""))
        versions.merge(self._seen)
        return versions

    def run(self, table: Table, files: Sequence[LiveFile]) -> dict[str, str]:
        """Return the table properties of the commit, after which the table has `files`."""
        versions, counts = self.versions(table), sum((_tag_counts(table, one) for one in files), Counter[str]())
        if counts[""] and VERSIONS_PROPERTY not in table.properties:
            versions.note(_untagged_version(table, files[0][0], versions), (-1, 0, 0, 0))
        versions.limit(set(map(version_of, counts)))
        columns, is_exact = _value_columns(table), table.properties.get(EXACT_PROPERTY) == "true"
        verbatim = {*versions.latest_key, *(one.rpartition(REPLACED_INFIX)[0] for one in columns)}

        def is_verbatim(name: str, label: str) -> bool:
            return name in verbatim or (not is_exact and label.lstrip("[]").startswith(("decimal", *TIME_KINDS)))

        self.found = differences(Copy(is_verbatim=is_verbatim), versions, counts, partial(_count_until, table, files))
        truncated_ms = max([int(table.properties.get(TRUNCATED_PROPERTY, -1)), *self._truncates_ms])
        if truncated_ms >= 0 and (count := _count_until(table, files, "", truncated_ms)):
            self.found[Cause.TRUNCATED, ""] = count
        is_known = is_exact and all(version_of(tag) in versions.periods for tag in counts)
        self.obsolete_columns = list(self._obsolete(columns, versions)) if is_known else []
        warning = "\n".join(difference_texts(self.found, recreate=_RECREATE, alter=f"read value_bytes, or {_RECREATE}"))
        return {VERSIONS_PROPERTY: versions.text, TRUNCATED_PROPERTY: str(truncated_ms), WARNING_PROPERTY: warning}

    def _obsolete(self, columns: Sequence[str], versions: Versions) -> Iterator[str]:
        current = versions.latest.by_name if versions.latest else {}
        for name in columns if current.keys() & columns else ():
            source = name if versions.labels(name) else name.rpartition(REPLACED_INFIX)[0]
            is_needed = (Cause.DROPPED, source) in self.found or (Cause.CHANGED, source) in self.found
            if name not in current and versions.labels(source) and not is_needed:
                yield name


def with_unavailable(rows: pa.Table, columns: dict[int, list[str]]) -> pa.Table:
    """Mark the columns, by row index, whose values are unknown."""
    if not columns or TAG not in rows.column_names:
        return rows
    tags = rows[TAG].to_pylist()
    for index, names in columns.items():
        if tag := tags[index]:
            tags[index] = tag_of(version_of(tag), [*marks_of(tag), *((Cause.UNAVAILABLE, one) for one in names)])
    return rows.set_column(rows.schema.get_field_index(TAG), TAG, pa.array(tags, pa.string()))


def _value_columns(table: Table) -> list[str]:
    return [
        inner.name for one in table.schema().fields if one.name == "value" and one.field_type.is_struct for inner in one.field_type.fields
    ]


def _untagged_version(table: Table, file: DataFile, versions: Versions) -> TableVersion:
    """Reconstruct the table version of the rows that release 0.2 wrote from one of their files. Their types are unknown."""
    rows, key = read_rows(table, FileScanTask(file)), versions.latest_key
    with suppress(ValueError, TypeError, AttributeError):
        key = tuple(sorted(json.loads(rows[KEY_ID][0].as_py()).keys()))
    names = {name for name in _value_columns(table) if pc.struct_field(rows["value"], [name]).null_count < len(rows)}
    # A column that has only nulls may have existed, unless it was filled when it was added.
    names |= {one.name for one in (versions.latest.columns if versions.latest else ()) if not (one.is_filled and one.label)}
    return TableVersion(key, tuple(SourceColumn(name, "", False) for name in sorted(names)))


def _live_tags(table: Table, live: LiveFile) -> pa.Table:
    rows = read_rows(table, FileScanTask(live[0]), TAG, "timestamp")
    return rows.filter(pc.invert(pc.is_in(pa.arange(0, len(rows)), live[1])))


def _tag_counts(table: Table, live: LiveFile) -> Counter[str]:
    (file, deleted), field_id = live, table.schema().find_field(TAG).field_id
    low, high, nulls = ((one or {}).get(field_id) for one in (file.lower_bounds, file.upper_bounds, file.null_value_counts))
    if nulls == 0 and low is not None and low == high and len(low) == ID_LENGTH:
        return Counter({low.decode(): file.record_count - len(deleted)})
    if nulls == file.record_count:
        return Counter({"": file.record_count - len(deleted)})
    return Counter({one["values"] or "": one["counts"] for one in _live_tags(table, live)[TAG].value_counts().to_pylist()})


def _count_until(table: Table, files: Sequence[LiveFile], version_id: str, time_ms: int) -> int:
    """An empty id stands for all rows."""
    count, field = 0, table.schema().find_field("timestamp")
    for live in files:
        oldest = (live[0].lower_bounds or {}).get(field.field_id)
        if oldest is not None and from_bytes(field.field_type, oldest) > time_ms * 1_000:
            continue
        rows = _live_tags(table, live)
        is_older = pc.less_equal(rows["timestamp"], pa.scalar(time_ms, pa.timestamp("ms", "UTC")))
        count += len(rows.filter(pc.and_(is_older, pc.starts_with(rows[TAG].fill_null(""), version_id))))
    return count
