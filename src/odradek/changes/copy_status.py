"""What Connect's REST API reports about a sink that keeps a copy. The times are those of the Connect worker's clock.

Phases, kinds and states are text in the structs, because a later release may add one.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

import msgspec

# The `problem` of a webhook's comparison.
UNREADABLE_TARGET: Final = "the target cannot be read, so it cannot be compared"


class CopyPhase(StrEnum):
    """In the order of precedence: a sink has the last phase that one of its tables has."""

    # The source no longer has the table. The target keeps its rows.
    DROPPED = "dropped"
    STREAMING = "streaming"
    # It follows its relation, but has missing, outdated or extra rows. The `problem` has the causes.
    DIFFERS = "differs"
    # The rest is not current. This one waits for a snapshot or a repair of the source.
    WAITING = "waiting"
    # It is compared with its relation after a takeover, a migration or a loss of records.
    REPAIRING = "repairing"
    COPYING = "copying"
    STARTING = "starting"
    # The `problem` has the cause and the remedy. The sink retries.
    BLOCKED = "blocked"


class JobKind(StrEnum):
    VERIFY = "verify"
    REPAIR = "repair"


class JobState(StrEnum):
    WAITING = "waiting"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"


class TableCopyStatus(msgspec.Struct, frozen=True):
    """`relation` is a view's name or a table's `collection`, and `target` the name of its copy."""

    relation: str
    topic: str
    target: str
    phase: str
    problem: str = ""
    # The progress of a first copy, in the offsets that are left to read.
    lag: int = 0
    # When its last whole comparison with the relation has ended.
    checked_ms: int | None = None
    # How often the sink has repaired the copy automatically.
    repairs: int = 0


class TableComparison(msgspec.Struct, frozen=True):
    """`changed` counts the keys that were written meanwhile, and skipped. After a repair, the differences are those that it has fixed."""

    relation: str
    topic: str
    rows: int = 0
    missing: int = 0
    extra: int = 0
    different: int = 0
    changed: int = 0
    # The first differences, such as `missing {"id":7}`.
    keys: tuple[str, ...] = ()
    # Why it could not be compared, or still differs after a repair.
    problem: str = ""
    # The extra rows whose keys the topic does not have, not even as deletes. They come first in `keys`.
    foreign: int = 0


class JobStatus(msgspec.Struct, frozen=True):
    """The last verification or repair that was requested. `activity` and `rows` are its progress."""

    id: str
    kind: str
    state: str
    activity: str = ""
    rows: int = 0
    problem: str = ""
    tables: tuple[TableComparison, ...] = ()


class CopyStatus(msgspec.Struct, frozen=True):
    """A task that is stopped or has failed leaves its last status, whose `staleness_seconds` keeps growing."""

    phase: str
    # Why the copy is not current or not equal, with the remedy. It includes the problems of the first tables.
    problem: str = ""
    # The target has every commit up to this time, apart from the rows that make it differ. None until the first copy is complete.
    complete_ms: int | None = None
    staleness_seconds: float | None = None
    tables: tuple[TableCopyStatus, ...] = ()
    job: JobStatus | None = None

    @property
    def checked_ms(self) -> int | None:
        """The oldest whole check of its tables. None until each has had one."""
        times = [table.checked_ms or 0 for table in self.tables if table.phase != CopyPhase.DROPPED]
        return min(times, default=0) or None
