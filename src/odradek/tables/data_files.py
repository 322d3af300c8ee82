"""Reads and writes single data files and position delete files of an Iceberg table. It does not compute partition values."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final
from uuid import uuid4

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyiceberg.io import OutputFile
from pyiceberg.io.fileformat import FileFormatFactory
from pyiceberg.io.pyarrow import bin_pack_arrow_table, pyarrow_to_schema, schema_to_pyarrow
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.schema import sanitize_column_names
from pyiceberg.table import FileScanTask, Table, TableProperties
from pyiceberg.typedef import Record

from odradek.tables.file_names import locations
from odradek.tables.projection import projected

# The field ids that the specification reserves for position delete files.
_PATH_ID: Final = 2147483546
_POSITION_ID: Final = 2147483545
_DELETES: Final = pa.schema(
    [
        pa.field("file_path", pa.dictionary(pa.int32(), pa.string()), nullable=False, metadata={"PARQUET:field_id": str(_PATH_ID)}),
        pa.field("pos", pa.int64(), nullable=False, metadata={"PARQUET:field_id": str(_POSITION_ID)}),
    ]
)


def target_file_bytes(table: Table) -> int:
    return int(table.properties.get(TableProperties.WRITE_TARGET_FILE_SIZE_BYTES, TableProperties.WRITE_TARGET_FILE_SIZE_BYTES_DEFAULT))


def write_rows(table: Table, rows: pa.Table, *, replaced: DataFile | None = None) -> list[DataFile]:
    """Write rows whose columns the table has. They are in the partition of the `replaced` file, or else the table is unpartitioned."""
    if not len(rows):
        return []
    source, target = pyarrow_to_schema(rows.schema, name_mapping=table.schema().name_mapping), sanitize_column_names(table.schema())
    files = []
    for batches in bin_pack_arrow_table(rows, target_file_bytes(table)):
        output = table.io.new_output(locations(table).new_data_location(f"{uuid4()}.parquet"))
        with FileFormatFactory.get(FileFormat.PARQUET).create_writer(output, target, table.properties) as writer:
            writer.write(pa.Table.from_batches([projected(one, source, target, has_field_ids=True) for one in batches]))
        files.append(_file_entry(table, DataFileContent.DATA, output, replaced, **writer.result().to_serialized_dict()))
    return files


def read_rows(table: Table, task: FileScanTask, *columns: str) -> pa.Table:
    """Read some or all columns of the current schema from a Parquet file, in the file's order, and apply the task's delete files."""
    target = table.schema().select(*columns) if columns else table.schema()
    with table.io.new_input(task.file.file_path).open() as stream:
        file = pq.ParquetFile(stream, pre_buffer=True, coerce_int96_timestamp_unit="us")
        source, wanted = pyarrow_to_schema(file.schema_arrow, table.name_mapping()), {one.field_id for one in target.fields}
        batches = file.iter_batches(columns=[one.name for one in source.fields if one.field_id in wanted])
        parts = [projected(one, source, target, has_field_ids=False) for one in batches]
    rows = pa.Table.from_batches(parts, None if parts else schema_to_pyarrow(target, include_field_ids=False))
    return rows.filter(pc.invert(pc.is_in(pa.arange(0, len(rows)), read_deletes(table, task)))) if task.delete_files else rows


def read_deletes(table: Table, task: FileScanTask) -> pa.Array:
    """The positions of a data file's deleted rows."""
    chunks: list[pa.Array] = []
    for file in task.delete_files:
        with table.io.new_input(file.file_path).open() as stream:
            found = pq.read_table(stream, columns=["pos"], filters=[("file_path", "=", task.file.file_path)], read_dictionary=["file_path"])
        chunks += found.column("pos").chunks
    return pa.chunked_array(chunks, pa.int64()).unique()


def write_deletes(table: Table, data_file: DataFile, positions: pa.Array) -> DataFile:
    """Write a delete file for one data file."""
    paths = pa.DictionaryArray.from_arrays(pa.repeat(pa.scalar(0, pa.int32()), len(positions)), [data_file.file_path])
    output = table.io.new_output(locations(table).new_data_location(f"{uuid4()}-deletes.parquet"))
    with output.create() as stream:
        rows = pa.Table.from_arrays([paths, positions.sort()], schema=_DELETES)
        pq.write_table(rows, stream, compression="zstd", use_dictionary=["file_path"], store_schema=False)
    # Equal bounds tell readers that no other data file needs this file.
    bounds = {_PATH_ID: data_file.file_path.encode()}
    statistics = {"record_count": len(positions), "lower_bounds": bounds, "upper_bounds": bounds}
    return _file_entry(table, DataFileContent.POSITION_DELETES, output, None, **statistics)


def _file_entry(table: Table, content: DataFileContent, output: OutputFile, replaced: DataFile | None, **statistics: object) -> DataFile:
    file = DataFile.from_args(
        content=content,
        file_path=output.location,
        file_format=FileFormat.PARQUET,
        partition=Record() if replaced is None else replaced.partition,
        file_size_in_bytes=len(output),
        **statistics,
    )
    file.spec_id = table.spec().spec_id if replaced is None else replaced.spec_id
    return file


def exclusive_deletes(task: FileScanTask) -> list[DataFile]:
    """The task's delete files that apply to no other data file."""
    path = task.file.file_path.encode()
    return [one for one in task.delete_files if (one.lower_bounds or {}).get(_PATH_ID) == path == (one.upper_bounds or {}).get(_PATH_ID)]


def delete_files(table: Table, paths: Iterable[str]) -> None:
    """Delete files that nothing references. Another writer may have been faster."""
    for path in paths:
        with suppress(FileNotFoundError):
            table.io.delete(path)
