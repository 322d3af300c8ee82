"""One copy in Iceberg: it buffers changes, and applies them in one snapshot. Its methods block, and propagate pyiceberg's errors.

New rows go to a new file, and the rows that they replace get position deletes. Finding those reads the key columns of each file whose
range of keys they touch. The state is a table property, so it commits together with the rows. Each commit also names its writer, and
requires the snapshot that it was planned on, so a replaced task commits nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, final

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg import expressions
from pyiceberg.schema import Schema
from pyiceberg.table import FileScanTask
from pyiceberg.table import Table as IcebergTable
from pyiceberg.table.update import AddSchemaUpdate, SetCurrentSchemaUpdate, SetPropertiesUpdate

from odradek.changes.rows import Key, Row, RowBatch, Table
from odradek.connect.connectors.targets.fitting import encode_storable
from odradek.connect.connectors.targets.iceberg_columns import ArrowRows, values_of
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.row_target import Rejection
from odradek.tables.data_files import read_deletes, read_rows, write_rows
from odradek.tables.iceberg_table import ATTEMPTS_MAX
from odradek.tables.maintenance import Maintenance
from odradek.tables.snapshots import FileChanges, commit_snapshot, commit_updates
from odradek.tables.upserts import delete_rows, live_matches

STATE_PROPERTY: Final = "odradek.sink.state"
WRITER_PROPERTY: Final = "odradek.sink.writer"
PAGE_ROWS: Final = 10_000
# The memory that a buffered key takes in addition to its row.
_KEY_BYTES: Final = 150


@final
class IcebergCopy:
    def __init__(self, table: IcebergTable, writer: str) -> None:
        self.table, self._writer = table, writer
        self.maintenance = Maintenance()
        self._expected = self._marks()
        # The table of the buffered changes, their rows, and the position of each key's latest row. A delete has None.
        self._definition: Table | None = None
        self._rows: list[pa.Table] = []
        self._positions: dict[Key, int | None] = {}
        self.buffered_bytes = 0

    def add(self, batch: RowBatch) -> list[Rejection]:
        table, arrow = batch.table, ArrowRows(batch.table)
        rows, _, rejections = encode_storable(
            table, batch.upserts, arrow.table, lambda index, value: arrow.array(index, (value,)), "Iceberg"
        )
        self._definition, start = table, sum(map(len, self._rows))
        self._positions.update(zip(_keys([rows[name] for name in table.key]), range(start, start + len(rows)), strict=True))
        self._positions.update(dict.fromkeys(_storable_keys(table, arrow, batch.deletes)))
        self._rows.append(rows)
        self.buffered_bytes += rows.nbytes + _KEY_BYTES * (len(rows) + len(batch.deletes))
        return rejections

    def commit(self, state: str | None = None) -> None:
        """Apply the buffered changes, and store any state."""
        state = state or self._expected[0]
        if self._positions:
            self._commit_files(state, truncates=False)
        elif state != self._expected[0]:
            self.update(state)
        self._rows, self._positions, self.buffered_bytes = [], {}, 0

    def truncate(self) -> None:
        self._rows, self._positions, self.buffered_bytes = [], {}, 0
        if self.table.current_snapshot() is not None:
            self._commit_files(self._expected[0], truncates=True)

    def update(self, state: str | None, schema: Schema | None = None) -> None:
        """Store the state together with any new schema."""
        for _ in range(ATTEMPTS_MAX):
            updates = [SetPropertiesUpdate(updates=self._properties(state))]
            if schema is not None:
                known = [known.schema_id for known in self.table.metadata.schemas if known.fields == schema.fields]
                if not known:
                    schema_id = max(self.table.schemas()) + 1
                    updates.append(AddSchemaUpdate(schema=Schema(*schema.fields, schema_id=schema_id)))
                # The id -1 stands for the schema that this commit adds.
                updates.append(SetCurrentSchemaUpdate(schema_id=known[0] if known else -1))
            if commit_updates(self.table, updates):
                self._expected = self._marks()
                return
        raise RetriableError(f"{ATTEMPTS_MAX} commits to {self._name} in a row lost to other writers")

    def pages(self, table: Table) -> Iterator[list[tuple[Key, Row]]]:
        """The rows of the catalog's current snapshot. After a rollback, that is not the one of the sink's last commit."""
        self.table.refresh()
        key_positions = table.key_positions
        self._require_columns(table)
        for task in self.table.scan().plan_files():
            for page in read_rows(self.table, task).to_batches(PAGE_ROWS):
                rows = zip(*map(values_of, page.columns), strict=True)
                yield [(tuple(row[position] for position in key_positions), row) for row in rows]

    @property
    def _name(self) -> str:
        return ".".join(self.table.name())

    def _marks(self) -> tuple[str | None, str | None]:
        return self.table.properties.get(STATE_PROPERTY), self.table.properties.get(WRITER_PROPERTY)

    def _properties(self, state: str | None) -> Mapping[str, str]:
        """For the next commit. Raises RetriableError if another task has written the table."""
        if self._marks() != self._expected:
            raise RetriableError(f"another task has written the Iceberg table {self._name}")
        return {WRITER_PROPERTY: self._writer} | ({} if state is None else {STATE_PROPERTY: state})

    def _require_columns(self, table: Table) -> None:
        is_partitioned = not all(spec.is_unpartitioned() for spec in self.table.specs().values())
        if is_partitioned or [field.name for field in self.table.schema().fields] != [column.name for column in table.columns]:
            raise ConnectError(
                f"the Iceberg table {self._name} is partitioned, or its columns were altered. Drop it, and it is copied again"
            )

    def _commit_files(self, state: str | None, *, truncates: bool) -> None:
        for _ in range(ATTEMPTS_MAX):
            properties = self._properties(state)
            changes = self._without_all_files() if truncates else self._write_files()
            if commit_snapshot(self.table, changes, {}, properties):
                self._expected = self._marks()
                return
            changes.discard(self.table)
        raise RetriableError(f"{ATTEMPTS_MAX} commits to {self._name} in a row lost to other writers")

    def _without_all_files(self) -> FileChanges:
        files = [file for task in self.table.scan().plan_files() for file in (task.file, *task.delete_files)]
        return FileChanges(removed=list(dict.fromkeys(files)))

    def _write_files(self) -> FileChanges:
        table = self._definition
        assert table is not None, "there are buffered changes"
        self._require_columns(table)
        arrow, changes = ArrowRows(table), FileChanges()
        keys = {
            table.columns[position].name: arrow.array(position, [key[index] for key in self._positions])
            for index, position in enumerate(table.key_positions)
            if table.columns[position].type.kind not in ("list", "float")
        }
        for task in self.table.scan(_key_range(table, keys)).plan_files():
            self._delete_replaced(table, task, keys, changes)
        latest = sorted(position for position in self._positions.values() if position is not None)
        changes.added += write_rows(self.table, pa.concat_tables(self._rows).take(pa.array(latest, pa.int64())))
        return changes

    def _delete_replaced(self, table: Table, task: FileScanTask, keys: Mapping[str, pa.Array], changes: FileChanges) -> None:
        """Arrow finds the rows that match in each of the `keys` columns, and only those are compared as whole keys."""
        stored = read_rows(self.table, FileScanTask(task.file), *table.key)
        deleted = read_deletes(self.table, task)
        positions = live_matches(stored, keys, deleted)
        candidates = _keys([stored[name].take(positions) for name in table.key])
        replaced = [position for position, key in zip(positions.to_pylist(), candidates, strict=True) if key in self._positions]
        delete_rows(self.table, task, deleted, replaced, changes)


def _keys(columns: Sequence[pa.Array | pa.ChunkedArray]) -> Iterator[Key]:
    """Hashable keys, among which NaN equals itself."""
    parts = []
    for column in columns:
        is_plain = not (pa.types.is_floating(column.type) or pa.types.is_nested(column.type))
        parts.append(values_of(column) if is_plain else list(map(_hashable, values_of(column))))
    return zip(*parts, strict=True)


def _hashable(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(map(_hashable, value))
    return value if value == value else "NaN"


def _storable_keys(table: Table, arrow: ArrowRows, keys: Sequence[Key]) -> list[Key]:
    """The row of any other key was rejected, so there is nothing to delete."""
    try:
        return list(_keys([arrow.array(position, [key[index] for key in keys]) for index, position in enumerate(table.key_positions)]))
    except ValueError:
        return [] if len(keys) == 1 else [stored for key in keys for stored in _storable_keys(table, arrow, [key])]


def _key_range(table: Table, keys: Mapping[str, pa.Array]) -> expressions.BooleanExpression:
    """Skips the files whose bounds exclude all keys, so that a first copy in key order reads none."""
    condition: expressions.BooleanExpression = expressions.AlwaysTrue()
    for column in table.key_columns:
        if column.type.kind in ("int", "string", "uuid") and not keys[column.name].null_count:
            bounds, field = pc.min_max(keys[column.name]).as_py(), expressions.Reference(column.name)
            condition &= expressions.GreaterThanOrEqual(field, bounds["min"]) & expressions.LessThanOrEqual(field, bounds["max"])
    return condition
