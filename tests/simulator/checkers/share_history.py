"""The history of a share group's deliveries, and the guarantees that it must satisfy.

A leader that has been replaced without knowing it can still deliver records, as in Kafka, but cannot confirm acknowledgements. The checks
therefore compare a delivery only with outcomes from the same or an older leader epoch.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from itertools import permutations

from tests.simulator.checkers.history import BrokenPromise

ACCEPT, RELEASE, REJECT = 1, 2, 3

# A partition index and an offset.
Position = tuple[int, int]


@dataclass(slots=True, kw_only=True)
class Delivery:
    """One delivery of one record. `leadership` is the node, its life and its leader epoch when the fetch was sent.

    `held_until_ms` is set when a later response proves that the member's session and the leadership lasted. `confirmed_epoch` is the
    leader epoch that confirmed `acknowledge_type`.
    """

    member: str
    count: int
    leadership: tuple[str, int, int]
    sent_ms: int
    received_ms: int
    acknowledge_type: int | None = None
    held_until_ms: int | None = None
    confirmed_ms: int | None = None
    confirmed_epoch: int = -1


class ShareHistory:
    def __init__(self, delivery_count_limit: int) -> None:
        self._limit = delivery_count_limit
        self.produced: dict[Position, bytes] = {}
        self.deliveries: dict[Position, list[Delivery]] = defaultdict(list)
        self.dead_letters: dict[Position, bytes | None] = {}

    def unfinished(self) -> list[Position]:
        """Return the acknowledged records that no consumer has accepted and that are not in the dead letter queue."""
        return [
            position
            for position, value in self.produced.items()
            if self.dead_letters.get(position) != value and all(it.acknowledge_type != ACCEPT for it in self.deliveries.get(position, ()))
        ]

    def check(self) -> None:
        """Raise BrokenPromise for the first violated guarantee."""
        for position, deliveries in self.deliveries.items():
            for delivery in deliveries:
                if not 1 <= delivery.count <= self._limit:
                    raise BrokenPromise("the delivery limit holds", f"{position}: {delivery}")
            for first, second in permutations(deliveries, 2):
                _check_pair(position, first, second)
        if unfinished := self.unfinished():
            raise BrokenPromise("no record is lost", f"{len(unfinished)} were neither accepted nor dead-lettered: {unfinished[:5]}")


def _check_pair(position: Position, first: Delivery, second: Delivery) -> None:
    if first.confirmed_ms is not None and second.sent_ms > first.confirmed_ms and second.leadership[2] >= first.confirmed_epoch:
        if first.acknowledge_type != RELEASE:
            raise BrokenPromise("no redelivery after a confirmed acknowledgement", f"{position}: {first}, then {second}")
        if second.count <= first.count:
            raise BrokenPromise("the delivery limit holds", f"{position}: a released delivery was not counted: {first}, then {second}")
    if first.held_until_ms is None or second.held_until_ms is None or first.leadership != second.leadership:
        return
    if first.received_ms <= second.received_ms < min(first.held_until_ms, second.held_until_ms):
        raise BrokenPromise("one member holds a record at a time", f"{position}: {first} and {second}")
