"""What a publication knows about the topic of one view, and what it has to write next."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.circuits.positions import Position, Progress, TopicMark
from odradek.sql.runtime.circuits.schedule import Frame
from odradek.sql.runtime.circuits.threads import Cancellation
from odradek.sql.runtime.circuits.view_checkpoint import Reopened
from odradek.sql.runtime.circuits.view_records import RecordEncoder, Records, TopicShape
from odradek.sql.runtime.followed.read_positions import ReadPosition
from odradek.sql.runtime.followed.versions import TableState


class Result(NamedTuple):
    """A view's rows in one frame."""

    frame: Frame
    state: TableState
    changed_ms: int
    problems: Counter[str]
    input_offsets: int

    @property
    def is_wrong(self) -> bool:
        return any(finding.sqlstate is not None for finding in self.state.findings)


class Published(NamedTuple):
    """A topic with this mark has exactly these rows. If they are from a checkpoint, the topic had the mark at `saved_ms`."""

    snapshot: TableSnapshot
    mark: TopicMark
    saved_ms: int | None = None


class Prepared(NamedTuple):
    """The records that lead from the topic at `mark` to a result."""

    result: Result
    records: Records
    mark: TopicMark


@final
class ViewOutput:
    """The event loop owns it."""

    def __init__(self, view: CircuitView, added_s: float) -> None:
        self.view = view
        self.topic = view.topic
        # The view's result when the circuit last settled.
        self.result: Result | None = None
        # The last committed position that this engine has seen.
        self.position: Position | None = None
        self.is_position_known = False
        self.published: Published | None = None
        # In place of `published`, the rows of a checkpoint after which the topic has got further records.
        self.outdated: Published | None = None
        # A checkpoint whose rows readers get if the position shows that the topic has no later ones.
        self.unshown: Reopened | None = None
        # See `CheckpointTurns`.
        self.saved_s = self.next_save_s = added_s
        self.saved_revision: tuple[int, TopicMark | None] | None = None
        # Whether its groups have been checked since its topic or its checkpoint changed.
        self.is_checked = False
        self.complete_ms: int | None = None
        # The rest belongs to the elected publisher.
        self.is_new = True
        # The number of the first frame that it may publish.
        self.first_number: int | None = None
        # The number of checks in a row that have not found the topic.
        self.missing_count = 0
        self.shape: TopicShape | None = None
        self.encoder: RecordEncoder | None = None
        self.preparing: tuple[asyncio.Task[None], Cancellation] | None = None
        self.prepared: Prepared | None = None
        # The last attempt, if it has found rows that cannot be written.
        self.rejected: Prepared | None = None
        self.failure: Exception | None = None
        self.retry_s = 0.0
        self.retry_delay_s = 0.0
        self.committed_s = 0.0
        self.waiter_count = 0

    def capture(self) -> bool:
        """Call this when the circuit has settled, so that the results of all views belong to one frame. Return whether that is new."""
        view, frame, earlier = self.view, self.view.frame, self.result
        if view.topic != self.topic:
            self.cancel()
            self.topic, self.position, self.published, self.shape, self.rejected = view.topic, None, None, None, None
            self.is_checked, self.is_new, self.outdated = False, True, None
        if frame is None or view.is_stopped:
            self.result = None
        elif self.result is None or self.result.frame is not frame:
            self.result = Result(frame, frame.results[view], view.changed_ms, view.problem_counts, view.input_offsets(frame))
        if view.reopened is not None:
            self._take_checkpoint(view.reopened)
            view.reopened = None
        return self.result is not earlier

    def _take_checkpoint(self, reopened: Reopened) -> None:
        self.unshown, self.is_checked = reopened, False
        if reopened.published is not None and reopened.result.mark is not None:
            self.published = Published(reopened.published, reopened.result.mark, reopened.result.saved_ms)
        if self.is_position_known:
            self.note_position(self.position)

    def show_saved_rows(self) -> bool:
        """Return whether the view has just got the rows of its checkpoint. No reader may get older rows than its topic has."""
        if self.unshown is None or not self.is_position_known:
            return False
        saved, rows, _ = self.unshown
        own, self.unshown = self.own_position, None
        if saved.histories:
            is_latest = own is None or saved.progress.includes(own.progress)
        else:
            is_latest = own is not None and saved.mark is not None and (own.term, own.progress) == (saved.mark.term, saved.progress)
        if is_latest and self.view.state is None and not self.view.is_damaged:
            self.view.show_saved_rows(rows, saved)
            return True
        return False

    def forget_published(self) -> None:
        """The topic no longer has the mark."""
        is_saved = self.published is not None and self.published.saved_ms is not None
        self.outdated = self.published if is_saved else None
        self.published = None

    def cancel(self) -> None:
        if self.preparing is not None:
            task, cancellation = self.preparing
            task.cancel()
            cancellation.cancel()
        self.preparing = self.prepared = None

    @property
    def own_position(self) -> Position | None:
        """An earlier query may have had the same topic."""
        return self.position if self.position is not None and self.position.query_id == self.view.id else None

    @property
    def omitted(self) -> Mapping[str, int]:
        position = self.own_position
        return {} if position is None else position.omitted

    @property
    def is_held_by_replacement(self) -> bool:
        """A view stops publishing before its replacement does."""
        return self.view.phase == "SWITCHING" or (self.view.phase == "CATCHING_UP" and self.view.is_live)

    def note_position(self, position: Position | None) -> None:
        self.position, self.is_position_known = position, True
        own = self.own_position
        known = self.published or self.outdated
        if known is not None and (own is None or own.term != known.mark.term or known.mark.topic != self.topic):
            self.published = self.outdated = None
        if own is not None and not own.is_held and own.stopped_at is None:
            self.view.was_published = self.topic == self.view.sink.topic
            self.view.has_empty_topic = False
            self.note_complete(own.complete_ms)
            if self.view.state is None or self.view.read_position is None:
                self.view.note_topic(ReadPosition(own.progress.transactions, own.progress.catalog), own.complete_ms)

    def note_complete(self, complete_ms: int | None) -> None:
        if complete_ms is not None:
            self.complete_ms = max(CLOCK_STEPS.translate_back(complete_ms), CLOCK_STEPS.translate_back(self.complete_ms or 0))

    def progress_of(self, result: Result) -> Progress:
        """All that a result is known to include."""
        return self.progress_in(result.frame, result.input_offsets)

    def progress_in(self, frame: Frame, input_offsets: int) -> Progress:
        catalog = max(frame.read_position.catalog, frame.version.position.catalog)
        clock_ms = frame.now_ms if self.view.uses_clock else 0
        return Progress(catalog, frame.read_position.transactions, input_offsets, clock_ms)

    def has_encoded(self, result: Result) -> bool:
        """Whether the topic has these rows, or has been held because some of them cannot be written."""
        if self.rejected is not None:
            return self.rejected.result.state.snapshot is result.state.snapshot
        return self.published is not None and self.published.snapshot is result.state.snapshot

    def has_published(self, result: Result) -> bool:
        """Whether the topic has this result or a later one, or is held because that is wrong."""
        own, frame = self.own_position, result.frame
        if own is None or own.stopped_at is not None:
            return False
        if self.published is not None and self.published.snapshot is result.state.snapshot and not (own.is_held or result.is_wrong):
            return True
        position, clock_ms = frame.version.position, result.changed_ms if self.view.uses_clock else 0
        return own.progress.includes(Progress(position.catalog, position.transactions, result.input_offsets, clock_ms))

    def has_inputs_of(self, frame: Frame) -> bool:
        """Whether the topic has the result of a frame's tables, which the view itself need not have reached."""
        own, position = self.own_position, frame.version.position
        if own is None or own.is_held or own.stopped_at is not None or not frame.version.tables.keys() >= self.view.table_names:
            return False
        return own.progress.includes(Progress(position.catalog, position.transactions, self.view.input_offsets(frame)))
