"""Keeps a new table out of the directory of a renamed one, where an engine's orphan cleanup for either would destroy the other."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from itertools import islice
from typing import Final
from urllib.parse import urlsplit
from uuid import UUID

from pyiceberg.catalog import Catalog
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.table import Table
from pyiceberg.table.update import SetLocationUpdate
from pyiceberg.typedef import Identifier

from odradek.tables.snapshots import HINT_FILE, commit_updates

log = logging.getLogger("odradek.tables")

# A catalog with more tables is not searched.
TABLES_MAX: Final = 200


def ensure_own_location(table: Table) -> bool:
    """Move a table that has never had a snapshot, and return whether it moved. A dropped table's directory is reused."""
    location, suffix = table.location().rstrip("/"), f"-{table.metadata.table_uuid.hex}"
    if table.metadata.last_sequence_number or location.endswith(suffix):
        return False
    if not table.io.new_input(f"{location}/metadata/{HINT_FILE}").exists() or tables_sharing_location(table) == set():
        return False
    if not commit_updates(table, [SetLocationUpdate(location=location + suffix)]):
        raise CommitFailedException(f"another writer has changed {'.'.join(table.name())} while it was being created")
    extra = {"table": ".".join(table.name()), "location": table.location()}
    log.warning("a new table has another location, because an earlier table may use the default one", extra=extra)
    return True


def tables_sharing_location(table: Table) -> set[UUID] | None:
    """The UUIDs of the catalog's other tables at this table's location, or None if the catalog cannot be searched."""
    try:
        names = other_table_names(table)
        if names is None:
            return None
        others = (table.catalog.load_table(name) for name in names)
        return {one.metadata.table_uuid for one in others if _directory(one) == _directory(table)}
    except Exception as error:  # catalogs and stores raise many libraries' errors, for example for another user's table
        log.debug("the catalog cannot be searched", exc_info=error)
        return None


def other_table_names(table: Table) -> set[Identifier] | None:
    """Return None if the catalog has too many tables. Propagates the catalog's errors."""
    names = list(islice(_table_names(table.catalog, ()), TABLES_MAX + 1))
    if len(names) > TABLES_MAX:
        return None
    return set(names) - {table.name()}


def _table_names(catalog: Catalog, parent: Identifier) -> Iterator[Identifier]:
    for namespace in catalog.list_namespaces(parent):
        if len(namespace) > len(parent):
            yield from catalog.list_tables(namespace)
            yield from _table_names(catalog, namespace)


def _directory(table: Table) -> tuple[str, str]:
    """Engines spell the scheme differently, as in file:/, file:/// and s3a://."""
    url = urlsplit(table.location())
    return url.netloc, url.path.rstrip("/")
