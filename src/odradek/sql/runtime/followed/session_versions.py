"""What one client session requires of the versions that it reads.

A follower's versions only advance, so a session needs a check only for a `ReadPosition` that it brings from another connection.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import final

from odradek.sql.runtime.followed.read_positions import SOURCES_MAX, START, ReadPosition, read_positions_text
from odradek.sql.runtime.followed.source_follower import SourceFollower
from odradek.sql.runtime.followed.versions import Pin, Version


@final
class SessionVersions:
    """The maps are by the id of a source. `position` returns the text of the LSN or GTID that the client has set, if any."""

    def __init__(self) -> None:
        self.position: Callable[[], str] = lambda: ""
        # The last such text that the source is known to have reached.
        self.confirmed: dict[str, str] = {}
        # The number of a version with the commits before the current statement's barrier. Without it, only the latest one has them.
        self.barrier_numbers: dict[str, int] = {}
        # A REPEATABLE READ transaction sets this while one of its queries starts.
        self.is_repeatable = False
        self.pins: dict[str, Pin] = {}
        # The most recently used source is last.
        self._read: dict[str, ReadPosition] = {}
        # The sources for which no version has been compared with a given position yet.
        self._unchecked: set[str] = set()

    @property
    def read_position(self) -> str:
        """A session that continues from this text reads no earlier commit than this one has."""
        return read_positions_text(self._read)

    @property
    def pins_versions(self) -> bool:
        """Whether later statements will read any table from the version that this one chooses."""
        return self.is_repeatable or bool(self.pins)

    def continue_from(self, positions: Mapping[str, ReadPosition]) -> None:
        for source_id, position in positions.items():
            self._unchecked.add(source_id)
            self._advance(source_id, position)

    def _advance(self, source_id: str, position: ReadPosition) -> None:
        self._read[source_id] = position.later(self._read.pop(source_id, START))
        if len(self._read) > SOURCES_MAX:
            oldest = next(iter(self._read))
            del self._read[oldest]
            self._unchecked.discard(oldest)

    def required(self, follower: SourceFollower) -> ReadPosition:
        """What the next version has to include, unless it has everything that the topics have."""
        return self._read[follower.id] if follower.id in self._unchecked else START

    def accepts(self, follower: SourceFollower, version: Version) -> bool:
        """Whether neither this session nor another one of this server goes back in time with a version that is not the latest one."""
        return follower.id not in self._unchecked and version.number >= follower.pins.read_number

    def keep(self, follower: SourceFollower, version: Version) -> None:
        """Call this with the version that a statement reads. The first one of a repeatable transaction stays until `release`."""
        if follower.id in self.pins:
            return
        follower.pins.read_number = max(follower.pins.read_number, version.number)
        if follower.id in self._unchecked:
            self._unchecked.remove(follower.id)
            # After a restore of Kafka, the topics may never reach the given position.
            self._read[follower.id] = self._read[follower.id].earlier(follower.read_position)
        self._advance(follower.id, version.position)
        if self.pins_versions:
            self.pins[follower.id] = follower.pins.add(version)

    @contextmanager
    def sharing_snapshots(self) -> Iterator[None]:
        """The queries that start in the block read the same version of each source."""
        if self.pins_versions:
            yield
            return
        self.is_repeatable = True
        try:
            yield
        finally:
            self.is_repeatable = False
            self.release()

    def release(self) -> None:
        while self.pins:
            self.pins.popitem()[1].release()
