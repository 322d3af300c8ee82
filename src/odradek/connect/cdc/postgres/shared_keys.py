"""Tracks the rows that share a DEFERRABLE key inside one transaction.

A swap of the keys 1 and 2 is logged as 1 -> 2 and then 2 -> 1. The second change deletes the key 2, which by then belongs to the first
row, so that row must be published again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.connect.cdc.postgres.envelope import TableRecords
from odradek.connect.cdc.postgres.pgoutput import Values

# The approximate memory for one transaction. Beyond it, every removed key is looked up in the table.
TRACKED_BYTES_MAX: Final = 32 << 20
_ROW_OVERHEAD_BYTES: Final = 400


@final
class SharedKeys:
    """`find` reads the current row that has the key of a given one."""

    def __init__(self, find: Callable[[TableRecords, Sequence[str], Values], Values | None]) -> None:
        self._find = find
        # The rows that the transaction has written under each key, and the keys whose earlier row it has removed.
        self._written: dict[tuple[object, ...], list[Values]] = {}
        self._vacated: set[tuple[object, ...]] = set()
        self._size_bytes = 0

    def apply(self, table: TableRecords, before: Values | None, after: Values | None) -> Values | None:
        """Note a change with whole rows. If it deletes a key that another row still has, return that row."""
        old_key, new_key = (
            () if row is None else (table.table.id, *(row[table.positions[name]] for name in table.key_columns)) for row in (before, after)
        )
        is_known = self._size_bytes <= TRACKED_BYTES_MAX
        remaining: list[Values] = []
        if is_known:
            self._size_bytes += _ROW_OVERHEAD_BYTES + sum(len(one) for one in after or () if isinstance(one, str))
            if old_key and before:
                remaining = self._written.get(old_key, [])
                if before in remaining:
                    remaining.remove(before)
                else:
                    self._vacated.add(old_key)
            if new_key and after:
                self._written.setdefault(new_key, []).append(after)
        if before is None or old_key == new_key:
            return None
        if remaining:
            return remaining[-1]
        return None if is_known and old_key in self._vacated else self._find(table, table.key_columns, before)
