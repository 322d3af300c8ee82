"""Orders the changes of one key. A key moves to another partition when its bytes or the number of partitions change.

In a partition, the record that is read later wins. Between partitions, the later timestamp does. A source writes many records in one
millisecond, so the position in the database's log breaks ties. It cannot come first: tombstones have none, and a restore rewinds it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

# The record's timestamp, the log position, the partition and the offset.
Stamp: TypeAlias = tuple[int, int, int, int]

TIMESTAMP: Final = 0
POSITION: Final = 1
PARTITION: Final = 2
POSITION_MAX: Final = (1 << 63) - 1
_BINLOG_OFFSET_BITS: Final = 36


def supersedes(change: Sequence[int], known: Sequence[int]) -> bool:
    """Whether a change replaces one that was read before it. Both are stamps, which need no offset."""
    return change[PARTITION] == known[PARTITION] or (change[TIMESTAMP], change[POSITION]) >= (known[TIMESTAMP], known[POSITION])


def log_position(source: object) -> int | None:
    """Return PostgreSQL's LSN or MySQL's binlog position from an event's `source`."""
    if not isinstance(source, dict):
        return None
    if type(lsn := source.get("lsn")) is int:
        return lsn & POSITION_MAX
    if type(offset := source.get("pos")) is int and (number := str(source.get("file")).rpartition(".")[2]).isdecimal():
        return ((int(number[-9:]) << _BINLOG_OFFSET_BITS) + offset) & POSITION_MAX
    return None
