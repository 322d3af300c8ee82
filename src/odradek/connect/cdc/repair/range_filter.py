"""Tests whether the rows of events are in the ranges of a scope."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, final

from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.cdc.common.row_ranges import RowRange

UNCOMPARABLE: Final = "a record cannot be compared with the changed partitions or foreign keys"


class ScopeUnusable(Exception):
    """The table needs a whole repair."""


@final
class RangeFilter:
    """It raises ScopeUnusable."""

    def __init__(self, ranges: Sequence[RowRange], builder: ChangeEvents) -> None:
        self.columns = {rows.column for rows in ranges}
        if not self.columns <= builder.field_names.keys():
            raise ScopeUnusable("its events lack the column that selects the changed rows")
        self._schemas = builder.schema.by_name["after"].by_name
        self._ranges = [(rows, builder.field_names[rows.column]) for rows in ranges]
        self.fields = {field for _, field in self._ranges}

    def includes(self, row: Mapping[str, Any]) -> bool:
        try:
            return any(rows.includes(row.get(field), self._schemas[field].name) for rows, field in self._ranges)
        except ValueError as error:
            raise ScopeUnusable(UNCOMPARABLE) from error
