"""The minimum time between two target assignments of a consumer, share or streams group."""

from __future__ import annotations


def is_within_interval(assigned_ms: int, interval_ms: int, now_ms: int) -> bool:
    """Whether the next assignment has to wait. `assigned_ms` is 0 if unknown. A clock that was set back must not postpone it."""
    return assigned_ms != 0 and 0 <= now_ms - assigned_ms < interval_ms
