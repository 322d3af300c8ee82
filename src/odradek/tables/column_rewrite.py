"""Gives fields of an Iceberg table's `value` wider types. Iceberg cannot turn a long into a double, so every data file is rewritten.

One commit replaces the fields and the files, so a reader sees all rows in the old type or in the new one. After a commit of another writer,
only the files that it has changed are rewritten again.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from typing import Final

import pyarrow as pa
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.io.pyarrow import _pyarrow_to_schema_without_ids
from pyiceberg.manifest import DataFile, FileFormat
from pyiceberg.schema import Schema, assign_fresh_schema_ids
from pyiceberg.table import FileScanTask, Table
from pyiceberg.table.update import AddSchemaUpdate, AssertCurrentSchemaId, SetCurrentSchemaUpdate
from pyiceberg.types import StructType

from odradek.base.errors import OdradekError
from odradek.tables.data_files import delete_files, exclusive_deletes, read_rows, write_rows
from odradek.tables.orphan_files import CLEANUP_PROPERTY
from odradek.tables.snapshots import FileChanges, commit_snapshot
from odradek.tables.table_positions import offsets_summary
from odradek.tables.wider_arrays import widened_array

_VALUE: Final = "value"
ATTEMPTS_MAX: Final = 20


def rewrite_fields(table: Table, fields: Sequence[pa.Field], on_progress: Callable[[], None]) -> None:
    """Replace the fields with these names. `table` is current afterwards.

    Raises:
        NumberChanges: a stored number does not fit its new type. The table is unchanged.
        OdradekError: no type can replace that of a field.
        CommitFailedException: another writer has changed the schema, or keeps changing the files.
    """
    schema_id, cleanup = table.metadata.current_schema_id, table.properties.get(CLEANUP_PROPERTY)
    # By the path of a data file and those of its delete files.
    rewritten: dict[tuple[str, frozenset[str]], list[DataFile]] = {}
    referenced: set[str] = set()
    try:
        for _ in range(ATTEMPTS_MAX):
            # A cleanup may have deleted the new files as orphans.
            if (table.metadata.current_schema_id, table.properties.get(CLEANUP_PROPERTY)) != (schema_id, cleanup):
                break
            staged, tasks = _with_fields(table, fields), _readable_files(table, fields)
            for task in tasks:
                if _identity(task) not in rewritten:
                    rewritten[_identity(task)] = write_rows(staged, _converted(read_rows(table, task), fields), replaced=task.file)
                    on_progress()
            changes = FileChanges(
                added=[file for task in tasks for file in rewritten[_identity(task)]],
                removed=[file for task in tasks for file in (task.file, *exclusive_deletes(task))],
                is_compaction=True,
                updates=(AddSchemaUpdate(schema=staged.schema()), SetCurrentSchemaUpdate(schema_id=-1)),
                requirements=(AssertCurrentSchemaId(current_schema_id=schema_id),),
            )
            # Unless the commit is known to have failed, only `orphan_files` may delete its files.
            referenced_before, referenced = referenced, referenced | {file.file_path for file in changes.added}
            is_committed = commit_snapshot(staged, changes, offsets_summary(table), {})
            table.metadata, table.metadata_location = staged.metadata, staged.metadata_location
            if is_committed:
                return
            if not changes.is_in_doubt:
                referenced = referenced_before
        raise CommitFailedException("other writers have changed the table while its columns were widened")
    finally:
        delete_files(table, {file.file_path for files in rewritten.values() for file in files} - referenced)


def _identity(task: FileScanTask) -> tuple[str, frozenset[str]]:
    return task.file.file_path, frozenset(file.file_path for file in task.delete_files)


def _readable_files(table: Table, fields: Sequence[pa.Field]) -> list[FileScanTask]:
    """Raises OdradekError unless the fields can be replaced."""
    arranging = [part.source_id for order in (*table.specs().values(), table.sort_order()) for part in order.fields]
    paths = [f"{table.schema().find_column_name(field_id)}." for field_id in arranging]
    if any(path.startswith(f"{_VALUE}.{field.name}.") for path in paths for field in fields):
        raise _cannot_rewrite(table, fields, "the table is or was partitioned or sorted by it")
    tasks = list(table.scan().plan_files())
    if any(task.file.file_format != FileFormat.PARQUET for task in tasks):
        raise _cannot_rewrite(table, fields, "the table has files in another format than Parquet")
    return tasks


def _cannot_rewrite(table: Table, fields: Sequence[pa.Field], reason: str) -> OdradekError:
    columns = ", ".join(f"{_VALUE}.{field.name}" for field in fields)
    return OdradekError(
        f"new records need a wider type for {columns} of {'.'.join(table.name())}, but {reason}: "
        "set odradek.iceberg.table to an unused name, and the node fills that table from the start of the log"
    )


def _with_fields(table: Table, fields: Sequence[pa.Field]) -> Table:
    """Return the table as it would be with the new schema. The fields keep their positions, and get new ids."""
    metadata, schema = table.metadata, table.schema()
    new_ids = count(metadata.last_column_id + 1)
    converted = assign_fresh_schema_ids(_pyarrow_to_schema_without_ids(pa.schema(fields)), partial(next, new_ids))
    replacements = {field.name: field for field in converted.fields}
    value = schema.find_field(_VALUE)
    value_type = StructType(*(replacements.get(field.name, field) for field in value.field_type.fields))
    columns = [value.model_copy(update={"field_type": value_type}) if column is value else column for column in schema.fields]
    schema_id = max(known.schema_id for known in metadata.schemas) + 1
    widened = Schema(*columns, schema_id=schema_id, identifier_field_ids=schema.identifier_field_ids)
    staged = copy.copy(table)
    staged.metadata = metadata.model_copy(update={"schemas": [*metadata.schemas, widened], "current_schema_id": schema_id})
    return staged


def _converted(rows: pa.Table, fields: Sequence[pa.Field]) -> pa.Table:
    wanted = {field.name: field.type for field in fields}
    column = rows.column(_VALUE)
    target = pa.struct([field.with_type(wanted.get(field.name, field.type)) for field in column.type])
    converted = pa.chunked_array([widened_array(chunk, target) for chunk in column.chunks], target)
    return rows.set_column(rows.schema.get_field_index(_VALUE), _VALUE, converted)
