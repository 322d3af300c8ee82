"""Places new partitions in a cluster whose machines have several brokers.

Replicas go to different machines, and then to different racks. Between machines of equal size, the n-th broker of one replicates with the
n-th broker of the other. Each broker then has few replication peers, so its fetches carry more partitions and cost less CPU.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence
from itertools import cycle, islice
from typing import Final, Protocol, final

# The placement repeats after every broker has led this many partitions, which bounds the work for a large topic.
ROUNDS_MAX: Final = 2


class PlacedBroker(Protocol):
    @property
    def id(self) -> int: ...

    @property
    def rack(self) -> str | None: ...

    @property
    def machine(self) -> str | None: ...

    @property
    def is_fenced(self) -> bool: ...


def place_on_machines(
    partition_count: int, replication_factor: int, brokers: Sequence[PlacedBroker], rng: random.Random
) -> list[tuple[int, ...]]:
    """The replicas of each partition, preferred leader first. There must be enough brokers, and one that is not fenced."""
    placer = _Placer(brokers, rng)
    period = ROUNDS_MAX * sum(not broker.is_fenced for broker in brokers)
    rows = [placer.next(replication_factor) for _ in range(min(partition_count, period))]
    return list(islice(cycle(rows), partition_count))


@final
class _Placer:
    def __init__(self, brokers: Sequence[PlacedBroker], rng: random.Random) -> None:
        self._brokers = sorted(brokers, key=lambda broker: broker.id)
        self._rng = rng
        self._machine_sizes: Counter[str | None] = Counter()
        # Each broker's position on its machine.
        self._positions: dict[int, int] = {}
        for broker in self._brokers:
            self._positions[broker.id] = self._machine_sizes[broker.machine]
            self._machine_sizes[broker.machine] += 1
        self._replicas: Counter[int] = Counter()
        self._leaderships: Counter[int] = Counter()
        self._machine_leaderships: Counter[str | None] = Counter()

    def next(self, replication_factor: int) -> tuple[int, ...]:
        # The order breaks ties, so that small topics and second replicas are spread too.
        self._rng.shuffle(self._brokers)
        leader = min(self._brokers, key=self._cost_as_leader)
        row = [leader]
        while len(row) < replication_factor:
            row.append(
                min((broker for broker in self._brokers if broker not in row), key=lambda broker: self._cost_as_follower(broker, row))
            )
        self._leaderships[leader.id] += 1
        self._machine_leaderships[leader.machine] += 1
        self._replicas.update(broker.id for broker in row)
        return tuple(broker.id for broker in row)

    def _cost_as_leader(self, broker: PlacedBroker) -> tuple[int, ...]:
        return broker.is_fenced, self._leaderships[broker.id], self._machine_leaderships[broker.machine], self._replicas[broker.id]

    def _cost_as_follower(self, broker: PlacedBroker, row: Sequence[PlacedBroker]) -> tuple[int, ...]:
        leader = row[0]
        has_equal_size = self._machine_sizes[broker.machine] == self._machine_sizes[leader.machine]
        return (
            sum(replica.machine == broker.machine for replica in row),
            sum(replica.rack == broker.rack for replica in row if replica.rack is not None),
            broker.is_fenced,
            has_equal_size and self._positions[broker.id] != self._positions[leader.id],
            self._replicas[broker.id],
        )
