"""Compares the catalog that a source's connector publishes with the source's declared tables. Everything here is pure."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from itertools import takewhile
from typing import Final

import msgspec

from odradek.changes.catalog import ROW_KEY, CatalogCollation, CatalogTable, TableStatus
from odradek.changes.collations.packing import PACKED_LENGTH_MAX
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import open_codec
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import ColumnDefinition, DatabaseSource, IndexDefinition, SourceChange, TableDefinition
from odradek.sql.language.collations.known import id_of
from odradek.sql.language.formats.adaptation import declarable
from odradek.sql.language.formats.schema_types import standard_type_of
from odradek.sql.language.types.sql_types import STRING, DecimalType, SqlType, StructType
from odradek.sql.runtime.ddl.database_tables import unused_former_tables
from odradek.sql.runtime.ddl.schema_names import has_freed_name, new_qualifiers

# A command must fit in a record of 1 MiB.
_COMMAND_BYTES_MAX: Final = 512 << 10
_VERSION_LENGTH: Final = 16
# The methods that serve comparisons of whole values.
_INDEX_METHODS: Final = ("btree", "hash", "brin")
_DECIMAL: Final = re.compile(r"(?:numeric|decimal)\((?P<precision>[1-9][0-9]*), ?(?P<scale>[0-9]+)\)[ a-z]*", re.IGNORECASE)


def table_version(table: CatalogTable) -> str:
    """It changes with everything that the table's definition depends on, and not with its state or progress."""
    parts = (table.topic, table.columns, table.key, table.value_schema, table.source_types, table.children, table.columns or table.problem)
    return hashlib.sha256(msgspec.json.encode(parts, order="sorted")).hexdigest()[:_VERSION_LENGTH]


def collation_change(database: DatabaseSource, described: Mapping[str, CatalogCollation]) -> SourceChange | None:
    """The command for the next new or changed description. Each needs its own, because of its size."""
    for name, description in sorted(described.items()):
        is_too_large = len(description.order) + len(description.weights) > PACKED_LENGTH_MAX
        if database.collation_ids.get(name) != id_of(description) and not is_too_large:
            return SourceChange(source=database.name, collations=(description,))
    return None


def next_change(
    database: DatabaseSource, catalog: Catalog, described: Mapping[str, CatalogTable], versions: Mapping[str, str]
) -> SourceChange | None:
    """The next command that brings the tables closer to their description, if one is needed. `versions` has each `table_version`."""
    current = {
        collection: table
        for collection, table in described.items()
        if table.status is not TableStatus.DROPPED
        and database.selects(table.schema, table.name)
        # The source's owner can write the catalog, and DROP SOURCE deletes these topics.
        and table.topic.startswith(f"{database.topic_prefix}.")
    }
    removed = tuple(sorted(database.tables.keys() - current.keys()))
    changed: list[TableDefinition] = []
    size_bytes = 0
    for collection, table in sorted(current.items()):
        known = database.tables.get(collection)
        indexes = _indexes(table)
        if known is not None and known.version == versions[collection] and (known.indexes, known.identity) == (indexes, table.identity):
            continue
        definition = msgspec.structs.replace(_definition(table, versions[collection], described), indexes=indexes, identity=table.identity)
        size_bytes += len(msgspec.json.encode(definition))
        if changed and size_bytes > _COMMAND_BYTES_MAX:
            break
        changed.append(definition)
    if not (changed or removed or unused_former_tables(catalog, database) or has_freed_name(database, catalog)):
        return None
    qualifiers = new_qualifiers(database, catalog, (table.schema for table in current.values()))
    return SourceChange(source=database.name, changed=tuple(changed), removed=removed, qualifiers=qualifiers)


def _definition(table: CatalogTable, version: str, described: Mapping[str, CatalogTable]) -> TableDefinition:
    bare = TableDefinition(schema=table.schema, table=table.name, topic=table.topic, version=version)
    if not (table.columns and table.value_schema and table.key):
        return msgspec.structs.replace(bare, problem=table.problem or "its connector has not described it")
    try:
        columns = tuple(_columns(table, _row_types(table.value_schema)))
    except (SerdeError, SqlError, ValueError, TypeError) as error:
        return msgspec.structs.replace(bare, problem=f"its schema cannot be used: {error}")
    children = []
    for collection in table.children:
        schema, _, name = collection.partition(".")
        children.append((described[collection].schema, described[collection].name) if collection in described else (schema, name))
    missing_values = {column.field: column.missing_value for column in table.columns if column.missing_value}
    return msgspec.structs.replace(
        bare, columns=columns, missing_values=missing_values, source_types=table.source_types, children=tuple(children)
    )


def _indexes(table: CatalogTable) -> tuple[IndexDefinition, ...]:
    """A copy's index has all rows, and serves every direction and collation, so only the columns matter."""
    fields = {column.name: column.field for column in table.columns if column.field}
    indexes = []
    for index in table.indexes:
        names = takewhile(fields.__contains__, (column.name for column in index.columns))
        indexed_fields = tuple(fields[name] for name in names)
        if index.method in _INDEX_METHODS and indexed_fields and indexed_fields != table.key:
            indexes.append(IndexDefinition(index.name, indexed_fields))
    return tuple(indexes)


def _row_types(value_schema: str) -> dict[str, SqlType]:
    """A table has the standard dialect's types in both dialects, because only those hold all values of the database."""
    codec = open_codec(Schema(value_schema, SchemaType.AVRO), {})
    envelope = declarable(standard_type_of(codec, is_debezium=True), fold_names=False)
    row = dict(envelope.fields).get("after") if isinstance(envelope, StructType) else None
    if not isinstance(row, StructType):
        raise SqlError("it is not that of change events")
    return dict(row.fields)


def _columns(table: CatalogTable, types: Mapping[str, SqlType]) -> Iterator[ColumnDefinition]:
    for column in table.columns:
        problem = column.problem
        if not problem and column.field not in types:
            problem = f"SQL has no type for {column.declaration}."
        sql_type = _with_declared_precision(types.get(column.field, STRING), column.declaration)
        yield ColumnDefinition(column.name, column.field or column.name, str(sql_type), column.field in table.key, problem)
    if table.key == (ROW_KEY,):
        yield ColumnDefinition(ROW_KEY, ROW_KEY, str(STRING), True)


def _with_declared_precision(sql_type: SqlType, declaration: str) -> SqlType:
    """In an Avro schema, every decimal has at least 64 digits, which is more than DuckDB can compute with."""
    declared = _DECIMAL.fullmatch(declaration)
    if isinstance(sql_type, DecimalType) and declared and sql_type.scale == int(declared["scale"]) <= int(declared["precision"]):
        return DecimalType(int(declared["precision"]), sql_type.scale)
    return sql_type
