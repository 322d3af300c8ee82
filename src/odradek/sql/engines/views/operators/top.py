"""Top N. Ranks are counted over the first N positions of a group, before and after a batch.

For ROW_NUMBER a position is a distinct row, so the rows' bytes break ties. For RANK and DENSE_RANK it is a distinct sort key, which any
number of rows can share. A full group also stores its last visible position, and changes after that boundary need no scan.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, TypeAlias, final

from odradek.sql.engines.views.encoding import (
    END,
    Change,
    consolidator,
    key_getter,
    order_encoder,
    pack,
    row_decoder,
    tail_of,
    unpack,
    with_tail,
)
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, chunks
from odradek.sql.engines.views.plan import TopStep

# The visible copies of each position, by the position and the rank that it shows.
_Visible: TypeAlias = dict[tuple[bytes, int], int]
# A group whose top may change, its boundary, and its changed positions up to that boundary.
type _Affected = tuple[bytes, bytes, list[bytes]]


class _Top(Operator):
    def __init__(self, step: TopStep, resources: Resources) -> None:
        super().__init__(step)
        rows, self._step = step.inputs[0], step
        self._positions, self._boundaries = resources.section(0), resources.section(1)
        self._decode, self._consolidate = row_decoder(rows.types), consolidator(rows.types)
        self._key_of, self._order = key_getter(rows.keys), order_encoder(step.order, rows.columns)
        self._groups_per_job = max(1, PAGE_ROWS // (step.last + 1))

    def _update(self, groups: Mapping[bytes, Mapping[bytes, int]]) -> tuple[_Visible, _Visible, int]:
        """Add weights to the positions of groups. Return what was and what is visible in the affected groups, and the cost."""
        step, positions, boundaries, cost = self._step, self._positions, self._boundaries, 0
        stored = boundaries.get_many(boundaries.prefix + group for group in groups)
        before: _Visible = {}
        after: _Visible = {}
        written: dict[bytes, int] = {}
        # By the number of positions to read.
        affected: defaultdict[int, list[_Affected]] = defaultdict(list)
        for group, deltas in groups.items():
            boundary = stored.get(boundaries.prefix + group, END)
            if near := [position for position in deltas if position <= boundary]:
                # Each insertion can have pushed one position out of the top.
                affected[step.last if step.stores_only_top else step.last + len(near)].append((group, boundary, near))
            if not step.stores_only_top:
                written.update(deltas)
        totals = positions.add_weights(written)
        written = {}
        for (group, boundary, near), first in self._with_first_positions(affected):
            deltas = groups[group]
            if step.stores_only_top:
                old, new = first, first | {position: first.get(position, 0) + delta for position, delta in deltas.items()}
            else:
                old, new = first | {position: totals[position] - deltas[position] for position in near}, first
            add_visible(step, old, before)
            if (last := add_visible(step, new, after)) != boundary:
                boundaries.writes[boundaries.prefix + group] = None if last == END else last
            if step.stores_only_top:
                written |= {one: delta for one, weight in new.items() if (delta := weight * (one <= last) - old.get(one, 0))}
            cost += min(len(new), step.last)
        positions.add_weights(written)
        return before, after, cost

    def _with_first_positions(self, affected: Mapping[int, list[_Affected]]) -> Iterator[tuple[_Affected, dict[bytes, int]]]:
        prefix = self._positions.prefix
        for count, groups in affected.items():
            yield from zip(groups, self._positions.first_positive([prefix + group for group, _, _ in groups], count), strict=True)


def add_visible(step: TopStep, weights: Mapping[bytes, int], visible: _Visible) -> bytes:
    """Add a group's visible positions. Return its boundary, or END if it is not full."""
    rank = 1
    for position, weight in sorted(weights.items()):
        if weight <= 0:
            continue
        if weight == 1 or step.function != "ROW_NUMBER":
            if step.first <= rank <= step.last:
                visible[position, rank * step.shows_rank] = 1
        elif numbers := range(max(rank, step.first), min(rank + weight, step.last + 1)):
            visible.update({(position, number): 1 for number in numbers} if step.shows_rank else {(position, 0): len(numbers)})
        rank += 1 if step.function == "DENSE_RANK" else weight
        if rank > step.last:
            return position
    return END


class TopRows(_Top):
    """ROW_NUMBER and LIMIT."""

    def accept(self, side: int, items: list[Change]) -> None:
        groups: defaultdict[bytes, dict[bytes, int]] = defaultdict(dict)
        prefix, key_of, order = self._positions.prefix, self._key_of, self._order
        for row, weight in self._consolidate(items):
            group = pack(key_of(row))
            groups[group][with_tail(prefix + group + order(row), pack(row))] = weight
        self.jobs.extend(map(dict, chunks(sorted(groups.items()), self._groups_per_job)))

    def work(self, job: Any) -> int:
        before, after, cost = self._update(job)
        for shown in before | after:
            if weight := after.get(shown, 0) - before.get(shown, 0):
                self.output.append(((*self._decode(tail_of(shown[0])), shown[1]), weight))
        return cost


@final
class TopPeers(_Top):
    """RANK and DENSE_RANK. Changed rows get the old rank of their position, and further jobs move the rows whose rank has changed."""

    def __init__(self, step: TopStep, resources: Resources) -> None:
        super().__init__(step, resources)
        self._rows = resources.section(2)

    def accept(self, side: int, items: list[Change]) -> None:
        groups: defaultdict[bytes, list[tuple[bytes, bytes, int]]] = defaultdict(list)
        for row, weight in self._consolidate(items):
            group = pack(self._key_of(row))
            groups[group].append((self._positions.prefix + group + self._order(row), pack(row), weight))
        self.jobs.extend(map(dict, chunks(sorted(groups.items()), self._groups_per_job)))

    def work(self, job: Any) -> int:
        if not isinstance(job, dict):
            return self._move(*job)
        groups: defaultdict[bytes, defaultdict[bytes, int]] = defaultdict(lambda: defaultdict(int))
        for group, changes in job.items():
            for position, _, weight in changes:
                groups[group][position] += weight
        before, after, cost = self._update(groups)
        old, new = dict(before.keys()), dict(after.keys())
        changes = [change for each in job.values() for change in each]
        self._rows.add_weights({self._rows.prefix + position + data: weight for position, data, weight in changes})
        self.output += [((*self._decode(data), old[position]), weight) for position, data, weight in changes if position in old]
        self.jobs.extendleft(
            (self._rows.prefix + one, b"", old.get(one), new.get(one)) for one in old | new if old.get(one) != new.get(one)
        )
        return cost

    def _move(self, prefix: bytes, cursor: bytes, old: int | None, new: int | None) -> int:
        page = self._rows.synced().scan(cursor or prefix, prefix + END, PAGE_ROWS)
        for entry, value in page:
            row, weight = self._decode(entry[len(prefix) :]), unpack(value)
            self.output += [((*row, rank), sign * weight) for rank, sign in ((old, -1), (new, 1)) if rank is not None]
        if len(page) == PAGE_ROWS:
            self.jobs.appendleft((prefix, page[-1][0] + b"\0", old, new))
        return len(page)
