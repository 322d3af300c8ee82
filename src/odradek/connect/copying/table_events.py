"""Derives the shape of a followed table from its source's catalog, and decodes its change events.

A source with a catalog completes the unchanged TOAST values of an update itself, so every event has a whole row.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from hashlib import blake2b
from itertools import compress
from operator import attrgetter
from typing import Any, Final, NoReturn, final

from odradek.base.cache_eviction import memoize
from odradek.changes.catalog import ROW_KEY, CatalogTable
from odradek.changes.envelopes import row_type
from odradek.changes.missing_values import MissingValue
from odradek.changes.rows import Column, Key, Row, RowType, Table, TableName
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.copying.decoding import Decoder, FieldReader, RowsReader, UnfitRecord, read_by_schema, rows_reader, with_gaps
from odradek.connect.copying.shapes import Origin, Shape
from odradek.connect.copying.values import UNFIT, event_conversion, event_type
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.formats.codec import Codec, Decoding, open_codec
from odradek.serde.formats.leading_fields import with_fields_up_to
from odradek.serde.reader import RecordReader
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.substitutes import substituted_columns
from odradek.values.conversion import nullable
from odradek.values.model import Type

_OTHER_KEY: Final = "the topic has a row with a former key of the table"
# The magic byte and the schema id.
_PREFIX_BYTES: Final = 5
_CODECS_CACHED: Final = 512


@memoize(_CODECS_CACHED)
def _codec(schema: str) -> Codec:
    """Each change of a table's status needs its schemas again, in every sink of its source."""
    return open_codec(Schema(schema, SchemaType.AVRO), {})


def table_shape(described: CatalogTable, name: TableName, dialect: str) -> Shape:
    """It omits the columns that the source cannot capture. Raises ValueError and SerdeError."""
    row = row_type(_codec(described.value_schema).type)
    if row is None:
        raise ValueError("its schema is not that of change events")
    types = {field.name: field.type for field in row.fields}
    column_ids = {} if described.identity is None else described.identity.columns
    columns, origins = [], []
    for column in described.columns:
        if not column.problem and column.field in types:
            written = types[column.field]
            is_nullable = written.is_nullable and not column.is_not_null and column.field not in described.key
            columns.append(Column(column.name, event_type(written, column.declaration, dialect), is_nullable, column.declaration))
            origins.append(Origin(column.field, column_ids.get(column.field, ""), column.missing_value))
    has_hidden_key = described.key == (ROW_KEY,)
    if has_hidden_key:
        columns.append(Column(_unused_name(ROW_KEY, columns), RowType("string"), is_nullable=False))
        origins.append(Origin(ROW_KEY))
    names = {origin.field: column.name for origin, column in zip(origins, columns, strict=True)}
    if not names.keys() >= set(described.key):
        raise ValueError("its events lack a column of its key")
    table = Table(name, tuple(columns), tuple(names[field] for field in described.key), has_hidden_key, dialect)
    identity = "" if described.identity is None else described.identity.table
    return Shape(table, tuple(origins), identity, _signature(_codec(described.key_schema).type))


def _unused_name(name: str, columns: list[Column]) -> str:
    while any(column.name.lower() == name for column in columns):
        name += "_"
    return name


def _signature(key: Type) -> str:
    """A key with another schema is another record key, so the source deletes all rows and writes them again when this changes."""

    def outline(part: Type) -> object:
        properties = {name: value for name, value in part.properties.items() if name in ("connect.name", "connect.parameters")}
        fields = [(field.name, field.default, outline(field.type)) for field in part.fields]
        return part.kind, part.bits, part.precision, part.scale, sorted(map(repr, properties.items())), fields, [*map(outline, part.parts)]

    return blake2b(repr([(field.name, field.default, outline(field.type)) for field in key.fields]).encode(), digest_size=8).hexdigest()


def missing_values(shape: Shape) -> dict[str, Any]:
    """By column. One that no longer fits its column is omitted, because the source then writes all rows again."""
    values = {}
    for column, origin in zip(shape.table.columns, shape.origins, strict=True):
        if origin.missing_value:
            missing = MissingValue.parse(origin.missing_value)
            codec = _codec(missing.schema)
            convert = nullable(event_conversion(codec.type, column.type, column.declaration, shape.table.dialect))
            try:
                values[column.name] = convert(codec.decoder()(missing.data))
            except UNFIT:
                continue
    return values


@final
class EventDecoder(Decoder):
    unreadable_remedy = " (a SELECT of the table prints the statement that skips it)"

    def __init__(self, registry: RegistryClient, topic: str, shape: Shape) -> None:
        super().__init__(shape.table)
        self._topic, self._shape = topic, shape
        self._missing_values = missing_values(shape)
        self._record_keys = RecordReader(registry, self._key_decoder, is_key=True, only=SchemaType.AVRO)
        self._any_record_keys = RecordReader(registry, self._any_key_decoder, is_key=True, only=SchemaType.AVRO)
        self._events = RecordReader(registry, self._event_decoder, is_key=False, only=SchemaType.AVRO)

    def _keys(self, records: Sequence[ConsumerRecord]) -> Sequence[Key]:
        read, topic = self._record_keys.read, self._topic
        return read_by_schema([read(topic, record.key or b"", ()) for record in records])

    def _keys_in_any_schema(self, records: Sequence[ConsumerRecord]) -> Sequence[Key]:
        read, topic = self._any_record_keys.read, self._topic
        return read_by_schema([read(topic, record.key or b"", ()) for record in records])

    def _rows(self, records: Sequence[ConsumerRecord]) -> Sequence[Row | None]:
        for headers in filter(None, map(attrgetter("headers"), records)):
            if substitutes := substituted_columns(headers):
                problem = f"the topic lacks a value of {substitutes} that does not fit its type"
                raise UnfitRecord(f"{problem}; list it in the source's TEXT COLUMNS")
        read, topic = self._events.read, self._topic
        rows = read_by_schema([read(topic, record.value or b"", ()) for record in records])
        if self.table.has_hidden_key:
            return [None if row is None else row + key for row, key in zip(rows, self._keys(records), strict=True)]
        # A row has its own key, but that counts only if the record's key has the present schema.
        self._keys(list({(record.key or b"")[:_PREFIX_BYTES]: record for record in compress(records, rows)}.values()))
        return rows

    def _key_decoder(self, codec: Decoding) -> Callable[[bytes], tuple[RowsReader, Any]]:
        if _signature(codec.type) != self._shape.key_signature:
            return _reject_key
        return self._any_key_decoder(codec)

    def _any_key_decoder(self, codec: Decoding) -> Callable[[bytes], tuple[RowsReader, Any]]:
        read, decode = rows_reader(self._readers(codec.type, self.table.key_positions)), codec.decoder()
        return lambda payload: (read, decode(payload))

    def _event_decoder(self, codec: Decoding) -> Callable[[bytes], tuple[Callable[[Sequence[Any]], Sequence[Row | None]], Any]]:
        written = row_type(codec.type)
        if written is None:
            raise ValueError("the record is not a change event")
        positions = range(len(self.table.columns) - self.table.has_hidden_key)
        read, decode = partial(with_gaps, rows_reader(self._readers(written, positions))), with_fields_up_to(codec, "after").decoder()
        return lambda payload: (read, decode(payload)["after"])

    def _readers(self, written: Type, positions: range | tuple[int, ...]) -> list[FieldReader]:
        types = {field.name: field.type for field in written.fields}
        readers = []
        for position in positions:
            column, origin = self.table.columns[position], self._shape.origins[position]
            field = origin.field if origin.field in types else origin.former_field
            if field in types:
                convert = event_conversion(types[field], column.type, column.declaration, self.table.dialect)
                readers.append(FieldReader(column.name, field, convert, rejects_null=types[field].is_nullable and not column.is_nullable))
            else:
                readers.append(FieldReader(column.name, None, None, self._missing_values.get(column.name), not column.is_nullable))
        return readers


def _reject_key(_: bytes) -> NoReturn:
    raise UnfitRecord(_OTHER_KEY)
