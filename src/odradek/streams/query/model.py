"""Queries and their results. They hold serialized keys and values, so they can pass between processes and instances.

Every entry has a position, which sorts the same way in all partitions of a store. A page is complete up to its cursor, so the pages of
several workers or instances can be merged, and the next query continues after that cursor.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Final, TypeAlias

from odradek.streams.backends.snapshots import SnapshotUse
from odradek.streams.durations import TIME_MAX
from odradek.streams.errors import StreamsError

LIMIT_DEFAULT: Final = 100
LIMIT_MAX: Final = 10_000
PAGE_BYTES_MAX: Final = 4 << 20
# A query blocks its worker, so a page also ends after this many entries, including those that did not match.
SCANNED_MAX: Final = 20_000


class QueryError(StreamsError):
    """A query failed. The application is not affected."""


class InvalidQuery(QueryError):
    """The query is malformed, or does not fit the store."""


class UnknownStore(QueryError):
    """The topology has no queryable store of this name."""


class StoreUnavailable(QueryError):
    """A partition cannot be read here and now: it is moving, is being restored, or is on another instance."""


class CommitPending(StoreUnavailable):
    """The store is readable again after the commit that its worker has started."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """Selects `key`, or the keys with `key_from` <= key < `key_before`. The times are inclusive. `after` is a page's cursor."""

    store: str
    key: bytes | None = None
    key_from: bytes = b""
    key_before: bytes | None = None
    time_from: int | None = None
    time_to: int | None = None
    after: bytes | None = None
    limit: int = LIMIT_DEFAULT
    allows_stale: bool = False
    # Reads the committed state of running tasks, for a key-value store of a task that has snapshots.
    snapshot: SnapshotUse | None = None
    # Lets an indexed store skip the entries whose sort keys are outside these ascending, disjoint ranges. It may still return them.
    index: str | None = None
    index_ranges: tuple[tuple[bytes, bytes], ...] = ()

    def __post_init__(self) -> None:
        if not 1 <= self.limit <= LIMIT_MAX:
            raise InvalidQuery(f"the limit must be between 1 and {LIMIT_MAX}, not {self.limit}")
        if any(time is not None and not 0 <= time <= TIME_MAX for time in (self.time_from, self.time_to)):
            raise InvalidQuery("a time must be a non-negative 64-bit number of milliseconds")
        if self.key is not None and (self.key_from or self.key_before is not None):
            raise InvalidQuery("a query has either a key or a key range, not both")

    @property
    def has_times(self) -> bool:
        return self.time_from is not None or self.time_to is not None

    @property
    def times(self) -> tuple[int, int]:
        return self.time_from or 0, TIME_MAX if self.time_to is None else self.time_to


@dataclass(frozen=True, slots=True)
class Entry:
    """`start` and `end` are those of a window or session, or the interval in which a version was valid."""

    position: bytes
    partition: int
    key: bytes
    value: bytes
    start: int | None = None
    end: int | None = None
    timestamp: int = -1


@dataclass(frozen=True, slots=True)
class Page:
    """The entries of `partitions`. `cursor` is None if there are no more."""

    partitions: frozenset[int]
    entries: list[Entry]
    cursor: bytes | None = None


# A position that a scan has visited, and its entry if that matches the query.
Visit: TypeAlias = tuple[bytes, Entry | None]


def first_page(partitions: Iterable[int], scans: Iterable[Iterable[Visit]], limit: int) -> Page:
    """Merge sorted scans. A page never ends between equal positions, so a key that is in several partitions can exceed the limit."""
    entries: list[Entry] = []
    size, last = 0, None
    for count, (position, entry) in enumerate(heapq.merge(*scans, key=itemgetter(0))):
        if position != last and (len(entries) >= limit or size >= PAGE_BYTES_MAX or count >= SCANNED_MAX):
            return Page(frozenset(partitions), entries, last)
        last = position
        if entry is not None:
            entries.append(entry)
            size += len(entry.key) + len(entry.value)
    return Page(frozenset(partitions), entries)


def merged(pages: Sequence[Page], limit: int) -> Page:
    """Combine the answers to one query. If several pages have a partition, the first one counts."""
    horizon = min((page.cursor for page in pages if page.cursor is not None), default=None)
    partitions: set[int] = set()
    scans = []
    for page in pages:
        usable = (entry for entry in page.entries if entry.partition not in partitions)
        scans.append([(entry.position, entry) for entry in usable if horizon is None or entry.position <= horizon])
        partitions |= page.partitions
    page = first_page(partitions, scans, limit)
    return page if page.cursor is not None else Page(page.partitions, page.entries, horizon)
