"""The first row of each group of a stream, such as each visitor's latest click, needs no scan and no jobs.

The group's boundary in `top` is the position of its only row, so one comparison decides a change:

    boundary (anna, id 7), new row (anna, id 9)   with ORDER BY id DESC, row 9 replaces row 7
    boundary (anna, id 9), new row (anna, id 8)   nothing changes

That boundary is the group's only entry. An older plan keeps the layout of `TopRows`, whose stored jobs this operator also finishes.
"""

from __future__ import annotations

from itertools import compress, repeat
from operator import eq, lt
from typing import final

from odradek.sql.engines.views.encoding import END, Change, pack, tail_of
from odradek.sql.engines.views.operators.base import PAGE_KEYS, Resources, chunks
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
        self._buffer.add(items)
        for page in chunks(list(self._buffer.take_by_group().items()), PAGE_KEYS):
            self._pacer.offer_pause()
            self._update_groups(dict(page))

    def _update_groups(self, firsts: dict[bytes, tuple[bytes, int]]) -> None:
        positions = [position for position, _ in firsts.values()]
        if not self._step.has_single_entries:
            positions = [self._positions.prefix + group + position for group, position in zip(firsts, positions, strict=True)]
        entries = [self._boundaries.prefix + group for group in firsts]
        stored = self._boundaries.get_many(entries)
        boundaries = list(map(stored.get, entries, repeat(END)))
        are_first = list(map(lt, positions, boundaries))
        self._boundaries.writes.update(compress(zip(entries, positions, strict=True), are_first))
        replaced = [boundary for boundary in compress(boundaries, are_first) if boundary != END]
        decode, rank = self._decode, (int(self._step.shows_rank),)
        self.output += [(decode(tail_of(boundary)) + rank, -1) for boundary in replaced]
        self.output += [(decode(tail_of(position)) + rank, 1) for position in compress(positions, are_first)]
        if not self._step.has_single_entries:
            weighted = [(position, weight) for position, (_, weight) in zip(positions, firsts.values(), strict=True)]
            self._positions.writes.update(dict.fromkeys(replaced))
            self._positions.writes.update((position, pack(weight)) for position, weight in compress(weighted, are_first))
            self._positions.add_weights(dict(compress(weighted, map(eq, positions, boundaries))))
