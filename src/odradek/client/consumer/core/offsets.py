"""An offset as a group stores it: with the application's metadata and the leader epoch of the preceding record."""

from __future__ import annotations

from numbers import Integral
from typing import Any, Final, final

from odradek.base.errors import Misuse
from odradek.base.quick_dataclass import dataclass

# Marks the metadata of `Consumer.process`, which lists the finished records past the committed offset. The number is its version.
FINISHED_OFFSETS_PREFIX: Final = "odradek-finished:1:"


@final
@dataclass(frozen=True, slots=True)
class OffsetAndMetadata:
    """`offset` is that of the next record to read.

    `leader_epoch` is the epoch of the record before it. With it, the next owner of the partition can detect log truncation (KIP-320).
    """

    offset: int
    metadata: str = ""
    leader_epoch: int | None = None


def as_offset(given: Any) -> OffsetAndMetadata:
    """Accept a plain offset wherever an `OffsetAndMetadata` is expected, and also the equivalents of other Kafka libraries.

    Raises:
        Misuse: the offset is negative, or is not an integer.
    """
    found = given if isinstance(given, OffsetAndMetadata) else _converted(given)
    if not isinstance(found.offset, Integral):
        raise Misuse(f"{given!r} is not an offset: pass an int or an OffsetAndMetadata")
    if found.offset < 0:
        raise Misuse(f"{found.offset} is not a valid offset; to read from either end, call `seek_to_beginning` or `seek_to_end`")
    return found


def _converted(given: Any) -> OffsetAndMetadata:
    if hasattr(given, "metadata") and hasattr(given, "offset"):
        # kafka-python has -1 for an unknown epoch.
        epoch = getattr(given, "leader_epoch", None)
        return OffsetAndMetadata(given.offset, given.metadata or "", None if epoch == -1 else epoch)
    if isinstance(given, tuple) and len(given) == 2 and isinstance(given[1], str):
        # aiokafka accepts a pair of offset and metadata.
        return OffsetAndMetadata(*given)
    return OffsetAndMetadata(given)
