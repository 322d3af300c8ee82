"""Surrounds the steps of a view with whole transactions: it feeds them from the sequencer, and holds their result back until a point.

The steps may take any number of Kafka transactions to reach a point. Its whole result is then published in one.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, final

from odradek.changes.commits.items import Boundary, Events
from odradek.changes.commits.sequencer import LogStart, Sequencer
from odradek.sql.engines.views.encoding import END, pack, pack_all, row_decoder, typed_decoder, unpack
from odradek.sql.engines.views.exchange import View
from odradek.sql.engines.views.operators.result import Publish
from odradek.sql.engines.views.plan import ReadStep, TransactionLog
from odradek.sql.engines.views.problems import NO_COMMIT_YET, UNMARKED, note_waiting
from odradek.sql.engines.views.state import TaskSection, ViewState
from odradek.sql.language.types.sql_types import Row
from odradek.streams.processors.node import NodeContext
from odradek.streams.processors.punctuation import Schedule

# How often a task that waits checks its fence, and after how long without a point it requests one and warns readers.
_POLL_MS: Final = 100
_FENCE_AFTER_MS: Final = 1_000
_WARNING_AFTER_MS: Final = 5_000
# Stored changes are published in steps of about this size. Each row counts for its objects in memory too.
STEP_BYTES: Final = 4 << 20
_ROW_OVERHEAD_BYTES: Final = 500
_PAGE_ROWS: Final = 64
_decode_events: Final = typed_decoder(list[Events])
_decode_boundaries: Final = typed_decoder(list[Boundary])


@final
class Gate:
    def __init__(self, view: View, log: TransactionLog, node: NodeContext, state: ViewState, publish: Publish) -> None:
        assert view.fences.request is not None, "the server answers fences"
        self._node, self._context, self._publish = node, node.context, publish
        self._topics = {step.number + 1: step.source.topic for step in view.plan.steps if isinstance(step, ReadStep)}
        self.sequencer = Sequencer(state, self._topics, LogStart(log.history_ms, log.is_original), view.fences.request)
        self._decode_key = row_decoder(column.type for column in view.plan.schema.keys)
        self._decode_values = row_decoder(column.type for column in view.plan.schema.values)
        # The unpublished changes by packed key: those of this Kafka transaction, and the earlier ones.
        self._held: dict[bytes, tuple[Row, Row | None]] = {}
        self._stored = state.section(0, TaskSection.HELD_ROWS)
        self._has_stored = bool(self._stored.synced().scan(self._stored.prefix, self._stored.prefix + END, 1))
        self._flags = state.section(0, TaskSection.GATE)
        self._saved_flags = self._flags.get(self._flags.prefix) or pack((False, False))
        # Whether the input of the steps ends at a point, and whether any point has been published.
        self._is_at_point, self._has_result = unpack(self._saved_flags)
        # Whether the steps are at a point whose stored changes wait for the commit. They must not run until then.
        self.is_releasing = False
        self._waiting_since_ms: int | None = None
        self._oldest: int | None = None
        self._poll: Schedule | None = None
        self.is_due = True

    @property
    def is_published(self) -> bool:
        """Whether the published result has all that idle steps have computed, once this commit's flush has ended."""
        return self._is_at_point and not (self._held or self._has_stored) and self._node.long_flush is None

    def receive(self, offset: int, step: int, data: bytes) -> int:
        """Queue the value of a repartition record, and return the number of its items."""
        self.is_due = True
        arrival = self.sequencer.arrivals.number_of(offset)
        if step not in self._topics:
            self.sequencer.arrivals.add_boundaries(arrival, boundaries := _decode_boundaries(data))
            return len(boundaries)
        (batch,) = _decode_events(data)
        self.sequencer.arrivals.add_events(arrival, step, batch)
        return len(batch.events)

    def take(self) -> list[tuple[int, bytes, Any]]:
        """Return the next items of the table steps. Call this only while all steps are idle."""
        batch = self.sequencer.take()
        self.is_due = self.sequencer.has_more
        self._is_at_point = batch.ends_at_point or (self._is_at_point and not batch.items)
        return batch.items

    def hold(self, keys: Sequence[Row], rows: Sequence[Row | None]) -> None:
        self._held.update(zip(pack_all(keys), zip(keys, rows, strict=True), strict=True))

    def on_idle(self) -> None:
        """Call this when the steps have processed all their input."""
        if not self._is_at_point:
            return
        self._has_result = True
        if self._has_stored:
            self.is_releasing = self._context.commit_requested = True
            return
        self._publish([key for key, _ in self._held.values()], [values for _, values in self._held.values()])
        self._held = {}

    def flush(self) -> bool:
        """Prepare a commit. Return whether the result lacks anything that is no longer queued."""
        stored = self._stored
        stored.writes.update({stored.prefix + key: b"" if values is None else pack(values) for key, (_, values) in self._held.items()})
        self._has_stored, self._held = self._has_stored or bool(self._held), {}
        if self.is_releasing:
            self.is_releasing = self._has_stored = False
            if next(steps := self._release(), False):
                self._node.long_flush = steps
        self.sequencer.save()
        if (flags := pack((self._is_at_point, self._has_result))) != self._saved_flags:
            self._flags.writes[self._flags.prefix] = self._saved_flags = flags
        self._watch()
        return self.sequencer.is_behind

    def _release(self) -> Iterator[bool]:
        stored, size_bytes = self._stored, 0
        while page := stored.synced().scan(stored.prefix, stored.prefix + END, _PAGE_ROWS):
            keys = [self._decode_key(entry[len(stored.prefix) :]) for entry, _ in page]
            self._publish(keys, [self._decode_values(data) if data else None for _, data in page])
            for entry, data in page:
                stored.writes[entry] = None
                size_bytes += _ROW_OVERHEAD_BYTES + len(entry) + len(data)
            if size_bytes >= STEP_BYTES:
                size_bytes = 0
                yield True

    def _watch(self) -> None:
        """Keep the task running while something waits, and report what that is."""
        sequencer, now_ms = self.sequencer, self._context.now_ms()
        oldest, arrived = sequencer.arrivals.oldest(), sequencer.arrivals.state
        is_waiting = oldest is not None or not sequencer.is_exact
        if self._waiting_since_ms is None or (oldest != self._oldest and sequencer.is_exact):
            self._waiting_since_ms = now_ms
        self._oldest, waited_ms = oldest, now_ms - self._waiting_since_ms
        warning = UNMARKED if arrived.unmarked_ms > arrived.boundary_ms else ""
        if self._poll is not None:
            self._poll.cancel()
        if not is_waiting:
            self._waiting_since_ms = self._poll = None
        else:
            self._poll = self._node.wall_clock_punctuations.add(now_ms + _POLL_MS, _POLL_MS, self._node.name, self._on_poll)
            if waited_ms >= _FENCE_AFTER_MS:
                sequencer.request_fence()
        if not self._has_result:
            warning = f"{NO_COMMIT_YET} It waits for {sequencer.obstacle()}."
        elif is_waiting and waited_ms >= _WARNING_AFTER_MS and not warning:
            warning = f"The view shows an earlier commit of the database. It waits for {sequencer.obstacle()}."
        note_waiting(self._context, oldest, arrived.received, warning)

    def _on_poll(self, now_ms: int) -> None:
        self.is_due = True
