"""Writes a result as Parquet, with the types of the library's `to_arrow`. This module needs pyarrow.

Some types depend on all values of a column, such as the scale of a `numeric`. Such a result waits in a temporary file until its last row.
"""

from __future__ import annotations

import io
from collections.abc import Buffer, Iterator, Sequence
from contextlib import contextmanager
from datetime import tzinfo
from typing import IO, Final, final

import pyarrow as pa

from odradek.console.errors import Failure
from odradek.sql.engines.duck.arrow_results import from_rows, result_schema, result_table
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTERVAL, NUMERIC, TIME_US, Row, nested_types
from odradek.tables.parquet_file import ParquetStream

SPOOL_BYTES_MAX: Final = 4 << 30


@final
class _Output(io.RawIOBase):
    """The bytes that have been written since the last `take`."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, data: Buffer) -> int:
        self._parts.append(bytes(data))
        return len(self._parts[-1])

    def take(self) -> bytes:
        parts, self._parts = self._parts, []
        return b"".join(parts)


@final
class ParquetResultFile:
    """Implements `ResultFile`. `spool` is an empty temporary file."""

    def __init__(self, columns: Sequence[Column], zone: tzinfo, spool: IO[bytes]) -> None:
        self._columns, self._zone, self._spool = columns, zone, spool
        self._output = _Output()
        self._is_spooled = any(column.type in (NUMERIC, INTERVAL) or TIME_US in nested_types(column.type) for column in columns)
        self._spool_writer = pa.ipc.new_stream(spool, result_schema(columns)) if self._is_spooled else None
        # For each column, the types that its batches have needed.
        self._types: list[set[pa.DataType]] = [set() for _ in columns]
        self._stream: ParquetStream | None = None

    def write(self, rows: Sequence[Row]) -> bytes:
        with _reported():
            table = from_rows(rows, self._columns)
            typed = result_table([table], self._columns, self._zone)
            if self._spool_writer is None:
                self._opened(typed.schema).write(typed)
                return self._output.take()
            for types, array in zip(self._types, typed.columns, strict=True):
                if array.null_count < len(array):
                    types.add(array.type)
            self._spool_writer.write_table(table)
        if self._spool.tell() > SPOOL_BYTES_MAX:
            detail = (
                "Cast its numeric columns to a fixed scale, such as numeric(38, 2), and its times and intervals to text, or choose CSV."
            )
            raise Failure(f"The result needs more than {SPOOL_BYTES_MAX >> 30} GiB of temporary disk space", detail)
        return b""

    def finish(self) -> Iterator[bytes]:
        with _reported():
            schema = self._schema()
            stream = self._opened(schema)
            if self._spool_writer is not None:
                self._spool_writer.close()
                self._spool.seek(0)
                for batch in pa.ipc.open_stream(self._spool):
                    stream.write(self._with_types(pa.table(batch), schema))
                    yield self._output.take()
            stream.finish({})
            yield self._output.take()

    def _opened(self, schema: pa.Schema) -> ParquetStream:
        if self._stream is None:
            self._stream = ParquetStream(self._output, schema)
        return self._stream

    def _schema(self) -> pa.Schema:
        plain, empty = result_schema(self._columns), result_table([], self._columns, self._zone).schema
        fields = zip(plain, empty, self._types, strict=True)
        return pa.schema([_common_field(field, types) if types else default for field, default, types in fields])

    def _with_types(self, table: pa.Table, schema: pa.Schema) -> pa.Table:
        typed = result_table([table], self._columns, self._zone)
        columns = zip(table.columns, typed.columns, schema, strict=True)
        return pa.table([plain if plain.type == field.type else array.cast(field.type) for plain, array, field in columns], schema=schema)


def _common_field(plain: pa.Field, types: set[pa.DataType]) -> pa.Field:
    """Values that have no common type stay text, which is exact."""
    try:
        schemas = [pa.schema([plain.with_type(arrow_type)]) for arrow_type in types]
        return pa.unify_schemas(schemas, promote_options="permissive").field(0)
    except pa.ArrowException:
        if plain.type != pa.string():
            raise
        return plain


@contextmanager
def _reported() -> Iterator[None]:
    try:
        yield
    except (pa.ArrowException, OverflowError) as error:
        raise Failure("Parquet cannot store this result", f"{error}\nCast the column to text, or choose CSV or JSON Lines.") from error
    except OSError as error:
        raise Failure(
            "The console cannot write a temporary file", f"{error.strerror or error}. Choose CSV or JSON Lines.", status=507
        ) from error
