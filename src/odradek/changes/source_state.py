"""The state machine of a CDC source. It decides the source's progress record and the status of each table.

Progress is measured with *marks*. A mark is the end of the database's log at some time. It is first sampled, then passed by the stream,
and finally delivered, when Kafka has all records before it. Only a delivered mark is reported, so every delay on the way shows in its
age, and an idle database stays fresh. The clock of the database is never used.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

from msgspec.structs import replace

from odradek.base.clock_steps import CLOCK_DIFFERENCE_MS_MAX
from odradek.changes.catalog import CatalogProgress, CatalogTable, SourcePhase, TableStatus

# A source that is further behind keeps every second mark.
MARKS_MAX: Final = 1_024
# A new record needs this much progress, or this much time without any.
_PROGRESS_MS_MIN: Final = 1_000
_SILENCE_MS_MAX: Final = 3_000
CATCHING_UP: Final = "the source is catching up with the database"


class Mark(NamedTuple):
    """`time_ms` precedes the query for `position`. Another connection may reach another server, with other positions."""

    connection: int
    position: tuple[int, ...]
    time_ms: int


class TableFacts(NamedTuple):
    # The status in the catalog, if the table is listed.
    previous: TableStatus | None
    # Why the table cannot be captured, and why it is read again.
    obstacle: str = ""
    repair_reason: str | None = None
    # Whether the record has the table's current definition.
    is_described: bool = True
    # Whether it is among the `tables_ahead`.
    is_ahead: bool = False


@final
class SourceState:
    def __init__(self, now_ms: int) -> None:
        self.progress = CatalogProgress(SourcePhase.STARTING, now_ms)
        # Whether the stream has passed the end of the log since the start, the last snapshot and the last unchecked change.
        self.is_settled = False
        self._marks: list[Mark] = []
        # By table, when a query has last given its events a value.
        self._reselected_ms: dict[str, int] = {}

    @property
    def has_marks(self) -> bool:
        return bool(self._marks)

    @property
    def tables_ahead(self) -> frozenset[str]:
        """The tables whose topics may have a value from a commit that the stream has yet to reach."""
        return frozenset(self._reselected_ms)

    def on_reselected(self, table: str, time_ms: int) -> None:
        """The next events of a table have values from a query that ended at this time."""
        self._reselected_ms[table] = time_ms

    def on_polled(self, time_ms: int, *, is_snapshotting: bool) -> None:
        phase = SourcePhase.SNAPSHOTTING if is_snapshotting else SourcePhase.STREAMING
        self.progress = replace(self.progress, phase=phase, polled_ms=time_ms)

    def on_unsettled(self) -> None:
        """The next records are those of a snapshot, or may follow a migration that has not been noticed."""
        self.is_settled = False

    def on_caught_up(self, position: str, time_ms: int, timeline: int = 0) -> None:
        """Like `on_delivered`, for a mark after the last unsettling record, when the tables have been checked since."""
        self.is_settled = True
        self.on_delivered(position, time_ms, timeline)

    def on_barrier_passed(self, tokens: tuple[str, ...], output: str = "") -> None:
        """Kafka has the events and the table records up to a mark that was sampled after these requests had arrived."""
        self.progress = replace(self.progress, confirmed=tokens, confirmed_output=output)

    def on_sampled(self, mark: Mark) -> None:
        if len(self._marks) >= MARKS_MAX:
            self._marks = self._marks[::2]
        self._marks.append(mark)

    def on_streamed(self, connection: int, position: tuple[int, ...]) -> Mark | None:
        """Return the newest mark that the stream has passed since the last call."""
        valid = [mark for mark in self._marks if mark.connection == connection]
        passed = [mark for mark in valid if mark.position <= position]
        self._marks = [mark for mark in valid if mark.position > position]
        return passed[-1] if passed else None

    def on_delivered(self, position: str, time_ms: int, timeline: int = 0) -> None:
        self._forget_reselected_before(time_ms)
        known_ms = self.progress.complete_ms
        # A time in the future comes from a clock that was wrong, and would hide every delay until then.
        if known_ms is None or time_ms > known_ms or known_ms > self.progress.polled_ms + _SILENCE_MS_MAX:
            self.progress = replace(self.progress, position=position, complete_ms=time_ms, timeline=timeline)

    def _forget_reselected_before(self, time_ms: int) -> None:
        """A time in the future is from before the clock was set back. Such a mark proves nothing, and such a query is over by now."""
        polled_ms = self.progress.polled_ms
        latest_ms = polled_ms + CLOCK_DIFFERENCE_MS_MAX
        if time_ms > latest_ms:
            return
        queried = {table: polled_ms if queried_ms > latest_ms else queried_ms for table, queried_ms in self._reselected_ms.items()}
        self._reselected_ms = {table: queried_ms for table, queried_ms in queried.items() if queried_ms >= time_ms}

    def on_setback(self, setback: str) -> None:
        """An empty text ends it."""
        self.progress = replace(self.progress, setback=setback)

    def on_failed(self) -> None:
        self.progress = replace(self.progress, phase=SourcePhase.FAILED)

    def is_due(self, written: CatalogProgress | None) -> bool:
        """Whether `progress` differs enough from the last record to be written."""
        progress = self.progress
        if written is None or (progress.phase, progress.setback, progress.confirmed) != (written.phase, written.setback, written.confirmed):
            return True
        gained_ms = (progress.complete_ms or 0) - (written.complete_ms or 0)
        return gained_ms >= _PROGRESS_MS_MIN or abs(progress.polled_ms - written.polled_ms) >= _SILENCE_MS_MAX

    def table_status(self, table: TableFacts) -> tuple[TableStatus, str]:
        """The status of a captured table, and why it is not ready."""
        if table.obstacle:
            return TableStatus.BLOCKED, table.obstacle
        if self.is_settled and table.repair_reason is None and table.is_described and not table.is_ahead:
            return TableStatus.READY, ""
        if table.previous in (None, TableStatus.SNAPSHOTTING, TableStatus.DROPPED):
            return TableStatus.SNAPSHOTTING, "its first snapshot is not complete"
        if table.repair_reason is not None:
            return TableStatus.REPAIRING, f"it is being read again, because {table.repair_reason}"
        return TableStatus.CATCHING_UP, CATCHING_UP


def becomes_ready(previous: CatalogTable | None, table: CatalogTable) -> bool:
    """Whether the new record lets readers use columns that the previous one did not."""
    if previous is not None and previous.status is TableStatus.READY:
        return False
    if previous is not None and previous.filling and table.filling:
        return not set(previous.filling) <= set(table.filling)
    return table.status is TableStatus.READY or bool(table.filling)


def with_ready_offsets(previous: CatalogTable | None, table: CatalogTable, ends: tuple[int, ...]) -> CatalogTable:
    """For a record that `becomes_ready`. The end of a fill changes nothing for the readers of the other columns."""
    if previous is None or not previous.filling:
        return replace(table, ready_offsets=ends, filled_offsets={}, base_offsets=None)
    current = {column.name.lower() for column in table.columns}
    filled = previous.filled_offsets | dict.fromkeys(previous.filling, ends)
    return replace(
        table,
        ready_offsets=ends,
        filled_offsets={name: offsets for name, offsets in filled.items() if name in current},
        base_offsets=previous.offsets_for(()),
    )


def migration_reason(connector: str) -> str:
    return f"the connector {connector} has no events for a migration or replacement of that table"


def missing_table_reason(connector: str) -> str:
    return f"the connector {connector} no longer captures that table, which was dropped, renamed or excluded"
