"""Derives the window of a history whose entries do not record one.

Its writer has built a base after each seventh of the window. So a base with 4.3 days of points implies a window of 30 days, even if the
backup is only 25 days old. A backup that is younger than that seventh shows only a lower bound.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from odradek.backup.expiry import BASES_PER_WINDOW, expired_points
from odradek.backup.names import ObjectName

DAY_MS: Final = 86_400_000
# A longer pause is an outage or a step of the clock, which says nothing about the window.
PAUSE_MS_MAX: Final = 3_600_000


def implied_window_ms(points: Sequence[ObjectName], default_ms: int) -> int:
    """A window of whole days that is at least `default_ms`, and under which none of these points has expired."""
    running_ms: Counter[int] = Counter()
    for earlier, later in pairwise(points):
        running_ms[later.base_sequence] += max(0, min(later.time_ms - earlier.time_ms, PAUSE_MS_MAX))
    days = round(BASES_PER_WINDOW * max(running_ms.values(), default=0) / DAY_MS)
    window_ms = max(default_ms, days * DAY_MS)
    while expired_points(points, window_ms):
        window_ms += DAY_MS
    return window_ms
