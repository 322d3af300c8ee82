"""During a backlog, many batches change the same keys. A step that ran for each would store and publish every key many times.

A buffer instead combines the input of a step by key until the task runs its steps. For `SELECT page, COUNT(*) ... GROUP BY page`:

    add([(home, 3), (cart, 1)])   2 new keys
    add([(home, 2)])              0 new keys
    take()                        [(home, 5), (cart, 1)]

The step has the same state and the same sum of its output as after all of the batches.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, final

from odradek.sql.engines.views.encoding import Change, are_plain, key_getter, order_encoder, pack, pack_all
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.plan import AggregateStep, ReadStep, Step, TableStep, TopStep
from odradek.sql.language.types.sql_types import Row, SqlType


class InputBuffer(ABC):
    """Holds items of a step's first input."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, Any] = {}

    def add(self, items: list[Any]) -> int:
        """Return the number of new keys."""
        count_before = len(self._entries)
        self._combine(items)
        return len(self._entries) - count_before

    def take(self) -> list[Any]:
        """Remove and return the combined items."""
        entries, self._entries = self._entries, {}
        return self._items_of(entries)

    @abstractmethod
    def _combine(self, items: list[Any]) -> None: ...

    def _items_of(self, entries: dict[Hashable, Any]) -> list[Any]:
        return list(entries.values())


def _identities(types: Iterable[SqlType]) -> Callable[[list[Row]], Sequence[Hashable]]:
    """Return the function from rows to values that are equal exactly if the rows' bytes are."""
    return list if are_plain(types) else pack_all


@final
class PartialsBuffer(InputBuffer):
    """Adds up the partial states of each group."""

    def __init__(self, step: AggregateStep) -> None:
        super().__init__()
        self._identify = _identities(key.type for key in step.inputs[0].keys)
        self._merge = Accumulators(step).merger()

    def _combine(self, items: list[Partial]) -> None:
        entries, merge = self._entries, self._merge
        for identity, partial in zip(self._identify([key for key, _ in items]), items, strict=True):
            earlier = entries.get(identity)
            entries[identity] = partial if earlier is None else (earlier[0], merge(earlier[1], partial[1]))


@final
class ChangesBuffer(InputBuffer):
    """Adds up the weights of identical rows."""

    def __init__(self, step: Step) -> None:
        super().__init__()
        self._identify = _identities(step.inputs[0].types)

    def _combine(self, items: list[Change]) -> None:
        entries = self._entries
        for identity, change in zip(self._identify([row for row, _ in items]), items, strict=True):
            earlier = entries.get(identity)
            entries[identity] = change if earlier is None else (earlier[0], earlier[1] + change[1])

    def _items_of(self, entries: dict[Hashable, Change]) -> list[Change]:
        return [change for change in entries.values() if change[1]]


@final
class VersionsBuffer(InputBuffer):
    """Keeps the last version of a table's key from each source partition."""

    def _combine(self, items: list[Any]) -> None:
        self._entries.update(zip([(key, version[1]) for key, version in items], items, strict=True))


@final
class FirstRowsBuffer(InputBuffer):
    """Keeps the first row of each group of an append-only input. As in `top`, the rows' bytes break ties."""

    def __init__(self, step: TopStep) -> None:
        super().__init__()
        rows = step.inputs[0]
        self._identify = _identities(key.type for key in rows.keys)
        self._key_of = key_getter(rows.keys)
        self._order = order_encoder(step.order, rows.columns)

    def _combine(self, items: list[Change]) -> None:
        entries, rows = self._entries, [row for row, _ in items]
        groups = self._identify(list(map(self._key_of, rows)))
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

    def _items_of(self, entries: dict[Hashable, tuple[bytes, Row, int]]) -> list[Change]:
        return [(row, weight) for _, row, weight in entries.values()]

    def take_with_sort_keys(self) -> list[tuple[bytes, Row, int]]:
        entries, self._entries = self._entries, {}
        return list(entries.values())


def keeps_first_row(step: TopStep) -> bool:
    """Whether the step stores and shows one row for each group."""
    return step.stores_only_top and step.first == step.last == 1


def input_buffer(step: Step) -> InputBuffer | None:
    """Return None if the step needs each item, or gains nothing from combined ones."""
    if isinstance(step, AggregateStep) and not step.collections:
        return PartialsBuffer(step) if step.is_preaggregated else ChangesBuffer(step)
    if isinstance(step, TopStep) and keeps_first_row(step):
        return FirstRowsBuffer(step)
    if isinstance(step, TableStep):
        read = step.inputs[0].flows[0].producer
        # The log positions of change events decide which version is the last.
        return VersionsBuffer() if isinstance(read, ReadStep) and not read.source.captured else None
    return None
