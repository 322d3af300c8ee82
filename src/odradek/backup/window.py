"""Finds the window that a bucket's entries record, and reports what a shorter one deletes.

The cluster stores the window too (`metadata/backup_leases.py`), and that one takes precedence. The bucket's copy is for a cluster that has
forgotten the backup, or was restored or promoted, and for `odradek backup list`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.backup.errors import DamagedObject
from odradek.backup.expiry import BASES_PER_WINDOW, points_in_window
from odradek.backup.format import Entry
from odradek.backup.histories import History
from odradek.backup.names import ObjectName, generation_of, point_time_text
from odradek.backup.reader import HistoryReader
from odradek.backup.upgrades import implied_window_ms
from odradek.base.name_lists import counted
from odradek.base.units import span_text
from odradek.buckets.bucket import Bucket

log = logging.getLogger("odradek.backup")

WINDOW_MS_DEFAULT: Final = 7 * 86_400_000
# How many damaged points are skipped in the search for the window.
POINTS_READ_MAX: Final = 3
UNDO_MS_MAX: Final = 3_600_000
SHORTENED: Final = "the backup's window was shortened"


def recorded_window_ms(bucket: Bucket, history: History) -> int | None:
    """The window of the history's last point, or None if that has none or is damaged. The call blocks."""
    reader = HistoryReader(bucket, history)
    for point in reversed(history.points[-POINTS_READ_MAX:]):
        with suppress(DamagedObject):
            return reader.open(point, Entry).header.window_ms
    return None


def inherited_window_ms(bucket: Bucket, histories: Mapping[str, History], name: str, other_window_ms: int | None) -> int:
    """The window for the history `name` if neither an option nor the cluster has one. The call blocks.

    `other_window_ms` is the longest window of the cluster's other backups, so that a backup keeps its window when it moves.
    """
    with_points = {key: points for key, history in histories.items() if (points := history.points)}
    if name not in with_points:
        if other_window_ms is not None:
            return other_window_ms
        # Only a restored or promoted cluster continues another history.
        if not with_points or generation_of(name) == 0:
            return WINDOW_MS_DEFAULT
        name = max(with_points, key=lambda key: with_points[key][-1].time_ms)
    return recorded_window_ms(bucket, histories[name]) or implied_window_ms(with_points[name], WINDOW_MS_DEFAULT)


def is_shortened(points: Sequence[ObjectName], previous_ms: int | None, window_ms: int) -> bool:
    """Without a previous window, the points tell: expiry leaves at most the window and two intervals between bases."""
    if previous_ms is not None:
        return window_ms < previous_ms
    return len(points_in_window(points, window_ms + 2 * window_ms // BASES_PER_WINDOW)) < len(points)


def undo_ms(window_ms: int) -> int:
    """How long expiry waits after the window was shortened to this one."""
    whole_seconds = max(1, window_ms // BASES_PER_WINDOW // 1_000)
    return min(whole_seconds * 1_000, UNDO_MS_MAX)


def log_shortening(points: Sequence[ObjectName], previous_ms: int | None, window_ms: int) -> None:
    outside = points[: len(points) - len(points_in_window(points, window_ms))]
    deleted = "no point yet"
    if outside:
        first, last = point_time_text(outside[0].time_ms), point_time_text(outside[-1].time_ms)
        deleted = f"{counted(len(outside), 'point')} from {first} to {last}"
    previous = span_text(previous_ms or implied_window_ms(points, WINDOW_MS_DEFAULT))
    log.warning(
        SHORTENED,
        extra={
            "from": previous,
            "to": span_text(window_ms),
            "deletes": deleted,
            "help": f"to undo this, start the service with `--window {previous}`, or `up` with `--backup-window {previous}`, "
            f"within {span_text(undo_ms(window_ms))}",
        },
    )
