"""Notices the rows that appear at or before the JDBC source's offset, whatever their cause. This module does no I/O.

The source remembers its recent rows, so it can tell which of them are new and deliver those. Of the older rows it knows only the count,
which it stores in its offset. Deletes and updates only lower that count, so a higher one proves that the source has missed a row.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import Final, final

from odradek.connect.connectors.jdbc.new_rows import Position, Row

# The field of the source offset.
ROW_COUNT: Final = "row_count"


@final
class PassedRows:
    """The recent rows are those after `older_end`. `older_count` is the most rows that can be at or before it, or None if it is unknown."""

    def __init__(self, position: Position, count: int | None, *, recent_count_min: int) -> None:
        self.older_end = position
        self.older_count = 0 if position == Position() else count
        self.recent_count_min = recent_count_min
        # The position and the hash of each row, in the order of their positions.
        self._recent: list[tuple[Position, int]] = []

    @property
    def recent_count(self) -> int:
        return len(self._recent)

    @property
    def count(self) -> int | None:
        """The most rows that can be at or before the offset."""
        return None if self.older_count is None else self.older_count + len(self._recent)

    def add(self, rows: Sequence[Row], position: Position) -> None:
        """Remember all rows of the next position."""
        self._recent += [(position, _hash_of(row)) for row in rows]
        if len(self._recent) >= 2 * self.recent_count_min:
            self._forget_oldest()

    def _forget_oldest(self) -> None:
        end = len(self._recent) - self.recent_count_min
        while end > 0 and self._recent[end - 1][0] == self._recent[end][0]:
            end -= 1
        if end == 0:
            return
        self.older_end = self._recent[end - 1][0]
        if self.older_count is not None:
            self.older_count += end
        del self._recent[:end]

    def changed_positions(self, current: Counter[Position]) -> list[Position]:
        """The recent positions that have gained or lost a row. `current` has their row counts in the database."""
        known = Counter(position for position, _ in self._recent)
        return [position for position in known.keys() | current.keys() if known[position] != current[position]]

    def replace(self, current: Mapping[Position, Sequence[Row]]) -> list[Row]:
        """Take the current rows of the changed positions, and return those that were not delivered yet."""
        if not current:
            return []
        delivered = Counter(entry for entry in self._recent if entry[0] in current)
        self._recent = [entry for entry in self._recent if entry[0] not in current]
        late_rows = []
        for position, rows in sorted(current.items(), key=itemgetter(0)):
            for row in rows:
                entry = position, _hash_of(row)
                self._recent.append(entry)
                delivered[entry] -= 1
                if delivered[entry] < 0:
                    late_rows.append(row)
        self._recent.sort(key=itemgetter(0))
        return late_rows


def _hash_of(row: Row) -> int:
    """Arrays are not hashable, and NaN equals itself only as text."""
    return hash(repr(tuple(row.values())))
