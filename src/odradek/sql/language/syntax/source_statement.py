"""Writes the CREATE SOURCE statement for the fields of `odradek follow` and of the console's form."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from odradek.base.errors import SettingError
from odradek.changes.database_url import DatabaseUrl
from odradek.changes.source_config import WHOLE_DATABASE, SourceScope
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.statements import CreateDatabaseSource
from odradek.sql.language.types.sql_types import STRING, backquoted

CHECK_PASSED: Final = "The check has passed. Nothing was changed."


def default_name(url: DatabaseUrl) -> str:
    """The database's name as an identifier."""
    name = re.sub(r"[^a-z0-9]+", "_", url.database.lower()).strip("_")
    if not name[:1].isalpha():
        return f"db_{name}".rstrip("_")
    return name


def table_names(text: str) -> list[str]:
    """Split a list at commas and line breaks."""
    names = (name.strip() for name in re.split(r"[,\n]", text))
    return [name for name in names if name]


def column_names(text: str, url: DatabaseUrl) -> tuple[tuple[str, ...], ...]:
    """A list of `column`, `table.column` and `schema.table.column`. Raises SettingError."""
    columns = []
    for name in table_names(text):
        *table, column = name.split(".", 2)
        if not all((*table, column)):
            raise SettingError(f"{name!r} is not a column's name. Write COLUMN, TABLE.COLUMN or SCHEMA.TABLE.COLUMN")
        columns.append((url.default_schema, *table, column) if len(table) == 1 else (*table, column))
    return tuple(columns)


def new_source(
    name: str, url: DatabaseUrl, tables: Sequence[str] = (), topic_prefix: str | None = None, scope: SourceScope = WHOLE_DATABASE
) -> CreateDatabaseSource:
    """Each table is `table` or `schema.table`, spelled as in the database's catalog. No tables means all. Raises SettingError."""
    selection = tuple(_table(table, url) for table in tables) or None
    statement = CreateDatabaseSource(name.upper(), url, selection, {}, scope=scope)
    return with_properties(statement, PASSWORD=url.password, SSL_PASSWORD=url.key_password, TOPIC_PREFIX=topic_prefix)


def with_properties(statement: CreateDatabaseSource, **texts: str | None) -> CreateDatabaseSource:
    added = {name: Literal(text, STRING) for name, text in texts.items() if text is not None}
    return replace(statement, properties={**statement.properties, **added})


def describe_source(name: str) -> str:
    return f"DESCRIBE SOURCE {backquoted(name.upper())};"


def _table(name: str, url: DatabaseUrl) -> tuple[str, str]:
    parts = name.split(".", 1)
    if not all(parts):
        raise SettingError(f"{name!r} is not a table's name. Write TABLE or SCHEMA.TABLE")
    return (url.default_schema, name) if len(parts) == 1 else (parts[0], parts[1])
