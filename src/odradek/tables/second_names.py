"""Finds out whether a table is also registered under a second name, which may need the files that the first no longer references."""

from __future__ import annotations

import logging
from typing import Final, final

from pyiceberg.table import Table
from pyiceberg.typedef import Identifier
from pyiceberg.utils.properties import property_as_bool

from odradek.base.errors import OdradekError
from odradek.tables.table_location import TABLES_MAX, other_table_names

log = logging.getLogger("odradek.tables")

# How many of the tables that it already knows a search loads again, because a name can be dropped and reused.
RELOADED_MAX: Final = 10
# The owner's statement that the table has no second name, for a catalog that cannot be searched.
UNSHARED_PROPERTY: Final = "odradek.orphan-files.unshared"
UNSEARCHABLE_REASON: Final = (
    f"the catalog has over {TABLES_MAX} tables or an unreadable one; "
    f"if the table has no second name, set its property {UNSHARED_PROPERTY}=true"
)


class FilesMayBeShared(OdradekError):
    """Files that this table does not reference may belong to a second name of it."""


def is_declared_unshared(table: Table) -> bool:
    return bool(property_as_bool(table.properties, UNSHARED_PROPERTY, False))


@final
class SecondNameSearch:
    """Remembers the unrelated tables. Otherwise every table would load every other one after each few commits."""

    def __init__(self) -> None:
        self._table_id: object = None
        # The least recently loaded come first.
        self._unrelated: list[Identifier] = []

    def has_second_name(self, table: Table) -> bool | None:
        """Return None if the catalog cannot be searched."""
        if table.metadata.table_uuid != self._table_id:
            self._table_id = table.metadata.table_uuid
            self._unrelated = []
        try:
            return self._search(table)
        except Exception as error:  # catalogs and stores raise many libraries' errors, for example for another user's table
            log.debug("the catalog cannot be searched", exc_info=error)
            return None

    def _search(self, table: Table) -> bool | None:
        names = other_table_names(table)
        if names is None:
            return None
        self._unrelated = [name for name in self._unrelated[RELOADED_MAX:] if name in names]
        for name in sorted(names.difference(self._unrelated)):
            if table.catalog.load_table(name).metadata.table_uuid == self._table_id:
                return True
            self._unrelated.append(name)
        return False
