"""How a restore keeps the identifiers of the lost history from being used again.

A backup does not know which leader epochs and ids were assigned after it was taken, or whether it was restored before. So a restore jumps
to values that it derives from the time, which advances faster than any of these counters.
"""

from __future__ import annotations

from typing import Final

# Elections do not raise a leader epoch by this much, so a gap of this size in a log marks a restore.
EPOCH_JUMP_MIN: Final = 1_000_000
# Restores that follow each other raise it only by the seconds between them.
_REPEATED_JUMP_MIN: Final = 300
_GENERATION_ORIGIN_S: Final = 1_735_689_600  # 2025-01-01
_PRODUCER_IDS_PER_GENERATION: Final = 1 << 20
# This leaves room for 100 million more elections or schemas in 32 bits.
GENERATION_MAX: Final = (1 << 31) - 100_000_000


def generation_at(now_ms: int) -> int:
    """The generation of a restore at this time. It is the lowest leader epoch and the lowest new schema id after that restore."""
    return now_ms // 1_000 - _GENERATION_ORIGIN_S


def is_restored_between(earlier_epoch: int, later_epoch: int) -> bool:
    """Whether two leader epochs of a partition indicate a restore between them."""
    return later_epoch >= max(EPOCH_JUMP_MIN, earlier_epoch + _REPEATED_JUMP_MIN)


def first_producer_id(generation: int) -> int:
    return generation * _PRODUCER_IDS_PER_GENERATION


def generation_of_producer_id(producer_id: int) -> int:
    return producer_id // _PRODUCER_IDS_PER_GENERATION


def first_schema_id(leader_epoch: int) -> int:
    """The lowest new schema id in a cluster with this leader epoch, which is how a registry learns of a restore."""
    return leader_epoch if EPOCH_JUMP_MIN <= leader_epoch <= GENERATION_MAX else 1
