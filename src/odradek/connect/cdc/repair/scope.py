"""The part of a table that a repair covers. `narrowing` derives it from a migration."""

from __future__ import annotations

from typing import Final

import msgspec

from odradek.connect.cdc.common.row_ranges import RowRange

# A scope is stored with each chunk's offset.
SCOPE_BYTES_MAX: Final = 16 << 10


class Scope(msgspec.Struct, frozen=True, omit_defaults=True):
    """It has either `columns` or the other fields. An empty scope needs no repair."""

    # The lower-case names of the columns that were added, dropped or renamed. All keys and all other values are unchanged.
    # A *fill* publishes the rows again, without a scan for deleted keys.
    columns: frozenset[str] = frozenset()
    # Only these rows may differ. The topic's records before `since_ms` have none of them.
    ranges: tuple[RowRange, ...] = ()
    since_ms: int = 0
    # Whether any other row may have been deleted. All keys are compared then, but those rows are not published.
    has_deletes: bool = False
    # Whether the counts of a table without a primary key are unknown, as after a restart.
    lacks_counts: bool = False
    # Its new columns whose statements the stream has yet to reach. The topic has its counts only if they turn out to be constant.
    awaited_columns: frozenset[str] = frozenset()

    @classmethod
    def parse(cls, text: str) -> Scope | None:
        """A whole repair has no text."""
        return msgspec.json.decode(text, type=cls) if text else None

    @property
    def text(self) -> str:
        """That of a wider scope if it is too long. Empty if it takes a whole repair after all."""
        data = msgspec.json.encode(self, order="sorted")
        is_mixed = self.columns and (self.ranges or self.has_deletes or self.lacks_counts)
        if is_mixed:
            return ""
        if len(data) <= SCOPE_BYTES_MAX:
            return data.decode()
        has_only_deletes = self.ranges and all(rows.is_deleted for rows in self.ranges)
        return Scope(has_deletes=True).text if has_only_deletes else ""

    @property
    def condition(self) -> str:
        return " OR ".join(f"({rows.condition})" for rows in self.ranges)

    def union(self, other: Scope) -> Scope:
        if self == DEFAULTS:
            return other
        return Scope(
            self.columns | other.columns,
            tuple(dict.fromkeys(self.ranges + other.ranges)),
            min(self.since_ms, other.since_ms),
            self.has_deletes or other.has_deletes,
            self.lacks_counts or other.lacks_counts,
            self.awaited_columns | other.awaited_columns,
        )


# The scope of `default_fills`. No column has this name, so all stay ready. Any other repair displaces it.
DEFAULTS: Final = Scope(columns=frozenset({""}))
