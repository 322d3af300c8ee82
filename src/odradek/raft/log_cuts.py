"""Tracks which flushes of the metadata log are still valid after a truncation.

A flush covers the log as it was when the flush started. If the replica has decided to truncate since then, the same offsets may hold
different, unflushed records. A follower that acknowledged them could lose committed records on power loss. The driver counts truncations
when they are decided and again when they are performed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import final

from odradek.raft.effects import Effect, InstallSnapshot, TruncateLog


@final
class LogCuts:
    """The truncation counters of one log."""

    __slots__ = ("_decided", "_performed")

    def __init__(self) -> None:
        self._decided = 0
        self._performed = 0

    def note(self, effects: Iterable[Effect]) -> None:
        """Count the truncations among newly decided effects."""
        for effect in effects:
            if isinstance(effect, (TruncateLog, InstallSnapshot)):
                self._decided += 1

    def perform(self) -> None:
        """Record that one truncation has been performed."""
        self._performed += 1

    @property
    def is_pending(self) -> bool:
        """Whether a truncation is outstanding, which invalidates any flush that starts now."""
        return self._performed < self._decided

    @property
    def count(self) -> int:
        """The value to save when a flush starts, for `is_current`."""
        return self._performed

    def is_current(self, count: int) -> bool:
        """Whether a flush that started at `count` covers the log that the replica believes it has."""
        return count == self._decided
