"""Deletes the objects of one history that only the points before the window need.

With a window of a week and a base each day, the oldest point to keep is seven days old, and its base up to eight. Everything up to that
base is deleted, except for the data objects that a remaining base reuses. If a remaining base cannot be read, nothing is deleted.

Objects that were copied or undeleted have unrelated sequences. So each writer has its own sequence up to which its objects expire.
The last complete point never expires, however long the later ones lack a partition. Its base and the points on that base stay too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.backup.errors import DamagedObject, DeletionFailed
from odradek.backup.format import Base, Entry
from odradek.backup.histories import History
from odradek.backup.incomplete import last_complete_point
from odradek.backup.names import BASE, POINT, ObjectName, parse_name
from odradek.backup.reader import MISSING, HistoryReader
from odradek.buckets.bucket import Bucket
from odradek.buckets.directory_bucket import UNFINISHED_SUFFIX
from odradek.storage.tiered.store import StoreError

BASES_PER_WINDOW: Final = 7
DELETED_AT_ONCE: Final = 1_000


class _Use(NamedTuple):
    """The points of one writer on one base."""

    writer: str
    base_sequence: int


class _Pinned(NamedTuple):
    """What the last complete point needs: its base, and these writers' objects in a range of sequences."""

    bases: Sequence[ObjectName] = ()
    writers: frozenset[str] = frozenset()
    sequences: range = range(0)

    def has(self, name: ObjectName) -> bool:
        return name in self.bases if name.kind == BASE else name.writer in self.writers and name.sequence in self.sequences


def points_in_window(points: Sequence[ObjectName], window_ms: int) -> Sequence[ObjectName]:
    """The last points that cover the window. An outage, or a step of the clock, counts as at most the time between two bases."""
    covered_ms, first = 0, len(points) - 1
    while first > 0 and covered_ms < window_ms:
        elapsed_ms = points[first].time_ms - points[first - 1].time_ms
        covered_ms += max(0, min(elapsed_ms, window_ms // BASES_PER_WINDOW))
        first -= 1
    return points[max(first, 0) :]


def expired_points(points: Sequence[ObjectName], window_ms: int) -> list[ObjectName]:
    """The points whose base no point of the window needs."""
    needed = {point.base_sequence for point in points_in_window(points, window_ms)}
    return [point for point in points if point.base_sequence not in needed]


def first_needed_base(history: History, window_ms: int) -> ObjectName | None:
    """The base of the window's first point. None if the listing does not show which one that is."""
    points = points_in_window(history.points, window_ms)
    bases = _possible_bases(history, _Use(points[0].writer, points[0].base_sequence)) if points else []
    return bases[0] if len(bases) == 1 else None


def _points_to_keep(points: Sequence[ObjectName], window_ms: int, current_base: ObjectName) -> list[ObjectName]:
    """The window ends at the current base's last point, so foreign points with later times cannot displace the backup's own."""
    end = len(points)
    for index, point in enumerate(points):
        if point.writer == current_base.writer or point.base_sequence == current_base.sequence:
            end = index + 1
    return [*points_in_window(points[:end], window_ms), *points[end:]]


def _possible_bases(history: History, use: _Use) -> list[ObjectName]:
    """A point names its base only by the sequence, which two chains can share. A base of its own writer is certain."""
    bases = [base for base in history.bases if base.sequence == use.base_sequence]
    return [base for base in bases if base.writer == use.writer] or bases


def _uses(points: Iterable[ObjectName]) -> set[_Use]:
    return {_Use(point.writer, point.base_sequence) for point in points}


def _last_expired_sequences(history: History, needed_uses: set[_Use], needed_bases: set[ObjectName]) -> dict[str, int]:
    """By writer. A writer without a point may have stored the records of a later point, so only the oldest needed base limits it."""
    last_sequences = dict.fromkeys(history.writers, min(use.base_sequence for use in needed_uses))
    uses = _uses(name for name in history.entries.values() if name.kind == POINT)
    for writer, _ in uses:
        last_sequences[writer] = history.writers[writer].last + 1
    kept_uses = {use for use in uses if use in needed_uses or needed_bases.intersection(_possible_bases(history, use))}
    for writer, sequence in (*kept_uses, *((base.writer, base.sequence) for base in needed_bases)):
        last_sequences[writer] = min(last_sequences[writer], sequence)
    return last_sequences


def _oldest_first(bases: Iterable[ObjectName], points: Sequence[ObjectName]) -> list[ObjectName]:
    last_indexes = {point.base_sequence: index for index, point in enumerate(points)}
    return sorted(bases, key=lambda base: (last_indexes.get(base.sequence, -1), base))


def _pinned(reader: HistoryReader, points: Sequence[ObjectName], needed_uses: set[_Use]) -> _Pinned:
    complete = last_complete_point(points)
    if complete is None or _Use(complete.writer, complete.base_sequence) in needed_uses:
        return _Pinned()
    on_base = [point for point in points if point.base_sequence == complete.base_sequence]
    writers = {point.writer for point in on_base}
    for point in {complete, on_base[-1]}:
        # A writer without a point may have stored a part of it.
        with suppress(DamagedObject):
            writers.update(run.writer for run in reader.open(point, Entry).header.runs)
    sequences = range(complete.base_sequence + 1, max(point.sequence for point in on_base) + 1)
    return _Pinned(_possible_bases(reader.history, _Use(complete.writer, complete.base_sequence)), frozenset(writers), sequences)


def expire(reader: HistoryReader, window_ms: int, current_base: ObjectName) -> int:
    """Returns the number of deleted objects. The call blocks, and can be repeated after a failure.

    Raises:
        DamagedObject: it is not known what a point of the window needs.
        DeletionFailed: if the store has kept a base, whatever precedes that base is still deleted.
    """
    history, points = reader.history, reader.history.points
    if not points:
        return 0
    needed_uses = {_Use(current_base.writer, current_base.sequence), *_uses(_points_to_keep(points, window_ms, current_base))}
    pinned = _pinned(reader, points, needed_uses)
    has_expired = _expiry_rule(history, needed_uses, pinned)
    if not any(map(has_expired, history.sizes)):
        return 0
    if unlisted := [use.base_sequence for use in needed_uses if not _possible_bases(history, use)]:
        raise DamagedObject(f"{history.name}/{min(unlisted):012}-*.{BASE}", MISSING)
    reused = _data_names(reader, [base for base in history.bases if not has_expired(base)])
    # Without its base, a point is no longer offered for a restore. One request would delete the bases in any order.
    expired_bases = _oldest_first(filter(has_expired, history.bases), points)
    for index, base in enumerate(expired_bases):
        try:
            _delete(reader.bucket, [str(base)])
        except DeletionFailed:
            # A retention policy that is longer than the window always protects some of the expired bases.
            kept_bases = expired_bases[index:]
            has_expired = _expiry_rule(history, needed_uses | {_Use(kept.writer, kept.sequence) for kept in kept_bases}, pinned)
            if any(map(has_expired, history.sizes)):
                with suppress(DamagedObject):
                    _delete_expired(reader, has_expired, reused | _data_names(reader, kept_bases))
            raise
    return len(expired_bases) + _delete_expired(reader, has_expired, reused)


def _expiry_rule(history: History, needed_uses: set[_Use], pinned: _Pinned) -> Callable[[ObjectName], bool]:
    needed_bases = {base for use in needed_uses for base in _possible_bases(history, use)}
    last_sequences = _last_expired_sequences(history, needed_uses, needed_bases)

    def has_expired(name: ObjectName) -> bool:
        return name.sequence <= last_sequences.get(name.writer, -1) and name not in needed_bases and not pinned.has(name)

    return has_expired


def _data_names(reader: HistoryReader, bases: Iterable[ObjectName]) -> set[str]:
    return {extent.name for base in bases for extent in reader.open(base, Base).header.extents}


def _delete_expired(reader: HistoryReader, has_expired: Callable[[ObjectName], bool], reused: set[str]) -> int:
    deleted_count, expired = 0, []
    for text, _ in reader.bucket.objects():
        name = parse_name(text.removesuffix(UNFINISHED_SUFFIX))
        if name is None or name.history != reader.history.name or not has_expired(name):
            continue
        if str(name).rpartition("/")[2] not in reused:
            expired.append(str(name))
        if len(expired) == DELETED_AT_ONCE:
            _delete(reader.bucket, expired)
            deleted_count, expired = deleted_count + len(expired), []
    if expired:
        _delete(reader.bucket, expired)
    return deleted_count + len(expired)


def _delete(bucket: Bucket, names: Sequence[str]) -> None:
    try:
        bucket.delete(names)
    except StoreError as error:
        raise DeletionFailed(max(names), error) from error
