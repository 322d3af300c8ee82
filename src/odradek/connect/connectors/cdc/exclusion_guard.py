"""Keeps a migration from publishing a column that CREATE SOURCE excludes. It does no I/O.

An exclusion is a name, but a migration can give the same values another one. So the guard remembers the columns of each table with an
excluded one, and rejects a definition in which that column may have been renamed or copied. A new list of exclusions starts afresh.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple, final

from odradek.changes.source_config import pattern_name, qualified_column
from odradek.connect.connectors.cdc.settings import CdcSettings

_REMEDY: Final = "Update EXCLUDE COLUMNS with CREATE OR REPLACE SOURCE"


class KnownColumns(NamedTuple):
    """Lower-case names, in the table's order."""

    names: list[str]
    excluded: list[str]


@final
class ExclusionGuard:
    """The task stores `known`, which is by table."""

    def __init__(self, settings: CdcSettings) -> None:
        written = [pattern for pattern in settings.column_exclude_list if settings.table_catalog and pattern_name(pattern) != pattern]
        self.is_enabled = bool(written)
        self._qualified = [name.lower() for pattern in written if (name := qualified_column(pattern))]
        self.known: dict[str, KnownColumns] = {}

    def check(self, table: str, columns: Sequence[str], published: Collection[str]) -> str:
        """Why this definition could reveal an excluded column, if it could. It is remembered otherwise."""
        if not self.is_enabled:
            return ""
        current = KnownColumns([name.lower() for name in columns], [name.lower() for name in columns if name not in published])
        if renamed := self._renamed(table, current):
            return f"the excluded column {table}.{renamed} was renamed or dropped. {_REMEDY}"
        for other, known in self.known.items():
            if set(known.names) <= set(current.names) and (revealed := set(known.excluded) - set(current.excluded)):
                return f"it has all columns of {other}, including the excluded {min(revealed)}. {_REMEDY}"
        if current.excluded and current != self.known.get(table):
            # Another thread may be reading the old dictionary.
            self.known = self.known | {table: current}
        return ""

    def _renamed(self, table: str, current: KnownColumns) -> str | None:
        prefix, known = f"{table}.".lower(), self.known.get(table, KnownColumns([], []))
        expected = [*known.excluded, *(name.removeprefix(prefix) for name in self._qualified if name.startswith(prefix))]
        if missing := [name for name in expected if name not in current.names]:
            return missing[0]
        # A new column can have taken the name. The renamed one keeps its position.
        for old, new in zip(known.names, current.names, strict=False):
            has_moved_back = old in known.excluded and current.names.index(old) > current.names.index(new)
            if has_moved_back and new not in known.names and new not in current.excluded:
                return old
        return None
