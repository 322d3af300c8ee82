"""Follows the table and the columns that a stored query has named through the migrations of their database. Everything here is pure.

A binding starts without ids. It takes them from the table's definition just before the first migration, when its names are still right.
So no command stores them. The views of release 0.5 and earlier take no ids, because their owners may replace a column by swapping names.

A column without an id is found by its name. So is a table whose id no table has any more, because it was restored from a dump or
replaced with a copy. Its columns then take the ids of the new table.

In MySQL, a table's name precedes its id, because tools such as gh-ost migrate a table by exchanging it for a copy. If such an exchange
takes two statements, a binding may have followed the first. So it is in doubt once one of its former names is used again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import final

from odradek.changes.database_url import POSTGRESQL
from odradek.sql.language.catalog.databases import DatabaseSource, TableDefinition
from odradek.sql.language.catalog.model import ROW_KEY_NAME
from odradek.sql.language.syntax.queries import BoundColumn, TableBinding
from odradek.sql.language.types.schema import Column


def new_binding(table: str, columns: Iterable[Column]) -> TableBinding:
    bound = (BoundColumn(column.name, column.label, column.name) for column in columns if column.name != ROW_KEY_NAME)
    return TableBinding(table, tuple(bound))


def reuse_cause(binding: TableBinding) -> str:
    return f"the table {binding.reused_name} was renamed to {binding.table}, and another table has its name now"


@final
class Migration:
    """The tables of a source before and after a command."""

    def __init__(self, before: DatabaseSource, after: DatabaseSource) -> None:
        self._before, self._after = _by_name(before), _by_name(after)
        self._prefers_names = after.url.kind != POSTGRESQL
        self._names_by_id: dict[str, list[str]] = {}
        for name, table in self._after.items():
            if table.identity is not None:
                self._names_by_id.setdefault(table.identity.table, []).append(name)
        self._former_ids = {table.identity.table for table in self._before.values() if table.identity is not None}
        self._changed = {name for name, table in self._before.items() if self._after.get(name) is not table}
        self._changed |= self._after.keys() - self._before.keys()
        # A renamed table can appear one command after its former name has disappeared.
        self._has_new_table = not (self._names_by_id.keys() <= self._former_ids and self._after.keys() <= self._before.keys())

    def may_affect(self, tables: Iterable[str]) -> bool:
        return self._has_new_table or not self._changed.isdisjoint(tables)

    def followed(self, binding: TableBinding, *, follows_names: bool = False) -> TableBinding:
        if not follows_names:
            binding = self._with_ids(binding)
        names = self._names_by_id.get(binding.table_id, [])
        # Two tables have one id while the catalog has only a part of a swap.
        is_renamed = names and binding.table not in names and not (self._prefers_names and binding.table in self._after)
        name = names[0] if is_renamed else binding.table
        if self._prefers_names:
            former_names = tuple(former for former in dict.fromkeys((*binding.former_names, binding.table)) if former != name)
            reused_name = next((former for former in former_names if self._is_other_table(former, binding)), None)
            binding = binding._replace(former_names=former_names, reused_name=reused_name)
        table = self._after.get(name)
        if table is None or not table.columns:
            return binding._replace(table=name)
        ids = _column_ids(table) if name in names else {}
        fields = {column.field.upper() for column in table.columns}
        names_by_id = {column_id: field for field, column_id in ids.items()}
        return binding._replace(table=name, columns=tuple(_found(column, fields, names_by_id) for column in binding.columns))

    def _is_other_table(self, name: str, binding: TableBinding) -> bool:
        table = self._after.get(name)
        return table is not None and (table.identity is None or table.identity.table != binding.table_id)

    def _with_ids(self, binding: TableBinding) -> TableBinding:
        table = self._before.get(binding.table)
        if table is None or table.identity is None or not table.columns:
            return binding
        ids = _column_ids(table)
        if binding.table_id == table.identity.table:
            columns = [column._replace(id=column.id or ids.get(column.current, "")) for column in binding.columns]
        elif not self._prefers_names and (binding.table_id in self._former_ids or binding.table_id in self._names_by_id):
            return binding
        else:
            columns = [column._replace(id=ids.get(column.current, "")) for column in binding.columns]
        return binding._replace(table_id=table.identity.table, columns=tuple(columns))


def _by_name(database: DatabaseSource) -> dict[str, TableDefinition]:
    return {database.table_name(table.schema, table.table): table for table in database.tables.values()}


def _column_ids(table: TableDefinition) -> dict[str, str]:
    ids = {} if table.identity is None else table.identity.columns
    return {field.upper(): column_id for field, column_id in ids.items()}


def _found(column: BoundColumn, fields: set[str], names_by_id: Mapping[str, str]) -> BoundColumn:
    if not (column.id and names_by_id):
        return column._replace(is_dropped=column.current not in fields)
    if column.id not in names_by_id:
        return column._replace(is_dropped=True)
    return column._replace(current=names_by_id[column.id], is_dropped=False)
