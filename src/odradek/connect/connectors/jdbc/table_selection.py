"""Decides which tables the JDBC source reads, and which of their columns identify new rows. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, final

from odradek.base.errors import SettingError
from odradek.base.java.regex import UNICODE_WORDS, compile_pattern
from odradek.connect.connectors.jdbc.ledger import DEFAULT_PREFIX, ledger_tables
from odradek.connect.connectors.jdbc.settings import POSITIONS_TABLE, JdbcSourceSettings
from odradek.connect.core.copy_settings import STATE_TABLE
from odradek.connect.plugin.errors import ConnectError

# The default names.
_SINK_TABLES: Final = frozenset({POSITIONS_TABLE, STATE_TABLE, *ledger_tables(DEFAULT_PREFIX)})


class TableName(NamedTuple):
    """In MySQL, the schema is the database."""

    schema: str | None
    name: str

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}" if self.schema else self.name


@final
class TableSelection:
    """`catalog` is the database of the connection, and `home` is the schema of an unqualified table name."""

    def __init__(self, settings: JdbcSourceSettings, catalog: str | None, home: str | None) -> None:
        self._settings = settings
        self._catalog = catalog
        self._home = home

    def needs_schema(self, schema: str) -> bool:
        """Whether the tables of a schema other than `home` have to be listed."""
        return bool(self._settings.table_include_list) or any(f".{schema}." in f".{name}" for name in self._settings.table_whitelist)

    def select(self, tables: Sequence[TableName]) -> list[TableName]:
        """The tables to read, sorted by name.

        Raises:
            ConnectError: a table of `table.whitelist` is missing, or two tables would share a topic.
        """
        settings = self._settings
        if settings.table_include_list:
            found = {table for table in tables if self._matches(settings.table_include_list, table)}
        elif settings.table_whitelist:
            by_name = {name: table for table in tables for name in self._qualified_names(table)}
            by_name |= {table.name: table for table in tables if table.schema == self._home}
            if missing := [name for name in settings.table_whitelist if name not in by_name]:
                raise ConnectError(f"the table {', '.join(missing)} does not exist in the database {self._catalog}")
            found = {by_name[name] for name in settings.table_whitelist}
        else:
            found = {table for table in tables if table.schema == self._home}
        excluded = set(settings.table_blacklist)
        if not settings.table_whitelist:
            excluded |= _SINK_TABLES
        selected: dict[str, TableName] = {}
        for table in sorted(found, key=lambda one: (one.name, str(one))):
            if excluded & {table.name, *self._qualified_names(table)} or self._matches(settings.table_exclude_list, table):
                continue
            if selected.setdefault(table.name, table) != table:
                raise ConnectError(f"the tables {selected[table.name]} and {table} would share a topic: read them with separate connectors")
        return list(selected.values())

    def incrementing_column(self, table: TableName | None) -> str:
        """Empty if the primary key is to be used. Raises ConnectError unless exactly one mapping matches."""
        mapping = self._settings.incrementing_column_mapping
        if table is None or not mapping:
            return self._settings.incrementing_column_name
        return self._mapped("incrementing.column.mapping", mapping, table)

    def timestamp_columns(self, table: TableName | None) -> Sequence[str]:
        """Raises ConnectError unless exactly one mapping matches."""
        mapping = self._settings.timestamp_columns_mapping
        if table is None or not mapping:
            return self._settings.timestamp_column_name
        return [name.strip() for name in self._mapped("timestamp.columns.mapping", mapping, table).strip("[]").split("|")]

    def _mapped(self, setting: str, mapping: Sequence[str], table: TableName) -> str:
        found = [columns.strip() for pattern, _, columns in (one.rpartition(":") for one in mapping) if self._matches([pattern], table)]
        if len(found) != 1:
            raise ConnectError(f"the table {table} must match exactly one entry of {setting}, but it matches {len(found)}")
        return found[0]

    def _qualified_names(self, table: TableName) -> list[str]:
        return [str(table), f"{self._catalog}.{table}"] if table.schema else [table.name, f"{self._catalog}.{table.name}"]

    def _matches(self, patterns: Iterable[str], table: TableName) -> bool:
        return any(
            compile_pattern(pattern.strip(), UNICODE_WORDS).fullmatch(name) for pattern in patterns for name in self._qualified_names(table)
        )


def check_patterns(setting: str, entries: Iterable[str]) -> None:
    """Raises SettingError if a list of patterns, or of `pattern:columns` mappings, is invalid."""
    for entry in entries:
        pattern = entry.rpartition(":")[0] if setting.endswith("mapping") else entry
        if not pattern:
            raise SettingError(f"{setting}: {entry} must have the format regex:column or regex:[column|column]")
        try:
            compile_pattern(pattern)
        except re.error as error:
            raise SettingError(f"{setting}: {pattern} is not a valid regular expression: {error.msg}") from error
