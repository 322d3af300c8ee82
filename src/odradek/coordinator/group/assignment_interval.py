"""The minimum time between two target assignments of a consumer, share or streams group."""

from __future__ import annotations

from typing import Final

# The assignment time of a new or emptied group, whose next assignment does not wait.
NEVER_ASSIGNED: Final = 0


def is_within_interval(assigned_ms: int, interval_ms: int, now_ms: int) -> bool:
    """Whether the next assignment has to wait. A clock that was set back must not postpone it."""
    return assigned_ms != NEVER_ASSIGNED and 0 <= now_ms - assigned_ms < interval_ms
