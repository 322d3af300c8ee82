"""Gives fields of an Iceberg table's `value` wider number types. Iceberg cannot turn a long into a double, so every data file is rewritten.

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

from odradek.tables.data_files import delete_files, exclusive_deletes, read_rows, write_rows
from odradek.tables.orphan_files import CLEANUP_PROPERTY
from odradek.tables.snapshots import FileChanges, commit_snapshot
from odradek.tables.table_positions import offsets_summary

_VALUE: Final = "value"
ATTEMPTS_MAX: Final = 20


class CannotRewrite(Exception):
    """A stored number would change in the new type, or the table has files that only other engines can rewrite."""


def rewrite_fields(table: Table, fields: Sequence[pa.Field], on_progress: Callable[[], None]) -> None:
    """Replace the fields with these names. `table` is current afterwards.

    Raises:
        CannotRewrite: the table is unchanged.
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
            staged, tasks = _with_fields(table, fields), _readable_files(table)
            for task in tasks:
                if _identity(task) not in rewritten:
                    rewritten[_identity(task)] = write_rows(staged, _converted(read_rows(table, task), fields))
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


def _readable_files(table: Table) -> list[FileScanTask]:
    if not all(spec.is_unpartitioned() for spec in table.specs().values()):
        raise CannotRewrite("the table is partitioned")
    tasks = list(table.scan().plan_files())
    if any(task.file.file_format != FileFormat.PARQUET for task in tasks):
        raise CannotRewrite("the table has files in another format than Parquet")
    return tasks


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
    try:
        # A double becomes the decimal that it prints as. Both casts fail unless the value stays the same.
        converted = column.cast(_text_before_decimals(column.type, target)).cast(target)
    except pa.ArrowInvalid as error:
        raise CannotRewrite("an earlier number does not fit the wider type") from error
    return rows.set_column(rows.schema.get_field_index(_VALUE), _VALUE, converted)


def _text_before_decimals(source: pa.DataType, target: pa.DataType) -> pa.DataType:
    if pa.types.is_struct(target):
        return pa.struct([field.with_type(_text_before_decimals(source.field(field.name).type, field.type)) for field in target])
    if pa.types.is_list(target) or pa.types.is_large_list(target):
        return pa.list_(_text_before_decimals(source.value_type, target.value_type))
    return pa.string() if pa.types.is_decimal(target) and source != target else target
