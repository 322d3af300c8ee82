"""Aggregates the sessions of a stream without storing its rows.

No row is ever retracted, so sessions only grow and merge. Each has one entry, sorted by its key and its last time, whose value has its
start and its state. With a gap of 10, a new row at 18 joins two sessions:

    (ada, 10): from 0, 3 rows       (ada, 30): from 25, 2 rows       become       (ada, 30): from 0, 6 rows
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, final

from odradek.sql.engines.views.encoding import END, Change, key_getter, pack, pack_all, row_decoder
from odradek.sql.engines.views.event_time.closers import Closer, removal_cost
from odradek.sql.engines.views.event_time.steps import SessionStep
from odradek.sql.engines.views.event_time.time_index import TimeIndex, encoded_time
from odradek.sql.engines.views.operators.accumulators import Accumulators
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources
from odradek.sql.engines.views.plan import AggregateStep
from odradek.sql.language.types.sql_types import BIGINT, Row
from odradek.streams.stores.backend import Backend, iterate


@final
class SessionAggregate(Operator, Closer):
    def __init__(self, step: SessionStep, resources: Resources) -> None:
        super().__init__(step)
        rows, (closing,) = step.inputs[0], step.closings
        assert closing is not None, "the planner has chosen this step for its closing"
        self._closing, self._gap, self._pacer = closing, step.gap, resources.pacer
        self._key_of, self._time_column = key_getter(rows.keys), rows.columns.index(step.time)
        accumulators = Accumulators(AggregateStep([replace(rows, key_width=0)], [], step.calls, False, None))
        self._combine, self._merge = accumulators.combiner(), accumulators.merger()
        self._finish = accumulators.finisher(resources.problems, {})
        self._decode = row_decoder([BIGINT, BIGINT, *accumulators.types])
        self._sessions = resources.section(0)
        self._index = TimeIndex(resources.section(1))

    def accept(self, side: int, items: list[Change]) -> None:
        by_key: defaultdict[bytes, list[Change]] = defaultdict(list)
        for key, change in zip(pack_all([self._key_of(row) for row, _ in items]), items, strict=True):
            by_key[key].append(change)
        backend = self._sessions.synced()
        for key in self._pacer.paced(sorted(by_key)):
            for number, changes in enumerate(self._split_at_gaps(by_key[key])):
                # The writes of other keys can wait for one batch.
                self._add(key, changes, self._sessions.synced() if number else backend)

    def _split_at_gaps(self, changes: list[Change]) -> Iterator[list[Change]]:
        column, first = self._time_column, 0
        changes.sort(key=lambda change: change[0][column])
        for index in range(1, len(changes)):
            if changes[index][0][column] - changes[index - 1][0][column] > self._gap:
                yield changes[first:index]
                first = index
        yield changes[first:]

    def _add(self, key: bytes, changes: list[Change], backend: Backend) -> None:
        """The changes are sorted, and belong to one session. It replaces the stored sessions that it reaches."""
        start, last = changes[0][0][self._time_column], changes[-1][0][self._time_column]
        key_columns, prefix = self._key_of(changes[0][0]), self._sessions.prefix + key
        state: Sequence[Any] = self._combine(changes)[0][1]
        latest_start = last + self._gap
        for entry, value in iterate(backend, prefix + encoded_time(start - self._gap), prefix + END):
            old_start, old_last, *old_state = self._decode(value)
            if old_start > latest_start:
                break
            self._sessions.writes[entry] = self._index.section.writes[self._index.key(old_last, key)] = None
            self._emit((*key_columns, old_start, old_last), old_state, -1)
            start, last, state = min(start, old_start), max(last, old_last), self._merge(old_state, state)
        self._sessions.writes[prefix + encoded_time(last)] = pack((start, last, *state))
        self._index.section.writes[self._index.key(last, key)] = b"1"
        self._emit((*key_columns, start, last), state, 1)

    def _emit(self, session: Row, state: Sequence[Any], weight: int) -> None:
        self.output += self._finish([(session, state)], weight)

    def close(self, time_ms: int) -> int:
        closed = self._index.take(self._closing.bound(time_ms), PAGE_ROWS)
        self._sessions.writes.update({self._sessions.prefix + key + encoded_time(last): None for last, key, _ in closed})
        return removal_cost(len(closed))
