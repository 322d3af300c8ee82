"""During a backlog, many batches change the same keys. A step that ran for each would store and publish every key many times.

A buffer instead combines the input of a step by key until the task runs its steps. For `SELECT page, COUNT(*) ... GROUP BY page`:

    add([(home, 3), (cart, 1)])   2 new keys
    add([(home, 2)])              0 new keys
    take()                        [(home, 5), (cart, 1)]

The step has the same state and the same sum of its output as after all of the batches.
The items wait as packed bytes, which are smaller than their objects, and which the garbage collector does not scan.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, final

from odradek.sql.engines.views.encoding import (
    Change,
    key_getter,
    order_encoder,
    pack,
    pack_all,
    row_decoder,
    rows_in,
    tail_of,
    unpack,
    weights_in,
    with_tail,
)
from odradek.sql.engines.views.operators.accumulators import Accumulators, Partial
from odradek.sql.engines.views.operators.base import PAGE_KEYS, chunks
from odradek.sql.engines.views.operators.table import successor
from odradek.sql.engines.views.plan import AggregateStep, ReadStep, Step, TableStep, TopStep


class InputBuffer[V](ABC):
    """Holds items of a step's first input, by their packed keys."""

    def __init__(self) -> None:
        self._entries: dict[bytes, V] = {}

    @property
    def is_empty(self) -> bool:
        return not self._entries

    def add(self, items: list[Any]) -> int:
        """Return the number of new keys."""
        entries, count_before = self._entries, len(self._entries)
        for key, value in zip(*self._encode(items), strict=True):
            entries[key] = self._combine(entries[key], value) if key in entries else value
        return len(entries) - count_before

    def take(self) -> Iterator[list[Any]]:
        """Remove the combined items, and return them in pages. They are sorted like the state, so a page reads and writes a small range."""
        entries, self._entries = self._entries, {}
        return (self._decode(keys, list(map(entries.pop, keys))) for keys in chunks(sorted(entries), PAGE_KEYS))

    @abstractmethod
    def _encode(self, items: list[Any]) -> tuple[Sequence[bytes], Sequence[V]]:
        """Return the key and the value of each item."""

    @abstractmethod
    def _combine(self, earlier: V, later: V) -> V: ...

    @abstractmethod
    def _decode(self, keys: list[bytes], values: list[V]) -> list[Any]: ...


@final
class PartialsBuffer(InputBuffer[bytes]):
    """Adds up the partial states of each group."""

    def __init__(self, step: AggregateStep) -> None:
        super().__init__()
        accumulators = Accumulators(step)
        self._merge = accumulators.merger()
        self._decode_key = row_decoder(key.type for key in step.inputs[0].keys)
        self._decode_state = row_decoder(accumulators.types)

    def _encode(self, items: list[Partial]) -> tuple[list[bytes], list[bytes]]:
        return pack_all(list(map(itemgetter(0), items))), pack_all(list(map(itemgetter(1), items)))

    def _combine(self, earlier: bytes, later: bytes) -> bytes:
        return pack(self._merge(self._decode_state(earlier), self._decode_state(later)))

    def _decode(self, keys: list[bytes], values: list[bytes]) -> list[Partial]:
        return list(zip(map(self._decode_key, keys), map(self._decode_state, values), strict=True))


@final
class ChangesBuffer(InputBuffer[int]):
    """Adds up the weights of identical rows."""

    def __init__(self, step: Step) -> None:
        super().__init__()
        self._decode_row = row_decoder(step.inputs[0].types)

    def _encode(self, items: list[Change]) -> tuple[list[bytes], list[int]]:
        return pack_all(rows_in(items)), weights_in(items)

    def _combine(self, earlier: int, later: int) -> int:
        return earlier + later

    def _decode(self, keys: list[bytes], values: list[int]) -> list[Change]:
        return list(filter(itemgetter(1), zip(map(self._decode_row, keys), values, strict=True)))


@final
class VersionsBuffer(InputBuffer[bytes]):
    """Keeps the last version of a table's key from each source partition."""

    def _encode(self, items: list[Any]) -> tuple[list[bytes], list[bytes]]:
        return list(map(itemgetter(0), items)), pack_all(list(map(itemgetter(slice(1, 2)), items)))

    def _combine(self, earlier: bytes, later: bytes) -> bytes:
        by_partition = {version[1]: version for version in unpack(earlier)}
        (version,) = unpack(later)
        by_partition[version[1]] = successor(by_partition.get(version[1]), version)
        return pack(list(by_partition.values()))

    def _decode(self, keys: list[bytes], values: list[bytes]) -> list[Any]:
        return [(key, version) for key, versions in zip(keys, map(unpack, values), strict=True) for version in versions]


@final
class FirstRowsBuffer(InputBuffer[tuple[bytes, int]]):
    """Keeps the first row of each group of an append-only input: its position as in `top`, and its weight."""

    def __init__(self, step: TopStep) -> None:
        super().__init__()
        rows = step.inputs[0]
        self._key_of = key_getter(rows.keys)
        self._order = order_encoder(step.order, rows.columns)
        self._decode_row = row_decoder(rows.types)

    def _encode(self, items: list[Change]) -> tuple[list[bytes], list[tuple[bytes, int]]]:
        changes = list(filter(itemgetter(1), items))
        rows = rows_in(changes)
        positions = map(with_tail, map(self._order, rows), pack_all(rows))
        return pack_all(list(map(self._key_of, rows))), list(zip(positions, weights_in(changes), strict=True))

    def _combine(self, earlier: tuple[bytes, int], later: tuple[bytes, int]) -> tuple[bytes, int]:
        if earlier[0] == later[0]:
            return earlier[0], earlier[1] + later[1]
        return min(earlier, later)

    def _decode(self, keys: list[bytes], values: list[tuple[bytes, int]]) -> list[Change]:
        decode = self._decode_row
        return [(decode(tail_of(position)), weight) for position, weight in values]

    def take_by_group(self) -> dict[bytes, tuple[bytes, int]]:
        entries, self._entries = self._entries, {}
        return entries


def input_buffer(step: Step) -> InputBuffer[Any] | None:
    """Return None if the step needs each item, or gains nothing from combined ones."""
    if isinstance(step, AggregateStep) and not step.collections:
        return PartialsBuffer(step) if step.is_preaggregated else ChangesBuffer(step)
    if isinstance(step, TopStep) and step.keeps_first_row:
        return FirstRowsBuffer(step)
    if isinstance(step, TableStep):
        read = step.inputs[0].flows[0].producer
        # The log positions of change events decide which version is the last.
        return VersionsBuffer() if isinstance(read, ReadStep) and not read.source.captured else None
    return None
