"""During a backlog, many batches change the same keys. A step that ran for each would store and publish every key many times.

A buffer instead combines the input of a step by key until the task runs its steps. For `SELECT page, COUNT(*) ... GROUP BY page`:

    add([(home, 3), (cart, 1)])   2 new keys
    add([(home, 2)])              0 new keys
    take()                        [(home, 5), (cart, 1)]

The step has the same state and the same sum of its output as after all of the batches.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Any, Final, final

from odradek.sql.engines.views.encoding import Change, key_getter, order_encoder, pack, pack_all
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.operators.base import chunks
from odradek.sql.engines.views.operators.table import successor
from odradek.sql.engines.views.plan import AggregateStep, ReadStep, Step, TableStep, TopStep
from odradek.sql.language.types.sql_types import Row

# The objects that the steps create for this many keys fit into the CPU's cache, and are freed before the garbage collector scans them.
PAGE_KEYS: Final = 1_024


class InputBuffer(ABC):
    """Holds items of a step's first input, by their packed keys."""

    def __init__(self) -> None:
        self._entries: dict[bytes, Any] = {}

    def add(self, items: list[Any]) -> int:
        """Return the number of new keys."""
        count_before = len(self._entries)
        self._combine(items)
        return len(self._entries) - count_before

    def take(self) -> Iterator[list[Any]]:
        """Remove the combined items, and return them in pages. They are sorted like the state, so a page reads and writes a small range."""
        entries, self._entries = self._entries, {}
        return (self._items_of(list(map(entries.pop, keys))) for keys in chunks(sorted(entries), PAGE_KEYS))

    @abstractmethod
    def _combine(self, items: list[Any]) -> None: ...

    def _items_of(self, entries: list[Any]) -> list[Any]:
        return entries


@final
class PartialsBuffer(InputBuffer):
    """Adds up the partial states of each group."""

    def __init__(self, step: AggregateStep) -> None:
        super().__init__()
        self._merge = Accumulators(step).merger()

    def _combine(self, items: list[Partial]) -> None:
        entries, merge = self._entries, self._merge
        for group, partial in zip(pack_all([key for key, _ in items]), items, strict=True):
            earlier = entries.get(group)
            entries[group] = partial if earlier is None else (partial[0], tuple(merge(earlier[1], partial[1])))


@final
class ChangesBuffer(InputBuffer):
    """Adds up the weights of identical rows."""

    def _combine(self, items: list[Change]) -> None:
        entries = self._entries
        for data, change in zip(pack_all([row for row, _ in items]), items, strict=True):
            earlier = entries.get(data)
            entries[data] = change if earlier is None else (change[0], earlier[1] + change[1])

    def _items_of(self, entries: list[Change]) -> list[Change]:
        return [change for change in entries if change[1]]


@final
class VersionsBuffer(InputBuffer):
    """Keeps the last version of a table's key from each source partition."""

    def _combine(self, items: list[Any]) -> None:
        entries = self._entries
        for item in items:
            key, version = item
            if (earlier := entries.get(key)) is None:
                entries[key] = (item,)
                continue
            by_partition = {known[1]: known for _, known in earlier}
            by_partition[version[1]] = successor(by_partition.get(version[1]), version)
            entries[key] = tuple((key, known) for known in by_partition.values())

    def _items_of(self, entries: list[Any]) -> list[Any]:
        return [item for items in entries for item in items]


@final
class FirstRowsBuffer(InputBuffer):
    """Keeps the first row of each group of an append-only input. As in `top`, the rows' bytes break ties."""

    def __init__(self, step: TopStep) -> None:
        super().__init__()
        rows = step.inputs[0]
        self._key_of = key_getter(rows.keys)
        self._order = order_encoder(step.order, rows.columns)

    def _combine(self, items: list[Change]) -> None:
        entries, rows = self._entries, [row for row, _ in items]
        groups = pack_all(list(map(self._key_of, rows)))
        for group, sort_key, (row, weight) in zip(groups, map(self._order, rows), items, strict=True):
            if not weight:
                continue
            first = entries.get(group)
            if first is None or sort_key < first[0]:
                entries[group] = sort_key, row, weight
            elif sort_key == first[0]:
                data, first_data = pack(row), pack(first[1])
                if data <= first_data:
                    entries[group] = sort_key, row, weight + first[2] if data == first_data else weight

    def _items_of(self, entries: list[tuple[bytes, Row, int]]) -> list[Change]:
        return [(row, weight) for _, row, weight in entries]

    def take_by_group(self) -> dict[bytes, tuple[bytes, Row, int]]:
        """Remove and return the sort key, the row and the weight of each packed group."""
        entries, self._entries = self._entries, {}
        return entries


def input_buffer(step: Step) -> InputBuffer | None:
    """Return None if the step needs each item, or gains nothing from combined ones."""
    if isinstance(step, AggregateStep) and not step.collections:
        return PartialsBuffer(step) if step.is_preaggregated else ChangesBuffer()
    if isinstance(step, TopStep) and step.keeps_first_row:
        return FirstRowsBuffer(step)
    if isinstance(step, TableStep):
        read = step.inputs[0].flows[0].producer
        # The log positions of change events decide which version is the last.
        return VersionsBuffer() if isinstance(read, ReadStep) and not read.source.captured else None
    return None
