"""The indexes that a followed table or a view may have: those of its database, and those of CREATE INDEX."""

from __future__ import annotations

from itertools import takewhile

from odradek.sql.engines.columnar.table_layout import captured_names
from odradek.sql.engines.views.indexes import is_indexable, key_index_columns
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source


def index_definitions(source: Source, catalog: Catalog) -> dict[tuple[str, ...], str]:
    """Map the columns of each index to its name. An index ends before a column that it cannot have. The key serves its own prefixes."""
    table = None
    if source.upstream is not None and (database := catalog.all_databases.get(source.upstream.database)) is not None:
        table = database.tables.get(source.upstream.collection)
    candidates = [(index.name, [field.upper() for field in index.fields]) for index in (table.indexes if table else ())]
    candidates += [(index.name, list(index.columns)) for index in catalog.indexes_of(source.name)]
    captured = captured_names(source)
    usable = {column.name for column in source.schema.columns if column.name in captured and is_indexable(column.type)}
    key = key_index_columns(source.schema)
    definitions: dict[tuple[str, ...], str] = {}
    for name, listed in candidates:
        columns = tuple(dict.fromkeys(takewhile(usable.__contains__, listed)))
        if columns != key[: len(columns)]:
            definitions.setdefault(columns, name)
    return definitions
