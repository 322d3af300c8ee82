"""The current rows of a view and their recent versions, in a temporary database that all its subscribers share.

A *point* is the state after a commit. The log returns the difference between two points in pages, while its reader adds later versions.
A snapshot is the difference from no rows. Subscribers pin nothing: one that is too slow finds its point expired, and gets a new snapshot.
"""

from __future__ import annotations

import asyncio
import sqlite3
from bisect import bisect_left
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import closing
from functools import lru_cache
from hashlib import blake2b
from typing import Final, NamedTuple, final

from odradek.sql.serving.subscriptions.position import CHECKSUM_MODULUS, Offsets, Position, has_reached, row_hash

# Replaced versions are kept up to this size, or up to that of the current rows, so that a snapshot can outlast many changes.
HISTORY_BYTES_MIN: Final = 64 << 20
# A subscriber that is further behind gets the older commits as one batch.
POINTS_MAX: Final = 10_000
# What a version takes in addition to its row.
_VERSION_BYTES: Final = 150
_PAGE_BYTES: Final = 16 << 10
_PAGE_VERSIONS: Final = 500
_PAGES_CACHED: Final = 32
_PRUNED_PER_CALL: Final = 2_000
_SCHEMA: Final = """
    CREATE TABLE versions (id INTEGER PRIMARY KEY, key BLOB, partition INTEGER, offset INTEGER, next_id INTEGER, row BLOB);
    CREATE INDEX versions_by_key ON versions (key);
    CREATE INDEX versions_by_offset ON versions (partition, offset);
    CREATE TABLE obsolete (since_id INTEGER, version_id INTEGER, size_bytes INTEGER);
"""


class PointExpired(Exception):
    """The log no longer has the versions of a point."""


class Point(NamedTuple):
    """`version_id` is that of the newest version in this state."""

    offsets: Offsets
    version_id: int
    checksum: int


class Change(NamedTuple):
    """The rows are JSON. `old` is None for an insert, and `new` for a delete."""

    key: bytes
    old: bytes | None
    new: bytes | None


class Page(NamedTuple):
    changes: list[Change]
    is_last: bool


@final
class ChangeLog:
    """`bytes_max` is the size limit of the database."""

    def __init__(self, database: sqlite3.Connection, bytes_max: int) -> None:
        database.executescript(_SCHEMA)
        self._database = database
        self._history_bytes_max = bytes_max // 4
        self._points: deque[Point] = deque(maxlen=POINTS_MAX)
        self._version_id = 0
        self._checksum = 0
        self._current_bytes = 0
        self._history_bytes = 0
        # The states before this version are incomplete.
        self._oldest_id = 0
        self._is_closed = False
        # Subscribers that keep up all read the same page.
        self._cached_page = lru_cache(_PAGES_CACHED)(self._read_page)

    @property
    def latest(self) -> Point | None:
        return self._points[-1] if self._points else None

    def close(self) -> None:
        """All points expire."""
        self._is_closed = True
        self._cached_page.cache_clear()

    # Writing

    def write(self, identity: str, row: bytes | None, partition: int, offset: int) -> None:
        """Set or delete the row with this identity. The records of each partition must arrive in order."""
        key = blake2b(identity.encode(errors="backslashreplace"), digest_size=16).digest()
        found = self._database.execute("SELECT id, row FROM versions WHERE key = ? ORDER BY id DESC LIMIT 1", [key]).fetchone()
        old_id, old = found or (0, None)
        if old == row:
            return
        self._version_id += 1
        self._checksum = (self._checksum + row_hash(key, row) - row_hash(key, old)) % CHECKSUM_MODULUS
        self._database.execute("INSERT INTO versions VALUES (?, ?, ?, ?, NULL, ?)", [self._version_id, key, partition, offset, row])
        if found is not None:
            self._database.execute("UPDATE versions SET next_id = ? WHERE id = ?", [self._version_id, old_id])
        if old is not None:
            self._current_bytes -= len(old) + _VERSION_BYTES
            self._mark_obsolete(old_id, len(old) + _VERSION_BYTES)
        if row is None:
            self._mark_obsolete(self._version_id, _VERSION_BYTES)
        else:
            self._current_bytes += len(row) + _VERSION_BYTES

    def _mark_obsolete(self, version_id: int, size_bytes: int) -> None:
        self._database.execute("INSERT INTO obsolete VALUES (?, ?, ?)", [self._version_id, version_id, size_bytes])
        self._history_bytes += size_bytes

    def publish(self, offsets: Offsets) -> None:
        """Add a point. The log must have exactly the records before these offsets."""
        self._points.append(Point(offsets, self._version_id, self._checksum))

    def prune(self) -> None:
        """Delete some of the oldest versions, if the history is too large. The latest point never expires."""
        limit_bytes = min(max(HISTORY_BYTES_MIN, self._current_bytes), self._history_bytes_max)
        if self._history_bytes <= limit_bytes:
            return
        newest_id = self._points[-1].version_id if self._points else self._version_id
        oldest = self._database.execute("SELECT rowid, * FROM obsolete ORDER BY rowid LIMIT ?", [_PRUNED_PER_CALL]).fetchall()
        for entry, since_id, version_id, size_bytes in oldest:
            if since_id > newest_id or self._history_bytes <= limit_bytes:
                return
            self._database.execute("DELETE FROM versions WHERE id = ?", [version_id])
            self._database.execute("DELETE FROM obsolete WHERE rowid = ?", [entry])
            self._history_bytes -= size_bytes
            self._oldest_id = since_id

    # Reading

    def point_after(self, start: Point) -> Point:
        """The next commit. `start` must not be the latest point."""
        index = bisect_left(self._points, True, key=lambda point: point.offsets != start.offsets and _follows(point, start))
        return self._points[index]

    async def resume(self, position: Position) -> Point | None:
        """Return the point with the position's rows, or None if the log cannot derive them. The latest point must have its offsets."""
        # The rows are derived from the versions that exist now. The checksum shows whether one is missing.
        start = Point(position.offsets, self._oldest_id, position.checksum)
        end = self._points[bisect_left(self._points, True, key=lambda point: _follows(point, start))]
        if end.offsets == start.offsets:
            return end if end.checksum == start.checksum else None
        checksum = end.checksum
        try:
            async for page in self.pages(start, end):
                checksum += sum(row_hash(key, old) - row_hash(key, new) for key, old, new in page.changes)
        except PointExpired:
            return None
        return start if checksum % CHECKSUM_MODULUS == start.checksum else None

    async def pages(self, start: Point | None, end: Point) -> AsyncGenerator[Page]:
        """Yield each key's net change between two points, or without `start` the rows of `end`. Raises PointExpired."""
        starts = (0,) * len(end.offsets) if start is None else start.offsets
        changed = [partition for partition, offset in enumerate(starts) if offset < end.offsets[partition]]
        if not changed:
            yield Page([], is_last=True)
        for partition in changed:
            offset = starts[partition]
            while offset < end.offsets[partition]:
                if self._is_closed or (start or end).version_id < self._oldest_id:
                    raise PointExpired
                changes, offset = self._cached_page(start, end, partition, offset)
                is_last = partition == changed[-1] and offset == end.offsets[partition]
                yield Page(changes, is_last)
                if not is_last:
                    await asyncio.sleep(0)

    def _read_page(self, start: Point | None, end: Point, partition: int, first_offset: int) -> tuple[list[Change], int]:
        """Return some changes, and the offset at which to continue."""
        query = "SELECT id, key, offset, next_id, row FROM versions WHERE partition = ? AND offset >= ? AND offset < ? ORDER BY offset"
        changes: list[Change] = []
        size_bytes = 0
        with closing(self._database.execute(query, [partition, first_offset, end.offsets[partition]])) as versions:
            for count, (version_id, key, offset, next_id, row) in enumerate(versions):
                if count >= _PAGE_VERSIONS or size_bytes >= _PAGE_BYTES:
                    return changes, offset
                if next_id is not None and next_id <= end.version_id:
                    continue
                old = None if start is None else self._row_at(start, key, version_id)
                if old != row:
                    changes.append(Change(key, old, row))
                    size_bytes += len(old or b"") + len(row or b"") + _VERSION_BYTES
        return changes, end.offsets[partition]

    def _row_at(self, point: Point, key: bytes, later_id: int) -> bytes | None:
        query = "SELECT partition, offset, row FROM versions WHERE key = ? AND id < ? ORDER BY id DESC"
        with closing(self._database.execute(query, [key, later_id])) as versions:
            return next((row for partition, offset, row in versions if offset < point.offsets[partition]), None)


def _follows(point: Point, start: Point) -> bool:
    return point.version_id >= start.version_id and has_reached(point.offsets, start.offsets)
