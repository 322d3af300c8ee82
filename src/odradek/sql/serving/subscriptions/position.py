"""The position that a subscriber resumes from.

Offsets alone do not identify rows: retention, compaction and restores change what a replay up to them yields. So a position also has a
checksum of the subscriber's rows. A server resumes only if it can derive rows with that checksum, whatever has happened to the topic.
"""

from __future__ import annotations

import re
from hashlib import blake2b
from typing import Final, NamedTuple, TypeAlias

# The offset of the next record, by partition.
Offsets: TypeAlias = tuple[int, ...]

# A checksum is the sum of the rows' hashes, so a change updates it without reading other rows.
CHECKSUM_MODULUS: Final = 1 << 128
_TEXT: Final = re.compile(r"1-([0-9a-f]{16})-([0-9a-f]{32})-([0-9]{1,18}(?:\.[0-9]{1,18})*)")


class Position(NamedTuple):
    """`fingerprint` identifies the view's generation."""

    fingerprint: str
    checksum: int
    offsets: Offsets

    @staticmethod
    def parse(text: str) -> Position | None:
        """Return None for a text that this release has not written."""
        found = _TEXT.fullmatch(text)
        if found is None:
            return None
        return Position(found[1], int(found[2], 16), tuple(map(int, found[3].split("."))))

    def __str__(self) -> str:
        return f"1-{self.fingerprint}-{self.checksum:032x}-{'.'.join(map(str, self.offsets))}"


def row_hash(key: bytes, row: bytes | None) -> int:
    """A row's part of a checksum."""
    return 0 if row is None else int.from_bytes(blake2b(key + row, digest_size=16).digest())


def has_reached(offsets: Offsets, goal: Offsets) -> bool:
    return all(offset >= wanted for offset, wanted in zip(offsets, goal, strict=True))
