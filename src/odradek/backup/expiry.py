"""Deletes the objects of one history that only the points before the window need.

With a window of a week and a base each day, the oldest point to keep is seven days old, and its base up to eight. Everything up to that
base is deleted, except for the data objects that a remaining base reuses. If a remaining base cannot be read, nothing is deleted.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.backup.errors import DamagedObject
from odradek.backup.format import Base
from odradek.backup.names import BASE, ObjectName, parse_name
from odradek.backup.reader import MISSING, HistoryReader
from odradek.buckets.directory_bucket import UNFINISHED_SUFFIX

BASES_PER_WINDOW: Final = 7
DELETED_AT_ONCE: Final = 1_000


def points_in_window(points: Sequence[ObjectName], window_ms: int) -> Sequence[ObjectName]:
    """The last points that cover the window. An outage, or a step of the clock, counts as at most the time between two bases."""
    covered_ms, first = 0, len(points) - 1
    while first > 0 and covered_ms < window_ms:
        elapsed_ms = points[first].time_ms - points[first - 1].time_ms
        covered_ms += max(0, min(elapsed_ms, window_ms // BASES_PER_WINDOW))
        first -= 1
    return points[max(first, 0) :]


def expire(reader: HistoryReader, window_ms: int, current_base: ObjectName) -> int:
    """Returns the number of deleted objects. The call blocks, and can be repeated after a failure.

    Raises:
        DamagedObject: it is not known what a point of the window needs.
    """
    history = reader.history
    kept_points = points_in_window(history.points, window_ms)
    if not kept_points:
        return 0
    needed = {current_base.sequence, *(point.base_sequence for point in kept_points)}
    last_sequence = min(needed)
    kept_bases = [base for base in history.bases if base.sequence >= last_sequence]
    if len(kept_bases) == len(history.bases) and all(sequence > last_sequence for sequence, _ in history.entries):
        return 0
    if unlisted := needed - {base.sequence for base in kept_bases}:
        raise DamagedObject(f"{history.name}/{min(unlisted):012}-*.{BASE}", MISSING)
    reused = {extent.name for base in kept_bases for extent in reader.open(base, Base).header.extents}
    # Without its base, a point is no longer offered for a restore. One request would delete the bases in any order.
    expired_bases = [str(base) for base in sorted(history.bases) if base.sequence < last_sequence]
    for base in expired_bases:
        reader.bucket.delete([base])
    deleted_count, expired = len(expired_bases), []
    for text, _ in reader.bucket.objects():
        name = parse_name(text.removesuffix(UNFINISHED_SUFFIX))
        if name is None or name.history != history.name or name.sequence > last_sequence or name in kept_bases:
            continue
        if (name.kind != BASE or name.sequence < last_sequence) and str(name).rpartition("/")[2] not in reused:
            expired.append(str(name))
        if len(expired) == DELETED_AT_ONCE:
            reader.bucket.delete(expired)
            deleted_count, expired = deleted_count + len(expired), []
    if expired:
        reader.bucket.delete(expired)
    return deleted_count + len(expired)
