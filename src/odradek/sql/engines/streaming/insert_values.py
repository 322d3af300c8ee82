"""INSERT INTO ... VALUES."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.narrow_types import narrowing
from odradek.sql.errors import FormatError, NotFound, Position, SqlError, nearest
from odradek.sql.language.analysis.scopes import required_type, scope_of
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import PSEUDO_NAMES, ROWTIME, Source
from odradek.sql.language.codegen.compiler import constant_value
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.expressions.coercion import CoercionError
from odradek.sql.language.formats.protobuf_nulls import check_nulls, may_lose_nulls
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, walk
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.parameters import with_fixed_clock
from odradek.sql.language.syntax.statements import InsertValues
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DATE, STRING, TIME, TIMESTAMP, ArrayType, MapType, SqlType, StructType, backquoted

_OMITTED: Final = object()
_TIME_FORMATS: Final[dict[SqlType, str]] = {
    TIMESTAMP: ". Timestamp format must be yyyy-mm-ddThh:mm:ss[.S]",
    TIME: ". Time format must be hh:mm:ss[.S]",
    DATE: ". Date format must be yyyy-mm-dd",
}


class NullKey(SqlError):
    """A row has no value for its table's primary key, or for a column that is NOT NULL."""


class InsertRecord(NamedTuple):
    """`timestamp` is None unless the row sets ROWTIME."""

    topic: str
    key: bytes | None
    value: bytes | None
    timestamp: int | None


def insert_records(statement: InsertValues, catalog: Catalog, env: Environment) -> list[InsertRecord]:
    """Return one record for each row. If any row is invalid, none is returned."""
    source = writable_source(statement.name, catalog, statement.position)
    try:
        encode = row_encoder(source, env)
        functions = env.functions.with_settings(env.settings)
        statement = with_fixed_clock(statement, time.time_ns() // 1000) if functions.dialect.is_standard else statement
        return [encode(constant_row(source, statement.columns, row, functions)) for row in statement.rows]
    except SqlError as error:
        error.message = f"Failed to insert values into '{source.name}'. {error.message}"
        raise


def writable_source(name: str, catalog: Catalog, position: Position | None = None) -> Source:
    source = catalog.sources.get(name)
    if source is None:
        raise NotFound(name, f"Cannot insert values into an unknown stream/table: {backquoted(name)}", position, catalog.suggestion(name))
    if source.window is not None:
        raise SqlError("Cannot insert values into windowed stream/table!", position)
    if source.is_read_only:
        raise SqlError(f"Cannot insert values into read-only {source.noun}: {name}", position)
    catalog.check_topic_owner(name)
    return source


def constant_row(
    source: Source, names: Sequence[str], expressions: Sequence[Expression], functions: Functions, extra: Sequence[Column] = ()
) -> dict[str, Any]:
    """Evaluate a VALUES list. Without names it gives the key columns and then the value columns. `extra` columns may be named too."""
    schema = source.schema
    headers = [column.name for column in schema.headers if column not in extra and (not names or column.name in names)]
    if headers:
        raise SqlError(f"Cannot insert into HEADER columns: {', '.join(headers)}")
    names = names or [column.name for column in (source.view.columns if source.view else (*schema.keys, *schema.values))]
    if len(names) != len(expressions):
        raise SqlError(
            f"Expected a value for each column. Expected Columns: [{', '.join(map(backquoted, names))}]. "
            f"Got [{', '.join(map(format_expression, expressions))}]"
        )
    columns = {column.name: column for column in (*schema.columns, ROWTIME, *extra)}
    row: dict[str, Any] = {}
    for name, expression in zip(names, expressions, strict=True):
        if name not in columns:
            if name in PSEUDO_NAMES:
                raise SqlError(f"Inserting into column {backquoted(name)} is not allowed.")
            raise SqlError(f"Column name {backquoted(name)} does not exist.", hint=nearest(name, columns))
        if name in row:
            raise SqlError(f"Column {backquoted(name)} is listed twice.")
        row[name] = _constant(expression, columns[name], functions)
        if (
            row[name] is None
            and functions.dialect.is_standard
            and source.kind == "TABLE"
            and not source.view
            and columns[name].part == "key"
        ):
            raise NullKey(f"The primary key column {backquoted(name)} cannot be NULL.", expression.position)
    return row


def _constant(expression: Expression, column: Column, functions: Functions) -> Any:
    if any(isinstance(node, ColumnRef) for node in walk(expression)):
        raise SqlError(
            f"Unsupported column reference in insert value: {format_expression(expression)}",
            expression.position,
            "Strings are written in single quotes.",
        )
    try:
        value = constant_value(expression, functions, column.type)
    except CoercionError as error:
        advice = _TIME_FORMATS.get(column.type, "") if error.source == STRING else ""
        given = "NULL" if error.source is None else error.source.base
        shown = str(error.value).lower() if isinstance(error.value, bool) else error.value
        raise SqlError(
            f"Expected type {column.type} for field {backquoted(column.name)} but got {given}({shown}){advice}", expression.position
        ) from None
    if isinstance(value, dict | list):
        _check_fields(required_type(expression, scope_of((), functions)), column.type, column.name, expression.position)
    return value


def _check_fields(given: SqlType, declared: SqlType, column: str, position: Position | None) -> None:
    """Reject a struct field that the column lacks, because the conversion to the column's type drops it."""
    if isinstance(given, ArrayType) and isinstance(declared, ArrayType):
        _check_fields(given.item, declared.item, column, position)
    elif isinstance(given, MapType) and isinstance(declared, MapType):
        _check_fields(given.key, declared.key, column, position)
        _check_fields(given.value, declared.value, column, position)
    elif isinstance(given, StructType) and isinstance(declared, StructType):
        fields = {field.name: field.type for field in declared.fields}
        for field in given.fields:
            if field.name not in fields:
                raise SqlError(
                    f"Field {backquoted(field.name)} does not exist in column {backquoted(column)}. Expected type {declared}.",
                    position,
                    nearest(field.name, fields),
                )
            _check_fields(field.type, fields[field.name], column, position)


def row_encoder(source: Source, env: Environment) -> Callable[[Mapping[str, Any]], InsertRecord]:
    """Return the function from run-time values by column name, optionally with ROWTIME, to a record. Absent columns are null."""
    keys, values, topic = source.schema.keys, source.schema.values, source.topic
    write_key = env.formats.writer(source.key_format, keys, topic, True, use_latest=True) if keys else None
    write_value = env.formats.writer(source.value_format, values, topic, False, use_latest=True)
    required = [column for column in source.schema.columns if column.is_required]
    narrowings = {column.name: narrowing(column) for column in source.schema.columns if column.narrow_type and source.is_plain_table}
    check_key, check_value = _null_check(source, env, is_key=True), _null_check(source, env, is_key=False)

    def encode(row: Mapping[str, Any]) -> InsertRecord:
        if source.kind == "TABLE" and (missing := [key.name for key in keys if key.name not in row]):
            raise SqlError(f"Value for primary key column(s) {', '.join(missing)} is required for tables")
        for column in required:
            if row.get(column.name) is None:
                raise NullKey(f'The column "{column.standard_name}" is NOT NULL, but the row has no value for it.')
        if narrowings:
            row = {**row, **{name: narrow(row[name]) for name, narrow in narrowings.items() if row.get(name) is not None}}
        timestamp = row.get(ROWTIME.name)
        if timestamp is not None and timestamp < 0:
            raise SqlError(f"Invalid timestamp: {timestamp}. Timestamp should always be non-negative or null.")
        key = tuple([row.get(column.name) for column in keys])
        try:
            key_bytes = None if write_key is None else write_key(key)
        except FormatError as error:
            raise FormatError(f"Could not serialize key: {error.message}") from error
        try:
            value_bytes = write_value(tuple([row.get(column.name) for column in values]))
        except FormatError as error:
            raise FormatError(f"Could not serialize value: {error.message}") from error
        if check_key is not None:
            check_key(row, key_bytes)
        if check_value is not None:
            check_value(row, value_bytes)
        return InsertRecord(topic, key_bytes, value_bytes, timestamp)

    return encode


def _null_check(source: Source, env: Environment, *, is_key: bool) -> Callable[[Mapping[str, Any], bytes | None], None] | None:
    """Only a stated NULL is checked. An omitted column gets its field's default, as it would get a column's DEFAULT."""
    spec, columns = (source.key_format, source.schema.keys) if is_key else (source.value_format, source.schema.values)
    if not (may_lose_nulls(spec) and Dialect.of(env.settings).is_standard):
        return None
    read = env.formats.reader(spec, columns, source.topic, is_key)
    return lambda row, data: check_nulls([row.get(column.name, _OMITTED) for column in columns], data, read, columns)
