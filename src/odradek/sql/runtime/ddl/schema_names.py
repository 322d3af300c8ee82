"""Keeps the SQL schemas of database sources apart. The schema `archive` of `shop` and the source `shop_archive` would share a name.

These decisions precede a command. A replay does not repeat them, so the tables of earlier releases keep their names.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource


def check_source_name(name: str, catalog: Catalog) -> None:
    """Raises SqlError if a new source would have the name of another source's schema."""
    if name not in catalog.databases and name.lower() in _qualifiers_of_others(name, catalog):
        raise SqlError(f"The name {name.lower()} already means a schema of another source.", hint="Choose another name for this source.")


def new_qualifiers(database: DatabaseSource, catalog: Catalog, schemas: Iterable[str]) -> dict[str, str]:
    """A numbered name for each new schema whose usual name is taken."""
    new_schemas = sorted(set(schemas) - database.schemas)
    if not new_schemas:
        return {}
    foreign, own = _qualifiers_of_others(database.name, catalog), set(map(database.qualifier, database.schemas))
    qualifiers = {}
    for schema in new_schemas:
        name, number = database.qualifier(schema), 1
        while name.lower() in foreign or name in own:
            number += 1
            name = qualifiers[schema] = f"{database.qualifier(schema)}_{number}"
        own.add(name)
    return qualifiers


def has_freed_name(database: DatabaseSource, catalog: Catalog) -> bool:
    """Whether a table can have its name now, because its rival is gone."""
    names = {
        collection: database.table_name(table.schema, table.table)
        for collection, table in database.tables.items()
        if collection in database.problems
    }
    return any(database.problems[collection] == name_taken(name) and name not in catalog.sources for collection, name in names.items())


def name_taken(name: str) -> str:
    return f"another table has the name {name}"


def _qualifiers_of_others(name: str, catalog: Catalog) -> set[str]:
    """They include those of the dropped tables that views still depend on."""
    others = [database for database in catalog.databases.values() if database.name != name]
    qualifiers = {database.qualifier(schema) for database in others for schema in database.schemas}
    qualifiers |= {table.name.partition(".")[0] for table in catalog.sources.values() if table.database not in (None, name)}
    return set(map(str.lower, qualifiers))
