"""Limits the rows and the time of one step in one transaction, and stores what has to wait."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, final

from odradek.sql.engines.views.encoding import END, pack, unpack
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


@final
class Scheduler:
    """Input that arrives while the operator has jobs waits in a queue. Its keys end with a sequence number and the input's number."""

    def __init__(self, operator: Operator, state: ViewState, step_number: int, pacer: Pacer) -> None:
        self.operator = operator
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

    @property
    def is_idle(self) -> bool:
        return not (self.operator.jobs or self._sequence)

    def run(self, inputs: Mapping[int, list[Any]]) -> None:
        self._budget = ROWS_PER_RUN
        self._deadline_s = self._pacer.busy_s + RUN_S
        self._resume()
        # The right side of a join goes first, so that an outer join does not pad rows whose matches are in the same batch.
        for side in sorted(inputs, reverse=True):
            if self.is_idle:
                self._pacer.offer_pause()
                self.operator.accept(side, inputs[side])
                self.operator.settle()
                self._resume()
            else:
                self.queued_rows += len(inputs[side])
                for data in packed_batches(inputs[side]):
                    self._sequence += 1
                    self._queue.writes[self._queue.prefix + self._sequence.to_bytes(8) + bytes([side])] = data

    def _resume(self) -> None:
        operator, queue, pacer = self.operator, self._queue, self._pacer
        while self._budget > 0:
            if pacer.is_due:
                pacer.pause()
            if operator.jobs:
                self._budget -= operator.work(operator.jobs.popleft())
            elif self._sequence and (first := queue.synced().scan(queue.prefix, queue.prefix + END, 1)):
                ((key, data),) = first
                queue.writes[key] = None
                operator.accept(key[-1], items := operator.decoders[key[-1]](data))
                self._budget -= len(items)
                self.queued_rows -= len(items)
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
