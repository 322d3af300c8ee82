"""The first row of each group of a stream, such as each visitor's latest click, needs no scan and no jobs.

The group's boundary in `top` is the position of its only row, so one comparison decides a change:

    boundary (anna, id 7), new row (anna, id 9)   with ORDER BY id DESC, row 9 replaces row 7
    boundary (anna, id 9), new row (anna, id 8)   nothing changes

The state has the layout of `TopRows`, whose stored jobs this operator also finishes.
"""

from __future__ import annotations

from typing import final

from odradek.sql.engines.views.encoding import END, Change, pack, tail_of, with_tail
from odradek.sql.engines.views.operators.base import Resources
from odradek.sql.engines.views.operators.input_buffers import FirstRowsBuffer
from odradek.sql.engines.views.operators.top import TopRows
from odradek.sql.engines.views.plan import TopStep


@final
class FirstRow(TopRows):
    def __init__(self, step: TopStep, resources: Resources) -> None:
        super().__init__(step, resources)
        self._buffer = FirstRowsBuffer(step)
        self._pacer = resources.pacer

    def accept(self, side: int, items: list[Change]) -> None:
        positions, boundaries, pacer = self._positions, self._boundaries, self._pacer
        self._buffer.add(items)
        firsts = self._buffer.take_by_group()
        entries = [boundaries.prefix + group for group in firsts]
        stored = boundaries.get_many(entries)
        rank = (int(self._step.shows_rank),)
        duplicates: dict[bytes, int] = {}
        for entry, (group, (sort_key, row, weight)) in zip(entries, firsts.items(), strict=True):
            if pacer.is_due:
                pacer.pause()
            position = with_tail(positions.prefix + group + sort_key, data := pack(row))
            boundary = stored.get(entry, END)
            if position == boundary:
                duplicates[position] = weight
            elif position < boundary:
                if boundary != END:
                    positions.writes[boundary] = None
                    self.output.append((self._decode(tail_of(boundary)) + rank, -1))
                positions.writes[position] = pack(weight)
                boundaries.writes[entry] = position
                self.output.append((self._decode(data) + rank, 1))
        if duplicates:
            positions.add_weights(duplicates)
