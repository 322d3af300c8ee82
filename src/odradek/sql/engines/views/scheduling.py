"""Limits the rows and the time of one step in one transaction, and stores what has to wait."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, final

from odradek.sql.engines.views.encoding import END, Change, pack, unpack
from odradek.sql.engines.views.event_time.closers import Closer
from odradek.sql.engines.views.event_time.lateness import NO_TIME
from odradek.sql.engines.views.exchange import RECORD_BYTES_MAX, packed_batches
from odradek.sql.engines.views.operators.base import Operator
from odradek.sql.engines.views.state import ViewState
from odradek.streams.processors.pacer import Pacer
from odradek.streams.stores.backend import iterate

# A step starts no further job in a run after this many rows, which bounds memory, or after this time, which keeps slow rows committing.
ROWS_PER_RUN: Final = 20_000
RUN_S: Final = 0.5
# Huge jobs come from huge rows, next to which each write to SQLite is slow.
_JOB_PIECES_MAX: Final = 16
# The numbers of the sections. Operators use those from 0.
_JOBS: Final = -2
_QUEUE: Final = -3
_WATERMARK: Final = -4
# In the queue, these stand for an input's number. Deferred work precedes a watermark.
_SETTLE_MARK: Final = 254
_TIME_MARK: Final = 255


@final
class Scheduler:
    """Input that arrives while the operator has jobs waits in a queue. Its keys end with a sequence number and the input's number."""

    def __init__(self, operator: Operator, state: ViewState, step_number: int, pacer: Pacer, closer: Closer | None = None) -> None:
        self.operator = operator
        self._closer = closer
        self._output: list[Change] = []
        # The rows that have entered the queue, less those that have left it. The task collects and resets this.
        self.queued_rows = 0
        self._pacer = pacer
        self._deadline_s = 0.0
        self._jobs, self._queue = state.section(step_number, _JOBS), state.section(step_number, _QUEUE)
        self._budget = 0
        pieces = dict(iterate(self._jobs.synced(), self._jobs.prefix, self._jobs.prefix + END))
        self._job_keys = list(pieces)
        if pieces:
            operator.jobs.extend(unpack(b"".join(pieces.values())))
        last = self._queue.synced().scan(self._queue.prefix, self._queue.prefix + END, 1, True)
        # Zero if the queue is empty.
        self._sequence = int.from_bytes(last[0][0][-9:-1]) if last else 0
        self._watermark = state.section(step_number, _WATERMARK)
        # The watermark before which all input has had its effect, and whether the closer may have work for it.
        self._saved_time: list[Any] = unpack(self._watermark.get(self._watermark.prefix) or pack((NO_TIME, False)))
        self.time_ms, self._is_closing = self._saved_time
        self.offered_ms = self.time_ms

    @property
    def is_idle(self) -> bool:
        return self._takes_input and not self._is_closing

    @property
    def _takes_input(self) -> bool:
        return not (self.operator.jobs or self._sequence)

    def take_output(self) -> list[Change]:
        self._collect_output()
        output, self._output = self._output, []
        return output

    def _collect_output(self) -> None:
        if changes := self.operator.output:
            self.operator.output = []
            if self._closer is not None:
                self._closer.note_output(changes)
            self._output = self._output + changes if self._output else changes

    def advance_time(self, time_ms: int) -> None:
        """Call this after `run`, with the watermark of the input so far."""
        if time_ms <= self.offered_ms:
            return
        self.offered_ms = time_ms
        if self._takes_input:
            self._reach(time_ms)
            self._resume()
        else:
            self._enqueue(_SETTLE_MARK, b"1")
            self._enqueue(_TIME_MARK, pack(time_ms))

    def _reach(self, time_ms: int) -> None:
        self.time_ms, self._is_closing = max(time_ms, self.time_ms), self._closer is not None

    def _enqueue(self, side: int, data: bytes) -> None:
        self._sequence += 1
        self._queue.writes[self._queue.prefix + self._sequence.to_bytes(8) + bytes([side])] = data

    def _accept(self, side: int, items: list[Any]) -> None:
        if self._closer is not None:
            self._closer.note_input(side, items)
        self.operator.accept(side, items)

    def _accept_queued(self, side: int, data: bytes) -> None:
        if side == _SETTLE_MARK:
            self.operator.settle()
        elif side == _TIME_MARK:
            self._reach(unpack(data))
        else:
            self._accept(side, items := self.operator.decoders[side](data))
            self._budget -= len(items)
            self.queued_rows -= len(items)

    def run(self, inputs: Mapping[int, list[Any]]) -> None:
        self._budget = ROWS_PER_RUN
        self._deadline_s = self._pacer.busy_s + RUN_S
        self._resume()
        # The right side of a join goes first, so that an outer join does not pad rows whose matches are in the same batch.
        for side in sorted(inputs, reverse=True):
            if self._takes_input:
                self._pacer.offer_pause()
                self._accept(side, inputs[side])
                self.operator.settle()
                self._resume()
            else:
                self.queued_rows += len(inputs[side])
                for data in packed_batches(inputs[side]):
                    self._enqueue(side, data)

    def _resume(self) -> None:
        operator, queue, pacer = self.operator, self._queue, self._pacer
        while self._budget > 0:
            if pacer.is_due:
                pacer.pause()
            if operator.jobs:
                self._budget -= operator.work(operator.jobs.popleft())
            elif self._closer is not None and self._is_closing:
                self._collect_output()
                cost = self._closer.close(self.time_ms)
                self._budget, self._is_closing = self._budget - cost, cost > 0
            elif self._sequence and (first := queue.synced().scan(queue.prefix, queue.prefix + END, 1)):
                ((key, data),) = first
                queue.writes[key] = None
                self._accept_queued(key[-1], data)
                if int.from_bytes(key[-9:-1]) == self._sequence:
                    self._sequence = 0
                    operator.settle()
            else:
                return
            if pacer.busy_s > self._deadline_s:
                self._budget = 0

    def save(self) -> None:
        data = pack(list(self.operator.jobs)) if self.operator.jobs else b""
        size = max(RECORD_BYTES_MAX, len(data) // _JOB_PIECES_MAX + 1)
        pieces = {self._jobs.prefix + start.to_bytes(8): data[start : start + size] for start in range(0, len(data), size)}
        self._jobs.writes.update(dict.fromkeys(self._job_keys) | pieces)
        self._job_keys = list(pieces)
        if self._saved_time != [self.time_ms, self._is_closing]:
            self._saved_time = [self.time_ms, self._is_closing]
            self._watermark.writes[self._watermark.prefix] = pack(self._saved_time)
