"""Fetch session epochs, shared by both ends of a session (KIP-227). Compiled by mypyc."""

from __future__ import annotations

from typing import Final

NO_SESSION: Final = 0
INITIAL_EPOCH: Final = 0
FINAL_EPOCH: Final = -1
EPOCH_MAX: Final = 2**31 - 1


def next_epoch(epoch: int) -> int:
    """Return the epoch that follows `epoch`. -1 stays -1, and the count wraps to 1 rather than 0."""
    if epoch < 0:
        return FINAL_EPOCH
    return 1 if epoch == EPOCH_MAX else epoch + 1
