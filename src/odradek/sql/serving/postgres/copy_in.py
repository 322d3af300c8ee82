"""Turns the data of COPY FROM STDIN into records."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, final

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.insert_values import InsertRecord, NullKey, row_encoder
from odradek.sql.errors import SqlError, nearest
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.model import ROWTIME, Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.tokens import scan
from odradek.sql.language.types.schema import Column
from odradek.sql.serving.postgres.commands import CopyIn, stored_name
from odradek.sql.serving.postgres.repeated_keys import RepeatedKeys
from odradek.sql.serving.postgres.system_catalog.catalog_relations import star_columns
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.copy_formats import BinaryReader, Fields, LineReader
from odradek.sql.serving.postgres.wire.messages import PostgresError
from odradek.sql.serving.postgres.wire.parameter_values import INVALID_VALUE_ERRORS, column_decoder


@final
class CopyLoader:
    """It can contact the schema registry, so it must not run on the event loop. Raises PostgresError and SqlError."""

    def __init__(self, command: CopyIn, source: Source, environment: Environment, dialect: Dialect) -> None:
        self.columns = _target_columns(source, command.columns)
        self._source = source
        self._reader = BinaryReader() if command.options.is_binary else LineReader(command.options)
        # A REAL column is a DOUBLE. In any other one, four bytes could as well be an integer.
        reals = {stored_name(name) for name, kind in pairwise(scan(source.statement)) if kind.key in ("REAL", "FLOAT4")}
        self._decoders = [
            column_decoder(one.type, dialect, is_binary=command.options.is_binary, is_real=one.name in reals) for one in self.columns
        ]
        self._encode = row_encoder(source, environment)
        self._keys = RepeatedKeys(source) if source.kind == "TABLE" and dialect.is_standard else None

    def records(self, data: bytes, *, is_last: bool) -> list[InsertRecord]:
        try:
            records = (self._encode(self._row(fields)) for fields in self._reader.rows(data, is_last=is_last))
            return list(records if self._keys is None else map(self._keys.checked, records))
        except (PostgresError, SqlError) as error:
            code, reason = (
                (error.code, str(error)) if isinstance(error, PostgresError) else (error.sqlstate or messages.DATA_EXCEPTION, error.message)
            )
            code = messages.NOT_NULL_VIOLATION if isinstance(error, NullKey) else code
            raise PostgresError(code, f"COPY failed at line {self._reader.line} and wrote no rows: {reason}", hint=error.hint) from None

    def _row(self, fields: Fields) -> dict[str, Any]:
        if len(fields) != len(self.columns):
            names = ", ".join(one.standard_name for one in self.columns)
            raise PostgresError(messages.BAD_COPY_FORMAT, f"expected {len(self.columns)} values ({names}), but found {len(fields)}")
        row = {}
        for column, decode, field in zip(self.columns, self._decoders, fields, strict=True):
            if field is None and column.part == "key" and self._source.kind == "TABLE":
                raise PostgresError(messages.NOT_NULL_VIOLATION, f'the primary key column "{column.standard_name}" is NULL')
            try:
                row[column.name] = None if field is None else decode(field)
            except INVALID_VALUE_ERRORS as error:
                raise PostgresError(messages.INVALID_TEXT, f'column "{column.standard_name}": {str(error)[:200]}') from None
        return row


def _target_columns(source: Source, names: Sequence[str]) -> list[Column]:
    known = {one.name: one for one in (*source.visible_columns, ROWTIME)}
    columns = []
    for name in names or [one.name for one in star_columns(source)]:
        if len(found := matching(name, known)) != 1:
            raise PostgresError(messages.UNKNOWN_COLUMN, f'column "{name}" does not exist', hint=nearest(name, known))
        if (column := known[found[0]]) in columns:
            raise PostgresError(messages.SYNTAX_ERROR, f'column "{name}" specified more than once')
        if column.part == "headers":
            raise PostgresError(messages.NOT_SUPPORTED, f'COPY cannot write the header column "{name}"', hint="List the other columns.")
        columns.append(column)
    return columns
