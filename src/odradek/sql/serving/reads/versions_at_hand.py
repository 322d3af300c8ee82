"""Finds the version of a source that a small read may use without waiting.

A circuit needs some time for each commit, during which the follower is ahead of it. Its previous version can still be read then, unless a
reader of this server has seen a later commit. While views are being read, small reads of tables use that version too, so that they do not
make the readers of views wait.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.followed.session_versions import SessionVersions
from odradek.sql.runtime.followed.source_follower import RECENT_MS, SourceFollower
from odradek.sql.runtime.followed.versions import Version
from odradek.sql.runtime.running.persistent import PersistentQueries

_VIEW_READS_MS: Final = 1_000


@final
class VersionsAtHand:
    def __init__(self, queries: PersistentQueries, now_ms: Callable[[], int]) -> None:
        self._queries = queries
        self._now_ms = now_ms
        # By the name of a source, when a small read last named one of its views.
        self._view_read_ms: dict[str, int] = {}

    def find(
        self, database: DatabaseSource, follower: SourceFollower, sources: Sequence[Source], session: SessionVersions, *, needs_latest: bool
    ) -> Version | None:
        """The version may lack these tables and views. With `needs_latest`, it has the session's own writes. Raises SqlError."""
        pin = session.pins.get(follower.id)
        if pin is not None:
            return pin.version
        version = self._unpinned(database, follower, sources, session, needs_latest=needs_latest)
        if not session.pins_versions:
            return version
        follower.need_all_tables()
        return None if version is None or version.deferred else version

    def _unpinned(
        self, database: DatabaseSource, follower: SourceFollower, sources: Sequence[Source], session: SessionVersions, *, needs_latest: bool
    ) -> Version | None:
        tables = [source for source in sources if source.view is None]
        latest = follower.recent(tables)
        if latest is None or not follower.read_position.includes(session.required(follower)):
            return None
        circuit = self._queries.circuits.find(database)
        if circuit is None:
            return latest
        if session.is_repeatable and not circuit.note_read(circuit.views):
            return None
        now_ms, settled = self._now_ms(), circuit.settled
        if len(tables) < len(sources):
            self._view_read_ms[database.name] = now_ms
        # A repeatable transaction can name a view later.
        needs_views = len(tables) < len(sources) or session.is_repeatable
        if settled is not None and settled.number == latest.number:
            return settled
        oldest_number = session.barrier_numbers.get(follower.id, latest.number) if needs_latest else 0
        if settled is not None and settled.number >= oldest_number and session.accepts(follower, settled):
            is_recent = 0 <= now_ms - circuit.settled_checked_ms <= RECENT_MS
            if is_recent and (needs_views or 0 <= now_ms - self._view_read_ms.get(database.name, 0) <= _VIEW_READS_MS):
                return settled
        return None if needs_views else latest
