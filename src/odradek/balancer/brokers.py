"""The brokers that a plan can use, and the choice of a broker for a new replica."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import final


@final
@dataclass(frozen=True, slots=True)
class Brokers:
    """The rack of every registered broker. A fenced broker keeps its rack, because its replicas count again when it returns.

    A broker is cordoned when all its log directories are (KIP-1066). It keeps its replicas and gets no new ones.
    """

    racks: Mapping[int, str | None]
    fenced: frozenset[int] = frozenset()
    cordoned: frozenset[int] = frozenset()

    @property
    def live(self) -> frozenset[int]:
        return frozenset(self.racks) - self.fenced

    @property
    def targets(self) -> frozenset[int]:
        """The brokers that can receive new replicas."""
        return self.live - self.cordoned

    def best_target(
        self, candidates: Collection[int], others: Collection[int], replica_counts: Mapping[int, int], has_data: Collection[int] = ()
    ) -> int:
        """The candidate that should hold a partition in addition to the brokers `others`.

        The rack with the fewest replicas of the partition wins, then a broker in `has_data`, then the broker with the fewest replicas.
        """
        used = Counter(self.racks[broker_id] for broker_id in others if broker_id in self.racks)
        return min(
            (broker_id for broker_id in candidates if broker_id not in others),
            key=lambda broker_id: (used[self.racks[broker_id]], broker_id not in has_data, replica_counts.get(broker_id, 0), broker_id),
        )
