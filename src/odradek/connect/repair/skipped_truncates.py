"""Remembers the TRUNCATE statements that a source without `topic.repair` has skipped, so that the readers of their topics are warned.

The mark is stored before the statement's offset. A repair ends it, and so does a comparison that finds no extra key.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import final

from odradek.connect.connectors.cdc.envelope import table_topic
from odradek.connect.connectors.cdc.selection import Table
from odradek.connect.repair.job import Parts
from odradek.connect.repair.state import Comparison


@final
class SkippedTruncates:
    """Its coroutines need the turn."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._watch = parts.watch
        # Whether this run may have a warning to publish or to withdraw.
        self.has_marked = bool(self.tables())
        self._during_comparison: set[str] = set()

    def tables(self) -> list[str]:
        return sorted(name for name, state in self._watch.states.items() if state.has_skipped_truncate)

    async def store(self, truncated: Iterable[Table]) -> None:
        """Mark the tables of the last poll."""
        capture, revision = self._parts.capture, self._watch.revision
        for table in truncated:
            topic = self._parts.outlet.routed(table_topic(capture.settings, table))
            await self._watch.update(str(table), topic=topic, has_skipped_truncate=True)
            self._during_comparison.add(str(table))
            self.has_marked = True
        if self._watch.revision != revision:
            await self._parts.output.flush()

    def before_comparison(self, name: str) -> None:
        self._during_comparison.discard(name)

    async def after_comparison(self, name: str, found: Comparison) -> None:
        if name not in self.tables() or name in self._during_comparison:
            return
        shape = self._watch.shapes.get(name)
        # No repair could end the warning of a table without a key.
        is_keyless = shape is not None and not shape.key
        if is_keyless or not (found.problem or found.extra):
            await self._watch.update(name, has_skipped_truncate=False)
