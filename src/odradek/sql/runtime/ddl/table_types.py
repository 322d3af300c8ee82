"""Lets a plain table keep the types that the engine lacks.

CREATE TABLE AS has the source types of its query's columns, which a comment in its stored statement lists. CREATE TABLE has narrow types.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from itertools import chain, repeat
from typing import Final

import msgspec

from odradek.changes.source_types import parse_source_type, split_database_collation
from odradek.sql.engines.streaming.environment import Environment, Facts
from odradek.sql.engines.views.planning import result_columns, stored_label_warnings
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import CREATE_PLAIN_TABLE, Source
from odradek.sql.language.syntax.expressions import SOURCE_CAST, FunctionCall
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.syntax.statements import ColumnDefinition
from odradek.sql.language.types.schema import Schema
from odradek.sql.runtime.ddl.view_sources import ViewSources

_COMMENT: Final = re.compile(re.escape(CREATE_PLAIN_TABLE) + r"(?: /\*[^*]*\*/)? /\* source types ([^*]*) \*/")
# The source would store any text of these types unchanged, and a real is rounded when it is read.
_INSERTABLE: Final = ("text", "nondeterministic text", "citext", "mysql text", "real")
# These narrow types also compare differently from the engine's wider ones.
_COMPARED_TYPES: Final = ("char", "uuid", "real")


def types_comment(query: Query, catalog: Catalog, environment: Environment) -> str:
    """Return the text that follows CREATE_PLAIN_TABLE and at most one other comment. Raises SqlError."""
    facts = Facts(environment)
    sources = ViewSources(catalog, facts)
    expanded = sources.expand(query)
    sources.pin(expanded)
    declared = [catalog.sources[name] for name in sources.names if name in catalog.sources]
    has_cast = any(isinstance(node, FunctionCall) and node.name == SOURCE_CAST for node in nodes_of(expanded))
    if not has_cast and not any(column.source_type for source in declared for column in source.schema.columns):
        return ""
    types = [column.source_type for column in result_columns(expanded, sources.find, facts.functions)]
    # The label of an enum could end the comment.
    text = json.dumps(types).replace("*", r"\u002a")
    return f" /* source types {text} */" if any(types) else ""


def label_warnings(query: Query, catalog: Catalog, environment: Environment) -> list[str]:
    """Name the columns whose text MySQL compares in the collation of its connection, which a table cannot keep. Raises SqlError."""
    facts = Facts(environment)
    sources = ViewSources(catalog, facts)
    expanded = sources.expand(query)
    sources.pin(expanded)
    if not any(_may_be_of_mysql(catalog.sources[name]) for name in sources.names if name in catalog.sources):
        return []
    return stored_label_warnings(expanded, sources.find, facts.functions)


def _may_be_of_mysql(source: Source) -> bool:
    if source.upstream is not None:
        return source.upstream.is_mysql
    return any(column.source_type for column in source.schema.columns)


def with_stored_types(source: Source) -> Source:
    """Mark the columns that the comment lists. Raises SqlError."""
    found = _COMMENT.match(source.statement)
    if found is None:
        return source
    try:
        types = msgspec.json.decode(found[1], type=list[str | None])
    except msgspec.DecodeError as error:
        raise SqlError(f"The comment with the source types of {source.name} is invalid: {error}.") from None
    pairs = zip(source.schema.columns, chain(types, repeat(None)), strict=False)
    return replace(source, schema=Schema(tuple(replace(column, source_type=source_type) for column, source_type in pairs)))


def with_narrow_types(source: Source, definitions: Sequence[ColumnDefinition], facts: Facts) -> Source:
    """Only SQL is meant to write a plain table. The records of any other topic need not have the declared lengths and spellings."""
    narrow_types = {definition.name: definition.narrow_type for definition in definitions if definition.narrow_type is not None}
    if not (narrow_types and source.is_plain_table and facts.keeps_narrow_types()):
        return source
    columns = []
    for column in source.schema.columns:
        if (narrow_type := narrow_types.get(column.name)) is not None:
            source_type = narrow_type if parse_source_type(narrow_type).name in _COMPARED_TYPES else None
            column = replace(column, narrow_type=narrow_type, source_type=source_type)
        columns.append(column)
    return replace(source, schema=Schema(tuple(columns)))


def check_insertable(source: Source | None) -> None:
    """Raises SqlError for a table with a source type whose values only its database can validate and normalize."""
    if source is None or not source.is_plain_table:
        return
    for column in source.schema.columns:
        source_type, _ = split_database_collation(column.source_type)
        if source_type is not None and column.narrow_type is None and parse_source_type(source_type).name not in _INSERTABLE:
            message = f"Rows cannot be added to this table, because its column {column.standard_name} has a type of a source database."
            raise SqlError(message, hint="Cast the column to a standard type, such as text, in CREATE TABLE AS.")
