"""Keeps a name from meaning another table of a source whose schema or name differs only in case.

A name may match a table in another case, but only if the database has nothing that the name means exactly.
"""

from __future__ import annotations

from odradek.base.sql_labels import unfolded
from odradek.changes.database_url import POSTGRESQL
from odradek.sql.errors import NotFound, SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.syntax.cursor import stored_name
from odradek.sql.language.syntax.expressions import Node
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import SourceRef


def check_cases(tree: Node, visible: Catalog, whole: Catalog) -> None:
    """Raises SqlError if a name with a schema would read a table that it may not mean. `whole` includes what the user may not see."""
    if not whole.databases:
        return
    for node in nodes_of(tree):
        if isinstance(node, SourceRef) and node.schema:
            _check_reference(node, visible, whole)


def _check_reference(reference: SourceRef, visible: Catalog, whole: Catalog) -> None:
    name = reference.full_name
    table = visible.sources.get(name)
    if table is None:
        similar = visible.tables_in_any_case(name)
        if len(similar) != 1:
            # The planner reports that.
            return
        table = similar[0]
        meant = whole.database_table(name)
        if meant is None or meant.name != table.name:
            raise NotFound(name, f"{name} does not exist.", reference.position, visible.suggestion(name))
    if table.upstream is not None and table.upstream.database in whole.databases:
        _check_twins(reference, table.upstream.collection, whole.databases[table.upstream.database])


def _check_twins(reference: SourceRef, collection: str, database: DatabaseSource) -> None:
    for twin in database.case_twins.get(collection, ()):
        table = database.tables[collection]
        remedy = _remedy(reference.written, table.table, twin.table, is_mysql=database.url.kind != POSTGRESQL)
        if remedy is not None:
            message = f"The name {database.qualifier(table.schema)}.{reference.written or unfolded(reference.name)} is ambiguous."
            raise SqlError(message, reference.position, f"The database has tables whose names differ only in case. {remedy}")


def _remedy(written: str, table: str, twin: str, *, is_mysql: bool) -> str | None:
    """None if `written`, which has resolved to `table`, cannot mean `twin`. It does not show whether the name had quotes."""
    if stored_name(twin) != stored_name(table):
        # MySQL does not fold the name of a table, so its users write `Orders` without quotes.
        if is_mysql and written == twin:
            return "Put the name in double quotes."
        return None
    # `orders` and `"ORDERS"` have the same stored name, so only the earlier table is declared.
    if table == table.lower():
        if written == twin:
            return "Only the one in lower case can be read, so write the name in lower case."
        return None
    if is_mysql and written == table:
        return None
    return "Rename one of them, or list only one in FOR TABLES."
