"""What a CDC source has found in its log or its snapshot, apart from change events.

The source notes each item during a poll. `odradek.connect.cdc.repair` takes it exactly once, before the poll's records are sent.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple, final

from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.cdc.common.row_ranges import RowRange
from odradek.connect.data.database_table import Table


class ChangedRows(NamedTuple):
    """Only these `rows` may have changed without events. With None, any row may have been deleted, but none has changed otherwise."""

    table: Table
    rows: RowRange | None
    reason: str


@final
class LogNews:
    """Tables are named SCHEMA.TABLE. A name that can come from a statement is in lower case, because MySQL may ignore its case."""

    def __init__(self) -> None:
        self._reasons: dict[str, str] = {}
        self._versions: list[ChangeEvents] = []
        self._changed_columns: dict[str, set[str]] = {}
        self._constants: dict[str, dict[str, Any]] = {}
        self._changed_rows: list[ChangedRows] = []
        self._skipped_truncates: set[Table] = set()
        self._truncate_events: set[Table] = set()
        self._altered: set[str] = set()
        self._failures: dict[str, str] = {}
        self._has_gap = False
        self._has_ddl = False

    @property
    def needs_attention(self) -> bool:
        """For a source without a catalog, which otherwise sends its records without a check."""
        has_truncates = self._skipped_truncates or self._truncate_events
        return bool(self._versions or self._reasons or self._has_gap or self._failures or has_truncates or self._altered)

    @property
    def may_change_catalog(self) -> bool:
        return bool(self._has_ddl or self._reasons or self._failures)

    def note_reason(self, table: Table, reason: str) -> None:
        """Rows have changed without events, so the table needs a repair."""
        self._reasons.setdefault(str(table).lower(), reason)

    def take_reasons(self) -> dict[str, str]:
        taken, self._reasons = self._reasons, {}
        return taken

    def note_version(self, builder: ChangeEvents) -> None:
        """This version of a table has its first change."""
        self._versions.append(builder)

    def take_versions(self) -> list[ChangeEvents]:
        taken, self._versions = self._versions, []
        return taken

    def note_changed_columns(self, table: Table, columns: Iterable[str]) -> None:
        """A statement has added, dropped or renamed these columns, without another effect."""
        self._changed_columns.setdefault(str(table).lower(), set()).update(columns)

    def take_changed_columns(self) -> dict[str, set[str]]:
        taken, self._changed_columns = self._changed_columns, {}
        return taken

    def note_constants(self, table: Table, values: Mapping[str, Any]) -> None:
        """A statement has added these columns, and has given all rows these values."""
        self._constants.setdefault(str(table).lower(), {}).update(values)

    def take_constants(self) -> dict[str, dict[str, Any]]:
        taken, self._constants = self._constants, {}
        return taken

    def note_changed_rows(self, table: Table, rows: RowRange | None, reason: str) -> None:
        self._changed_rows.append(ChangedRows(table, rows, reason))

    def take_changed_rows(self) -> list[ChangedRows]:
        taken, self._changed_rows = self._changed_rows, []
        return taken

    def note_skipped_truncate(self, table: Table) -> None:
        """The table's TRUNCATE has no event."""
        self._skipped_truncates.add(table)

    def take_skipped_truncates(self) -> set[Table]:
        taken, self._skipped_truncates = self._skipped_truncates, set()
        return taken

    def note_truncate_event(self, table: Table) -> None:
        """The table has a key, and its TRUNCATE is published."""
        self._truncate_events.add(table)

    def take_truncate_events(self) -> set[Table]:
        taken, self._truncate_events = self._truncate_events, set()
        return taken

    def note_altered(self, tables: Iterable[Table]) -> None:
        """DDL may have changed the rows of these tables."""
        self._altered.update(str(table).lower() for table in tables)

    def take_altered(self) -> set[str]:
        taken, self._altered = self._altered, set()
        return taken

    def note_failure(self, name: str, problem: str) -> None:
        """A row of this table could not be converted."""
        self._failures.setdefault(name, problem)

    def take_failures(self) -> dict[str, str]:
        taken, self._failures = self._failures, {}
        return taken

    def note_gap(self) -> None:
        """The log may lack changes of any table."""
        self._has_gap = True

    def take_gap(self) -> bool:
        taken, self._has_gap = self._has_gap, False
        return taken

    def note_ddl(self) -> None:
        """The tables' definitions or privileges may have changed."""
        self._has_ddl = True

    def take_ddl(self) -> bool:
        taken, self._has_ddl = self._has_ddl, False
        return taken
