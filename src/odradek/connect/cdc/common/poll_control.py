"""What `odradek.connect.cdc.repair` requires of a CDC source's polls. Each field has one writer there, and the source only reads it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import final

# Positions of one connection can be compared.
LogPosition = tuple[int, ...]


@final
@dataclass(slots=True)
class PollControl:
    # `Repairs` sets these: whether a job is running, and whether a repair makes up for a skipped row.
    has_job: bool = False
    can_suspend: bool = False
    # A poll returns when one of these positions has passed. `Turns` sets the first for a job, and `Cataloging` the second.
    awaited: LogPosition | None = None
    barrier: LogPosition | None = None
    # `FirstSnapshots` sets these: whether it has work, and a position like the two above.
    has_snapshot: bool = False
    snapshot_turn: LogPosition | None = None
    # `Barriers` sets this from another thread, to end a poll that waits for changes.
    is_woken: bool = False
    # Only the source sets this. `Barriers` calls it after setting `is_woken`, so that the poll need not keep checking.
    interrupt: Callable[[], None] = lambda: None
    # `Cataloging` sets this. It queries the database and sets `barrier` if a request has none yet. A source may call it in a poll's
    # thread, so that one poll finds the barrier's position and also passes it.
    locate_barrier: Callable[[], None] = lambda: None
    # `Watch` sets these: the tables with a compacted topic, and those that an initial snapshot leaves to a repair.
    compacted: set[str] = field(default_factory=set)
    unsnapshotted: set[str] = field(default_factory=set)

    @property
    def is_hurried(self) -> bool:
        """Whether a poll must not wait for changes."""
        return self.has_job or self.has_snapshot or self.is_woken or self.barrier is not None
