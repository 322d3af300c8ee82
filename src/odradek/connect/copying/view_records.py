"""Derives the shape of a view from its description, and decodes its records."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, final

from msgspec.structs import replace

from odradek.changes.row_text import decode_json
from odradek.changes.rows import Column, Key, Row, RowType, StructField, Table, TableName
from odradek.changes.source_types import parse_source_type, split_database_collation
from odradek.changes.view_description import ViewColumn, ViewDescription
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.copying.decoding import Decoder, FieldReader, RowsReader, UnfitRecord, read_by_schema, rows_reader
from odradek.connect.copying.shapes import Origin, Shape
from odradek.connect.copying.values import stored_type, view_conversion, written_field
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.formats.codec import Decoding
from odradek.serde.frame import payload_of
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.values.model import ANY, Type

_TOKEN: Final = re.compile(r"`(?:[^`]|``)*`|\w+|[<>(),]")
_SCALARS: Final = {
    "BOOLEAN": RowType("boolean"), "INTEGER": RowType("int", bits=32), "BIGINT": RowType("int"), "DOUBLE": RowType("float"),
    "STRING": RowType("string"), "BYTES": RowType("bytes"), "DATE": RowType("date"), "TIME": RowType("time"), "TIME_US": RowType("time"),
    "TIMESTAMP": RowType("timestamp"), "TIMESTAMP_US": RowType("timestamp"), "TIMESTAMP_TZ": RowType("timestamptz"),
    "INTERVAL": RowType("interval"), "DECFLOAT": RowType("decimal"), "JSON": RowType("json"), "JSONB": RowType("json"),
}  # fmt: skip
# By a column's kind and the name of its `SourceType`.
_SOURCE_TYPES: Final = {
    ("string", "uuid"): RowType("uuid"), ("string", "mysql uuid"): RowType("uuid"), ("float", "real"): RowType("float", bits=32),
}  # fmt: skip
_DECLARATIONS: Final = {"JSON": "json", "JSONB": "jsonb"}


def parse_sql_type(text: str) -> RowType:
    """Raises ValueError."""
    tokens = _TOKEN.findall(text)[::-1]
    try:
        return _next_type(tokens)
    except IndexError, KeyError, RecursionError:
        raise ValueError(f"a sink cannot copy the type {text:.80}") from None


def _next_type(tokens: list[str]) -> RowType:
    """The tokens are in reverse order."""
    name = tokens.pop()
    if name == "DECIMAL":
        _, precision, _, scale, _ = (tokens.pop() for _ in range(5))
        return RowType("decimal", precision=int(precision), scale=int(scale))
    if name not in ("ARRAY", "MAP", "STRUCT"):
        return _SCALARS[name]
    parts, fields = [], []
    while tokens.pop() != ">":
        if tokens[-1] == ">":
            continue
        if name == "STRUCT":
            field = tokens.pop()[1:-1].replace("``", "`")
            fields.append(StructField(field.lower() if field == field.upper() else field, field, _next_type(tokens)))
        else:
            parts.append(_next_type(tokens))
    if name == "STRUCT":
        return RowType("struct", fields=tuple(fields))
    return RowType("list" if name == "ARRAY" else "map", item=parts[-1])


def _declared_type(column: ViewColumn) -> RowType:
    declared = parse_sql_type(column.type)
    source_type = parse_source_type(split_database_collation(column.source_type)[0] or "")
    if declared.kind == "list" and declared.item is not None:
        return replace(declared, item=_SOURCE_TYPES.get((declared.item.kind, source_type.name), declared.item))
    return _SOURCE_TYPES.get((declared.kind, source_type.name), declared)


def view_shape(description: ViewDescription, name: TableName) -> Shape:
    """Raises ValueError."""
    columns = tuple(
        Column(column.name, stored_type(_declared_type(column)), not column.is_hidden, _DECLARATIONS.get(column.type, ""))
        for column in description.columns
    )
    key = [column for column in description.columns if column.is_key]
    table = Table(name, columns, tuple(column.name for column in key), any(column.is_hidden for column in key))
    return Shape(table, tuple(Origin(column.field) for column in description.columns))


@final
class ViewDecoder(Decoder):
    def __init__(self, registry: Callable[[], RegistryClient], description: ViewDescription, shape: Shape) -> None:
        """A view in the format JSON needs no registry."""
        super().__init__(shape.table)
        self._registry, self._description = registry, description
        columns = description.columns
        keys = [replace(column, field=column.key_field or column.field) for column in columns if column.is_key]
        self._read_keys = self._reader(description.key_format, keys, is_key=True)
        self._read_values = self._reader(description.value_format, [column for column in columns if not column.is_hidden], is_key=False)

    def _keys(self, records: Sequence[ConsumerRecord]) -> Sequence[Key]:
        return self._read_keys([record.key or b"" for record in records])

    def _rows(self, records: Sequence[ConsumerRecord]) -> Sequence[Row | None]:
        rows = self._read_values([record.value or b"" for record in records])
        return [row + key for row, key in zip(rows, self._keys(records), strict=True)] if self.table.has_hidden_key else rows

    def _reader(self, format_name: str, columns: Sequence[ViewColumn], *, is_key: bool) -> Callable[[Sequence[bytes]], list[Row]]:
        if format_name == "AVRO":
            reader = RecordReader(self._registry(), partial(self._avro_decoder, columns), is_key=is_key, only=SchemaType.AVRO)
            return lambda parts: read_by_schema([reader.read(self._description.topic, data, ()) for data in parts])
        is_plain = format_name == "JSON"
        read = self._row_reader(columns, ANY, embeds_json=is_plain and not self._description.quotes_documents)
        fields = {column.field for column in columns}

        def parse(data: bytes) -> dict[str, Any]:
            try:
                document = decode_json(data if is_plain else payload_of(data, (), is_key))
            except ValueError, ArithmeticError, RecursionError:
                document = None
            if type(document) is not dict or (is_plain and not document.keys() >= fields):
                raise UnfitRecord("the topic has a row without the view's present columns")
            return document

        return lambda parts: read(list(map(parse, parts)))

    def _avro_decoder(self, columns: Sequence[ViewColumn], codec: Decoding) -> Callable[[bytes], tuple[RowsReader, Any]]:
        read, decode = self._row_reader(columns, codec.type, embeds_json=False), codec.decoder()
        return lambda payload: (read, decode(payload))

    def _row_reader(self, columns: Sequence[ViewColumn], written: Type, *, embeds_json: bool) -> RowsReader:
        readers = []
        for column in columns:
            field, field_type = written_field(written, column.field)
            convert = view_conversion(_declared_type(column), field_type, embeds_json=embeds_json)
            readers.append(FieldReader(column.name, field, convert, rejects_null=column.is_hidden))
        return rows_reader(readers)
