"""NTILE with a constant number of tiles. Each distinct row has an entry with its weight, and each partition has its tiles' boundaries.

The output always gives a row the tile between whose boundaries it is. A change moves no boundary, and marks its partition.
When no more input is waiting, a job moves the boundaries until each tile has its size, and visits only the rows that they pass.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final, TypeAlias, final

from odradek.sql.engines.views.encoding import END, Change, pack, row_decoder, tail_of, unpack
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, cost_of
from odradek.sql.engines.views.operators.positions import Positions
from odradek.sql.engines.views.plan import TileStep
from odradek.streams.stores.backend import iterate

# A position and the number of a copy of its row. The boundary is before that copy, which need not exist.
_Boundary: TypeAlias = tuple[bytes, int]

_PARTITIONS_PER_JOB: Final = 256
_MARK: Final = pack(True)


@dataclass
class _Partition:
    """Tiles are numbered from 0 here, and `boundaries[n]` ends the tile n."""

    key: bytes
    boundaries: list[_Boundary]
    sizes: list[int]

    def pieces(self, position: bytes, start: int, end: int) -> Iterator[tuple[int, int]]:
        """Yield each tile that has some of these copies of a row, and their count."""
        while start < end:
            tile = bisect_right(self.boundaries, (position, start))
            is_split = tile < len(self.boundaries) and self.boundaries[tile] < (position, end)
            piece_end = self.boundaries[tile][1] if is_split else end
            yield tile, piece_end - start
            start = piece_end

    def wanted_sizes(self) -> list[int]:
        size, larger_count = divmod(sum(self.sizes), len(self.sizes))
        return [size + (tile < larger_count) for tile in range(len(self.sizes))]


@final
class Tiles(Operator):
    def __init__(self, step: TileStep, resources: Resources) -> None:
        super().__init__(step)
        self._entries, self._partitions, self._marks = map(resources.section, range(3))
        self._positions = Positions(step, b"", resources.problems)
        self._decode = row_decoder(step.inputs[0].types)
        self._count = step.count

    def accept(self, side: int, items: list[Change]) -> None:
        changes = list(self._positions.of(items))
        prefix = self._entries.prefix
        weights = self._entries.add_weights({prefix + key + position: delta for key, position, delta in changes})
        partitions = self._load({key for key, _, _ in changes})
        for key, position, delta in changes:
            partition, weight = partitions[key], weights[prefix + key + position]
            fewer, more = sorted((max(weight - delta, 0), max(weight, 0)))
            for tile, count in partition.pieces(position, fewer, more):
                self._emit(partition, position, tile, count if delta > 0 else -count)
        for key, partition in partitions.items():
            self._save(partition)
            self._marks.writes[self._marks.prefix + key] = _MARK

    def settle(self) -> None:
        self.jobs.append("balance")

    def work(self, job: Any) -> int:
        prefix = self._marks.prefix
        keys = [mark[len(prefix) :] for mark, _ in self._marks.synced().scan(prefix, prefix + END, _PARTITIONS_PER_JOB)]
        partitions = self._load(set(keys))
        cost = 0
        for key in keys:
            cost += self._balance(partitions[key], PAGE_ROWS - cost)
            self._save(partitions[key])
            if partitions[key].sizes == partitions[key].wanted_sizes():
                self._marks.writes[prefix + key] = None
            if cost >= PAGE_ROWS:
                break
        if cost >= PAGE_ROWS or len(keys) == _PARTITIONS_PER_JOB:
            self.jobs.appendleft(job)
        return cost + len(keys)

    def _load(self, keys: set[bytes]) -> dict[bytes, _Partition]:
        prefix = self._partitions.prefix
        stored = self._partitions.get_many(prefix + key for key in keys)
        partitions = {}
        for key in keys:
            if (value := stored.get(prefix + key)) is None:
                partitions[key] = _Partition(key, [(END, 0)] * (self._count - 1), [0] * self._count)
            else:
                boundaries, sizes = unpack(value)
                partitions[key] = _Partition(key, [(position, copy) for position, copy in boundaries], list(sizes))
        return partitions

    def _save(self, partition: _Partition) -> None:
        value = pack((partition.boundaries, partition.sizes)) if any(partition.sizes) else None
        self._partitions.writes[self._partitions.prefix + partition.key] = value

    def _balance(self, partition: _Partition, budget: int) -> int:
        """Move boundaries within the budget, and return the cost. In this order, a row that moves reaches its final tile."""
        sizes, wanted = partition.sizes, partition.wanted_sizes()
        cost = surplus = 0
        for tile in range(self._count - 1):
            # The surplus of all tiles up to this one.
            surplus += sizes[tile] - wanted[tile]
            if surplus < 0 and cost < budget:
                cost += self._extend_end(partition, tile, -surplus, budget - cost)
                surplus = 0
        surplus = 0
        for tile in range(self._count - 1, 0, -1):
            surplus += sizes[tile] - wanted[tile]
            if surplus < 0 and cost < budget:
                cost += self._extend_start(partition, tile, -surplus, budget - cost)
                surplus = 0
        return cost

    def _extend_end(self, partition: _Partition, tile: int, missing: int, budget: int) -> int:
        """Give a tile the rows that follow it."""
        prefix, boundaries = self._entries.prefix + partition.key, partition.boundaries
        first_position, first_copy = reached = boundaries[tile]
        cost = 0
        for entry, weight in iterate(self._entries.synced(), prefix + first_position, prefix + END):
            position = entry[len(prefix) :]
            start = first_copy if position == first_position else 0
            if (count := min(unpack(weight) - start, missing)) > 0:
                cost += self._move(partition, position, start, start + count, tile)
                missing -= count
                reached = (position, start + count)
            if not missing or cost >= budget:
                break
        boundaries[tile:] = [max(boundary, reached) for boundary in boundaries[tile:]]
        return cost

    def _extend_start(self, partition: _Partition, tile: int, missing: int, budget: int) -> int:
        """Give a tile the rows that precede it."""
        prefix, boundaries = self._entries.prefix + partition.key, partition.boundaries
        last_position, last_copy = reached = boundaries[tile - 1]
        cost = 0
        for entry, weight in iterate(self._entries.synced(), prefix, prefix + last_position + b"\0", reverse=True):
            position = entry[len(prefix) :]
            end = min(unpack(weight), last_copy) if position == last_position else unpack(weight)
            if (count := min(end, missing)) > 0:
                cost += self._move(partition, position, end - count, end, tile)
                missing -= count
                reached = (position, end - count)
            if not missing or cost >= budget:
                break
        boundaries[:tile] = [min(boundary, reached) for boundary in boundaries[:tile]]
        return cost

    def _move(self, partition: _Partition, position: bytes, start: int, end: int, tile: int) -> int:
        for former_tile, count in partition.pieces(position, start, end):
            self._emit(partition, position, former_tile, -count)
        self._emit(partition, position, tile, end - start)
        return cost_of(position)

    def _emit(self, partition: _Partition, position: bytes, tile: int, weight: int) -> None:
        partition.sizes[tile] += weight
        self.output.append(((*self._decode(tail_of(position)), tile + 1), weight))
