"""Sorts the backlog of an aggregate by group, so that it builds a collection once instead of once for each batch."""

from __future__ import annotations

from itertools import groupby
from typing import Any, Final, final

from odradek.sql.engines.views.encoding import END, Change, consolidator, pack, row_decoder, tail_of, unpack, with_tail
from odradek.sql.engines.views.operators.aggregate import Aggregate
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources
from odradek.sql.engines.views.plan import AggregateStep

# The aggregate uses the sections from 0.
_BACKLOG: Final = -1


@final
class Deferred(Operator):
    """It shares the aggregate's jobs. Its own job is a cursor in the backlog."""

    def __init__(self, step: AggregateStep, resources: Resources, aggregate: Aggregate) -> None:
        super().__init__(step)
        rows, self._aggregate, self._backlog = step.inputs[0], aggregate, resources.section(_BACKLOG)
        self.jobs, self.decoders = aggregate.jobs, aggregate.decoders
        self._decode, self._consolidate = row_decoder(rows.types), consolidator(rows.types)

    def initialize(self) -> None:
        self._aggregate.output = self.output
        self._aggregate.initialize()

    def accept(self, side: int, items: list[Change]) -> None:
        if side:
            self._aggregate.accept(side, items)
            return
        prefix, group_of = self._backlog.prefix, self._aggregate.group_of
        self._backlog.add_weights({with_tail(prefix + group_of(row), pack(row)): weight for row, weight in self._consolidate(items)})

    def settle(self) -> None:
        self.jobs.append(self._backlog.prefix)

    def work(self, job: Any) -> int:
        aggregate, backlog, cost = self._aggregate, self._backlog, 0
        aggregate.output = self.output
        if not isinstance(job, bytes):
            return aggregate.work(job)
        page = backlog.synced().scan(job, backlog.prefix + END, PAGE_ROWS)
        for _, group in groupby(page, lambda entry: entry[0][: -4 - len(tail_of(entry[0]))]):
            entries = dict(group)
            backlog.writes.update(dict.fromkeys(entries))
            aggregate.accept(0, [(self._decode(tail_of(entry)), unpack(weight)) for entry, weight in entries.items()])
            if (cost := cost + len(entries) + aggregate.take_cost()) >= PAGE_ROWS or self.jobs:
                self.jobs.append(max(entries) + b"\0")
                break
        return cost
