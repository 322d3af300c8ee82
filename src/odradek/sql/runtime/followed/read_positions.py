"""How far a session has read, in a form that every server can compare with its versions. This module is pure.

A database's own position would not do: MySQL without GTIDs has none, a repair changes a table between two of them, and a restored
database uses them again. Offsets in the source's topics have none of these faults.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

# A text has the positions of this many sources at most.
SOURCES_MAX: Final = 64
_ENTRY: Final = re.compile(r"([0-9a-zA-Z_-]{1,64})\.([0-9]{1,18})\.([0-9]{1,18})")


class ReadPosition(NamedTuple):
    """The offsets after the last included record of a source's transaction topic, and of its catalog topic."""

    transactions: int = 0
    catalog: int = 0

    def includes(self, other: ReadPosition) -> bool:
        return self.transactions >= other.transactions and self.catalog >= other.catalog

    def later(self, other: ReadPosition) -> ReadPosition:
        """The first position that includes both."""
        return ReadPosition(max(self.transactions, other.transactions), max(self.catalog, other.catalog))

    def earlier(self, other: ReadPosition) -> ReadPosition:
        """The last position that both include."""
        return ReadPosition(min(self.transactions, other.transactions), min(self.catalog, other.catalog))


START: Final = ReadPosition()


def parse_read_positions(text: str) -> dict[str, ReadPosition] | None:
    """Return the positions by the id of their source, or None for an invalid text. Several texts can be joined with commas."""
    positions: dict[str, ReadPosition] = {}
    for entry in filter(None, map(str.strip, text.split(","))):
        found = _ENTRY.fullmatch(entry)
        if found is None:
            return None
        source_id = found[1]
        positions[source_id] = ReadPosition(int(found[2]), int(found[3])).later(positions.get(source_id, START))
        if len(positions) > SOURCES_MAX:
            return None
    return positions


def read_positions_text(positions: Mapping[str, ReadPosition]) -> str:
    return ",".join(f"{source_id}.{position.transactions}.{position.catalog}" for source_id, position in positions.items())
