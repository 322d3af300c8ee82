"""Answers DESCRIBE RECORDS OF, from the source's catalog or the view's description. Sinks take their columns from the same two."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from odradek.changes.catalog import CatalogTable, TableStatus
from odradek.changes.column_types import connect_name, logical_type
from odradek.changes.envelopes import row_type
from odradek.changes.event_values import BITS_NAME
from odradek.changes.record_layout import Encoding, LayoutColumn, RecordLayout
from odradek.changes.rows import RowType, StructField
from odradek.changes.view_description import ViewColumn
from odradek.connect.copying.values import event_type
from odradek.connect.copying.view_records import parse_sql_type
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.formats.codec import open_codec
from odradek.serde.registered_schema import Schema
from odradek.sql.answers import Entity
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source, Upstream
from odradek.sql.language.formats.generated_schemas import generated_schema
from odradek.sql.language.formats.view_encoding import record_columns
from odradek.sql.language.syntax.statements import Describe
from odradek.sql.language.types.sql_types import Field, SqlType, StructType, nested_types
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.view_descriptions import description_of
from odradek.values.model import DEFAULT_PRECISION, Type

_UNITS: Final = {"ms": Encoding.MILLISECONDS, "us": Encoding.MICROSECONDS}
_AS_TEXT: Final = "List it in the source's TEXT COLUMNS"
_COUNTED_TYPES: Final = {"DATE": Encoding.DAYS, "TIME": Encoding.MILLISECONDS, "TIMESTAMP": Encoding.MILLISECONDS}
_MICROSECOND_TYPES: Final = ("TIME_US", "TIMESTAMP_US", "TIMESTAMP_TZ")


async def describe_records(statement: Describe, catalogs: SourceCatalogs, permissions: Permissions) -> Entity:
    """Raises SqlError and ClientError."""
    name, catalog = statement.name or "", permissions.visible().catalog
    source = catalog.sources.get(name)
    if source is None and name not in catalog.plain_views:
        raise SqlError(f"No followed table or materialized view is named {name}.", statement.position, catalog.suggestion(name))
    warnings = []
    if source is not None and source.view is not None:
        layout = view_layout(source)
    elif source is not None and source.upstream is not None:
        table = await _catalog_table(source.upstream, catalogs)
        layout = table_layout(table, "mysql" if source.upstream.is_mysql else "postgresql")
        if table.is_settling and not table.filling:
            warnings.append({"message": f"The topic of {name} is not complete yet: {table.problem or table.status}."})
    else:
        hint = "Create a materialized view of it."
        raise SqlError(f"{name} is neither a table of CREATE SOURCE nor a materialized view.", statement.position, hint)
    return {"@type": "record_layout", "layout": msgspec.to_builtins(layout), "warnings": warnings}


async def _catalog_table(upstream: Upstream, catalogs: SourceCatalogs) -> CatalogTable:
    """A user who sees a table need not see its source."""
    published = catalogs.named(upstream.database)
    if published is not None:
        await published.catch_up()
    table = published and published.table(upstream.collection)
    if table is None:
        raise SqlError(f"The source has not described {upstream.collection} yet.", hint="Retry when the source is running.")
    return table


def table_layout(table: CatalogTable, dialect: str) -> RecordLayout:
    """Raises SqlError if the topic does not follow the table."""
    if not table.value_schema or not (table.is_settling or table.filling or table.status is TableStatus.READY):
        raise SqlError(f"The topic {table.topic} does not follow its table: {table.problem or table.status}.")
    if table.children:
        message = f"The topic {table.topic} lacks the rows of the tables that inherit from {table.name}."
        raise SqlError(message, hint="Create a materialized view of it.")
    row = row_type(open_codec(Schema(table.value_schema, SchemaType.AVRO), {}).type)
    assert row is not None, "a source with a catalog writes change events"
    types = {field.name: field.type for field in row.fields}
    columns = []
    for column in table.columns:
        described = LayoutColumn(column.name, column.field, problem=column.problem or _table_problem(table, column.name))
        if not described.problem:
            base_type = None if table.structure is None else table.structure.domain_declaration(column.name)
            described = _with_event_type(described, types[column.field], base_type or column.declaration, dialect)
            described = replace(described, is_nullable=described.is_nullable and not column.is_not_null)
        columns.append(described)
    return RecordLayout(table.name, table.topic, table.value_schema, True, tuple(columns))


def _table_problem(table: CatalogTable, name: str) -> str:
    if name.lower() in table.filling:
        return "its values are being published. Retry when the table is ready" if table.is_settling else table.problem
    if name in table.unpublished and table.is_settling:
        return "its default is being published. Retry when the table is ready"
    if name in table.unpublished:
        return "only the source's catalog has its default. Give the source PUBLISH_DEFAULTS = TRUE"
    return ""


def _with_event_type(column: LayoutColumn, written: Type, declaration: str, dialect: str) -> LayoutColumn:
    leaf = written.item if written.kind == "list" else written
    unsupported = replace(column, problem=f"other engines cannot decode its type, {declaration}. {_AS_TEXT}")
    try:
        declared = event_type(written, declaration, dialect)
    except ValueError:
        return unsupported
    kind, meaning = (declared.item or declared).kind, logical_type(leaf)
    if connect_name(leaf) == BITS_NAME or (kind in ("time", "timestamp") and meaning.unit not in _UNITS):
        return unsupported
    encoding = Encoding.PLAIN
    if kind in ("time", "timestamp"):
        encoding = _UNITS[meaning.unit]
    elif kind == "date":
        encoding = Encoding.DAYS
    elif kind == "timestamptz":
        encoding = Encoding.TEXT
    elif kind == "decimal" and leaf.kind == "struct":
        encoding = Encoding.SCALED
    return replace(column, type=declared, encoding=encoding, is_nullable=written.is_nullable)


def view_layout(view: Source) -> RecordLayout:
    """Raises SqlError for a format that needs Confluent's libraries."""
    spec, description = view.value_format, description_of(view)
    if spec.name not in ("JSON", "AVRO"):
        raise SqlError(f"Other engines cannot read the format {spec.name} of {view.name}.", hint="Create the view in JSON or AVRO.")
    fields = record_columns(spec, view.visible_columns)
    avro_schema = ""
    if spec.name == "AVRO":
        avro_schema = generated_schema(spec, StructType(tuple(Field(field.name, field.type) for field in fields))).text
    embeds_documents = spec.name == "JSON" and not description.quotes_documents
    columns = []
    for column, described in zip(view.visible_columns, description.columns, strict=False):
        layout = _view_column(described, column.type, view, embeds_documents=embeds_documents)
        precision = spec.precisions.get(column.name)
        columns.append(replace(layout, type=_with_precision(layout.type, precision)))
    name = view.name.lower() if view.name == view.name.upper() else view.name
    return RecordLayout(name, view.topic, avro_schema, False, tuple(columns))


def _view_column(described: ViewColumn, sql_type: SqlType, view: Source, *, embeds_documents: bool) -> LayoutColumn:
    is_avro, leaves = view.value_format.name == "AVRO", [part.base for part in nested_types(sql_type)]
    column = LayoutColumn(described.name, described.field.replace(".", "_") if is_avro else described.field)
    if embeds_documents and not {"JSON", "JSONB"}.isdisjoint(leaves):
        return replace(column, problem="its records do not tell a JSON string from other JSON values. Create the view again")
    try:
        declared = parse_sql_type(described.type)
    except ValueError:
        return replace(column, problem=f"other engines cannot decode its type, {described.type}. Cast it in the view")
    encodings = {_view_encoding(base, is_avro=is_avro, is_standard=view.value_format.has_standard_encoding) for base in leaves}
    encodings.discard(Encoding.PLAIN)
    is_flat = declared.kind not in ("map", "struct") and (declared.item is None or declared.item.kind not in ("list", "map", "struct"))
    if encodings and not is_flat:
        return replace(column, problem="it has a nested date, time or numeric. Select that as a column of the view, or cast it to text")
    return replace(column, type=_as_written(declared) if is_avro else declared, encoding=next(iter(encodings), Encoding.PLAIN))


def _view_encoding(base: str, *, is_avro: bool, is_standard: bool) -> Encoding:
    if base in _COUNTED_TYPES:
        return Encoding.TEXT if is_standard and not is_avro else _COUNTED_TYPES[base]
    if base in _MICROSECOND_TYPES:
        return Encoding.MICROSECONDS if is_avro else Encoding.TEXT
    return Encoding.TEXT if base == "DECFLOAT" and is_avro else Encoding.PLAIN


def _as_written(declared: RowType) -> RowType:
    """In Avro, a map is a list of entries, and a field has an underscore for each dot."""
    item = declared.item and _as_written(declared.item)
    if declared.kind == "map" and item is not None:
        entry = RowType("struct", fields=(StructField("key", "key", RowType("string")), StructField("value", "value", item)))
        return RowType("list", item=entry)
    fields = tuple(StructField(field.name, field.field.replace(".", "_"), _as_written(field.type)) for field in declared.fields)
    return replace(declared, item=item, fields=fields)


def _with_precision(declared: RowType, precision: int | None) -> RowType:
    """A view computes with wider decimals than its inputs have. Unless its format has their precision, that is unknown."""
    if declared.kind == "decimal":
        return replace(declared, precision=None if precision == DEFAULT_PRECISION else precision)
    fields = tuple(replace(field, type=_with_precision(field.type, precision)) for field in declared.fields)
    return replace(declared, item=declared.item and _with_precision(declared.item, precision), fields=fields)
