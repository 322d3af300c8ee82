"""An offset as a group stores it: with the application's metadata and the leader epoch of the preceding record."""

from __future__ import annotations

from typing import final

from odradek.base.errors import Misuse
from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class OffsetAndMetadata:
    """`offset` is that of the next record to read.

    `leader_epoch` is the epoch of the record before it. With it, the next owner of the partition can detect log truncation (KIP-320).
    """

    offset: int
    metadata: str = ""
    leader_epoch: int | None = None


def as_offset(given: int | OffsetAndMetadata) -> OffsetAndMetadata:
    """Accept a plain offset wherever an `OffsetAndMetadata` is expected.

    Raises:
        Misuse: the offset is negative.
    """
    found = given if isinstance(given, OffsetAndMetadata) else OffsetAndMetadata(given)
    if found.offset < 0:
        raise Misuse(f"{found.offset} is not a valid offset")
    return found
