"""A portal is a bound statement and the unread part of its result. SQL cursors are portals too."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, final

from odradek.sql.language.dialect import KSQLDB, Dialect
from odradek.sql.language.syntax.expressions import Expression, Literal
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BOOLEAN, BYTES, STRING, Row
from odradek.sql.results import Rows
from odradek.sql.serving.postgres.commands import CatalogQuery, Command
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.messages import DATA_EXCEPTION, LIMIT_EXCEEDED, NOT_SUPPORTED, PROTOCOL_VIOLATION, PostgresError
from odradek.sql.serving.postgres.wire.result_values import (
    ENCODING_ERRORS,
    Encoder,
    TimeOutsideDay,
    column_encoder,
    column_name,
    result_type,
)
from odradek.sql.sqlstates import DATETIME_OVERFLOW

# Fewer rows are encoded faster one by one.
_ROWS_BY_COLUMN_MIN: Final = 4
# PostgreSQL's limit.
COLUMNS_MAX: Final = 1664
# Clients parse any text as a value of these types, so they would not notice that a column's type has changed.
_LENIENT_IN_TEXT: Final = (BOOLEAN, BYTES)


@final
@dataclass(frozen=True, slots=True)
class Prepared:
    """`command` is None for an empty statement. `text` is all that the client sent, to which error positions refer."""

    text: str
    command: Command | None
    # The type of each parameter, and the numbers of those whose type was inferred.
    oids: list[int] = field(default_factory=list)
    inferred: frozenset[int] = frozenset()
    # The columns of the latest Describe. Clients keep them, and decode later results with them.
    described: list[Column] = field(default_factory=list, compare=False)
    # The names of the parameters' types in PREPARE.
    declared_types: tuple[str, ...] = ()


@final
@dataclass(slots=True, eq=False)
class Portal:
    prepared: Prepared
    values: Sequence[Expression] = ()
    formats: Sequence[bool] = ()
    size_bytes: int = 0
    # A held cursor outlives its transaction.
    is_held: bool = False
    # The result, once the statement has started. `tag` is None if the tag is the number of rows.
    is_started: bool = False
    rows: Rows | None = None
    tag: str | None = None
    # The wait that follows a change. Unlike the change itself, it can be interrupted.
    finish: Callable[[], Awaitable[None]] | None = None
    unread: deque[Row] = field(default_factory=deque)

    @property
    def holds_resources(self) -> bool:
        return self.rows is not None and self.rows.complete is None and bool(self.rows.on_close)

    async def close(self) -> None:
        self.unread.clear()
        if self.rows is not None:
            await self.rows.close()


def each_format(formats: Sequence[bool], count: int) -> Sequence[bool]:
    """Expand a list of format codes, in which none means text and one applies to all values."""
    if len(formats) > 1 and len(formats) != count:
        raise PostgresError(PROTOCOL_VIOLATION, f"the bind message has {len(formats)} formats for {count} values")
    return formats if len(formats) > 1 else [any(formats)] * count


def row_description(columns: Sequence[Column] | None, dialect: Dialect, formats: Sequence[bool] = ()) -> bytes:
    """Describe a result, or report that the statement has none."""
    if not columns:
        return messages.message(b"n")
    if len(columns) > COLUMNS_MAX:
        raise PostgresError(LIMIT_EXCEEDED, f"a result can have at most {COLUMNS_MAX} columns")
    fields = []
    for column, is_binary in zip(columns, each_format(formats, len(columns)), strict=True):
        mapped = result_type(column, dialect)
        fields.append((column_name(column, dialect), mapped.oid, mapped.size, mapped.modifier, is_binary))
    return messages.row_description(fields)


def check_as_described(portal: Portal, columns: Sequence[Column]) -> None:
    """Fail if the client would misread the rows. The columns of a topic are inferred again for each execution."""
    described = portal.prepared.described
    if isinstance(portal.prepared.command, CatalogQuery) and portal.rows is not None and portal.rows.complete == []:
        # Such a query may have been answered without computing its types.
        return
    # A column that only a NULL parameter fills is a STRING, whatever the parameter's type.
    has_null = any(isinstance(value, Literal) and value.value is None for value in portal.values)
    if described and (
        [one.name for one in described] != [one.name for one in columns]
        or any(
            (is_binary or old.type in _LENIENT_IN_TEXT or new.type == BYTES)
            and result_type(old, KSQLDB).oid != result_type(new, KSQLDB).oid
            and not (has_null and new.type == STRING)
            for old, new, is_binary in zip(described, columns, each_format(portal.formats, len(columns)), strict=True)
        )
    ):
        raise PostgresError(NOT_SUPPORTED, "cached plan must not change result type", hint="Prepare the statement again.")


def values_encoder(columns: Sequence[Column], dialect: Dialect, formats: Sequence[bool]) -> Callable[[Row], list[bytes | None]]:
    encoders = _encoders(columns, dialect, formats)

    def encode(row: Row) -> list[bytes | None]:
        try:
            return [None if value is None else encode_value(value) for encode_value, value in zip(encoders, row, strict=True)]
        except ENCODING_ERRORS:
            raise _out_of_range(columns, encoders, row) from None

    return encode


def rows_encoder(columns: Sequence[Column], dialect: Dialect, formats: Sequence[bool]) -> Callable[[Sequence[Row]], bytes]:
    """Return the function that gives the DataRow messages of a few rows. Working by columns, it halves the cost of a row."""
    values_of = values_encoder(columns, dialect, formats)
    encoders = _encoders(columns, dialect, formats)

    def encode(rows: Sequence[Row]) -> bytes:
        if len(rows) >= _ROWS_BY_COLUMN_MIN and encoders:
            # For a value that is out of range, the encoder of rows raises the client's error.
            with suppress(*ENCODING_ERRORS):
                return messages.data_rows_of_columns(list(map(_encoded_column, encoders, zip(*rows, strict=True))))
        return b"".join([messages.data_row(values_of(row)) for row in rows])

    return encode


def _encoders(columns: Sequence[Column], dialect: Dialect, formats: Sequence[bool]) -> list[Encoder]:
    described = zip(columns, each_format(formats, len(columns)), strict=True)
    return [column_encoder(column, dialect, is_binary=is_binary) for column, is_binary in described]


def _encoded_column(encode: Encoder, values: Sequence[Any]) -> list[bytes | None]:
    return [None if value is None else encode(value) for value in values]


def _out_of_range(columns: Sequence[Column], encoders: Sequence[Callable[[Any], bytes]], row: Row) -> PostgresError:
    names = []
    for column, encode_value, value in zip(columns, encoders, row, strict=True):
        try:
            if value is not None:
                encode_value(value)
        except TimeOutsideDay:
            message = (
                f"the column {column.standard_name} has a time that is negative or after 24:00:00, which PostgreSQL's time cannot hold"
            )
            return PostgresError(DATETIME_OVERFLOW, message, hint="Cast it to interval or text.")
        except ENCODING_ERRORS:
            names.append(column.name)
    hint = (
        "For a year outside 1 to 9999, omit the row with WHERE, or list the column in its source's TEXT COLUMNS. "
        "Cast any other value to STRING."
    )
    return PostgresError(DATA_EXCEPTION, f"a value is out of range for its PostgreSQL type, in {', '.join(names)}", hint=hint)
