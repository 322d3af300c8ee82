"""Reads the result of a query with COPY, whose text format has the same values as pgoutput."""

from __future__ import annotations

import re
import selectors
import time
from collections.abc import Sequence
from typing import Any, Final

import psycopg
from psycopg import pq

from odradek.connect.cdc.common.column_chunks import CHUNK_BYTES_MAX, CHUNK_S_MAX, TableBusy
from odradek.connect.cdc.common.incremental import UnreadableTable

# Connection errors, conflicts, exhausted resources, a timeout or shutdown, and a lock that is not available.
_TRANSIENT_STATES: Final = ("08", "40", "53", "57", "55P03")
# Rows are split in pieces of about this size, whose cells stay in the CPU's cache.
SPLIT_BYTES: Final = 128 << 10
_NULL: Final = "\\N"
# COPY TO writes no octal or hexadecimal escapes.
_ESCAPE: Final = re.compile(r"\\(.)")
_ESCAPED: Final = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\"}


def copy_out(connection: psycopg.Connection[Any], query: str, parameters: Sequence[object]) -> tuple[bytearray, bool]:
    """The rows, and whether they are complete. If they are not, the connection must be closed.

    It blocks. Raises TableBusy and UnreadableTable.
    """
    try:
        statement = psycopg.ClientCursor(connection).mogrify(f"COPY ({query}) TO STDOUT", parameters)
        _check(connection.pgconn.exec_(statement.encode()))
        return _read_rows(connection.pgconn)
    except psycopg.OperationalError as error:
        raise TableBusy(str(error).partition("\n")[0]) from error


def _read_rows(libpq: pq.abc.PGconn) -> tuple[bytearray, bool]:
    """psycopg's `Copy` costs several times as much per row."""
    data, end_s = bytearray(), time.monotonic() + CHUNK_S_MAX
    with selectors.DefaultSelector() as selector:
        selector.register(libpq.socket, selectors.EVENT_READ)
        while True:
            size, row = libpq.get_copy_data(1)
            if size > 0:
                data += row
            elif size < 0:
                while (result := libpq.get_result()) is not None:
                    _check(result)
                return data, True
            elif len(data) >= CHUNK_BYTES_MAX or (data and time.monotonic() >= end_s):
                return data, False
            else:
                selector.select(CHUNK_S_MAX)
                libpq.consume_input()


def _check(result: pq.abc.PGresult) -> None:
    if result.status in (pq.ExecStatus.COPY_OUT, pq.ExecStatus.COMMAND_OK):
        return
    state = (result.error_field(pq.DiagnosticField.SQLSTATE) or b"08").decode()
    reason = result.get_error_message().partition("\n")[0]
    raise TableBusy(reason) if state.startswith(_TRANSIENT_STATES) else UnreadableTable(reason)


def columns_of(data: bytearray, width: int) -> list[Sequence[str | None]]:
    """Split whole rows with `width` values each."""
    columns: list[list[str | None]] = [[] for _ in range(width)]
    start = 0
    while start < len(data):
        end = data.find(b"\n", start + SPLIT_BYTES) + 1 or len(data)
        text = data[start:end].decode()
        cells = text.replace("\n", "\t").split("\t")
        has_escapes = "\\" in text
        for index, column in enumerate(columns):
            values = cells[index:-1:width]
            column.extend(_unescaped(values) if has_escapes else values)
        start = end
    return [*columns]


def _unescaped(column: list[str]) -> Sequence[str | None]:
    if "\\" not in "".join(column):
        return column
    return [_value(cell) if "\\" in cell else cell for cell in column]


def _value(cell: str) -> str | None:
    return None if cell == _NULL else _ESCAPE.sub(lambda escape: _ESCAPED[escape[1]], cell)
