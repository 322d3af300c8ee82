"""What a consumer knows of each partition that it reads: where it is, what has come and was not handed out yet, and where the next goes on.

`position` is the offset of the next record for the user; `fetch_offset` that of the next fetch, which is ahead by what lies in `parts`.
A partition without a position needs a reset: to a committed offset, or by `auto.offset.reset`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import FetchedPart

# One part is handed out while the next one comes.
PARTS_MAX: Final = 2
NO_REPLICA: Final = -1
NO_EPOCH: Final = -1


@final
class PartitionState:
    """One partition of a consumer."""

    __slots__ = (
        "checked_epoch",
        "error",
        "fetch_epoch",
        "fetch_offset",
        "high_watermark",
        "is_paused",
        "last_stable_offset",
        "leader_epoch",
        "parts",
        "position",
        "replica_id",
        "replica_until_ms",
        "reset_to",
    )

    def __init__(self) -> None:
        self.position: int | None = None
        self.fetch_offset = 0
        self.parts: deque[FetchedPart] = deque()
        self.is_paused = False
        self.high_watermark: int | None = None
        self.last_stable_offset: int | None = None
        # Of the leaders that wrote the last record before `position` and before `fetch_offset`: `core.truncation` compares them.
        self.leader_epoch = self.fetch_epoch = NO_EPOCH
        # Of the newest leader that is known to have all that was fetched.
        self.checked_epoch = NO_EPOCH
        # The replica that the leader has recommended (KIP-392).
        self.replica_id = NO_REPLICA
        self.replica_until_ms = 0
        # A timestamp to look for, where somebody has asked for a reset: that of the earliest, of the latest, or a time.
        self.reset_to: int | None = None
        # What the next call tells the user.
        self.error: Exception | None = None

    def seek(self, offset: int, leader_epoch: int = NO_EPOCH) -> None:
        """Go on at `offset`, behind a record of this epoch if it is known; what was fetched is forgotten."""
        self.position = offset
        self.leader_epoch = leader_epoch
        self.forget_fetched()
        self.reset_to = None
        self.error = None

    def forget_fetched(self) -> None:
        """Fetch again what was not handed out."""
        assert self.position is not None, "nothing was fetched without a position"
        self.parts.clear()
        self.fetch_offset, self.fetch_epoch = self.position, self.leader_epoch
        self.checked_epoch = NO_EPOCH

    def add(self, part: FetchedPart, leader_epoch: int) -> None:
        """Keep records that have come from the leader of this epoch, or from a replica that follows it."""
        self.parts.append(part)
        self.fetch_offset, self.fetch_epoch = part.end_offset, part.end_epoch
        self.checked_epoch = leader_epoch

    def took(self, part: FetchedPart) -> None:
        """Go on behind what was handed out of `part`, the first."""
        self.position = part.next_offset
        if part.leader_epoch != NO_EPOCH:
            self.leader_epoch = part.leader_epoch

    def reset(self, timestamp: int) -> None:
        """Go on where a look-up by `timestamp` says."""
        self.position = None
        self.parts.clear()
        self.reset_to = timestamp

    @property
    def wants_records(self) -> bool:
        """Whether a fetch makes sense now."""
        return self.position is not None and not self.is_paused and len(self.parts) < PARTS_MAX and self.error is None

    @property
    def has_records(self) -> bool:
        return bool(self.parts) and not self.is_paused


@final
class Positions:
    """The partitions of a consumer, and whose turn it is: no partition is served again before all others had a chance."""

    def __init__(self) -> None:
        self._states: dict[TopicPartition, PartitionState] = {}

    def __iter__(self) -> Iterator[TopicPartition]:
        return iter(list(self._states))

    def __len__(self) -> int:
        return len(self._states)

    def __contains__(self, partition: object) -> bool:
        return partition in self._states

    def get(self, partition: TopicPartition) -> PartitionState | None:
        return self._states.get(partition)

    def __getitem__(self, partition: TopicPartition) -> PartitionState:
        return self._states[partition]

    def assign(self, partitions: Iterable[TopicPartition]) -> None:
        """Exactly these from now on; those that stay keep their state."""
        self._states = {partition: self._states.get(partition) or PartitionState() for partition in partitions}

    def items(self) -> list[tuple[TopicPartition, PartitionState]]:
        return list(self._states.items())

    def states(self) -> list[PartitionState]:
        return list(self._states.values())

    def wanting_records(self) -> list[TopicPartition]:
        return [partition for partition, state in self._states.items() if state.wants_records]

    def next_with_records(self) -> tuple[TopicPartition, PartitionState] | None:
        """The partition to hand out from; it goes behind all others."""
        for partition, state in self._states.items():
            if state.has_records:
                del self._states[partition]
                self._states[partition] = state
                return partition, state
        return None
