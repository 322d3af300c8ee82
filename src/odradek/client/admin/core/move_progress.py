"""Tracks the progress and completion of reassignments, without I/O."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.replica_calls import Reassignment, Replica
from odradek.client.connection.core.cluster import NO_LEADER, Cluster
from odradek.client.errors import ClientError

# The default concurrency. More moves would only compete for the same disks, and more would keep running after an interruption.
AT_ONCE_MAX: Final = 50
# A broker can briefly report the old replicas after a move has started. After this many polls they count as final.
LOOKS_UNTIL_TAKEN_BACK: Final = 30
# A rate that is measured over a shorter time is unreliable.
RATE_KNOWN_AFTER_MS: Final = 1_000
# Several quota windows, because a low throttle copies in bursts.
NO_GAIN_MS_MAX: Final = 30_000


@final
class MoveStalled(ClientError):
    """A move cannot finish because a broker that it needs is down or cordoned. A new plan may avoid that broker."""


@final
class MoveOutdated(ClientError):
    """A move was not started because another reassignment has taken the partition off a broker that the move keeps."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class MoveProgress:
    """A snapshot of the progress. `bytes_before` had already been copied at the first poll, for example before an interruption."""

    partitions_done: int
    partitions_total: int
    bytes_done: int
    bytes_total: int
    bytes_before: int
    elapsed_ms: int
    # Why the running moves will not finish as they are, and what to do.
    obstacle: str | None = None

    @property
    def bytes_per_s(self) -> int:
        """The copy rate since the first poll, or 0 while it is unknown."""
        if self.elapsed_ms < RATE_KNOWN_AFTER_MS:
            return 0
        return max(self.bytes_done - self.bytes_before, 0) * 1_000 // self.elapsed_ms

    @property
    def left_ms(self) -> int | None:
        """The estimated remaining time, or None while the rate is unknown or the moves do not catch up."""
        rate = self.bytes_per_s
        return max(self.bytes_total - self.bytes_done, 0) * 1_000 // rate if rate and self.obstacle is None else None


@final
class CatchUpWatch:
    """Notices when no new replica has come closer to its leader for `NO_GAIN_MS_MAX`."""

    def __init__(self) -> None:
        self._smallest_lags: dict[Replica, int] = {}
        self._copied: Mapping[Replica, int] = {}
        self._gained_at_ms = 0
        self._copied_at_ms = 0

    def obstacle(self, copied: Mapping[Replica, int], leader_sizes: Mapping[TopicPartition, int], now_ms: int) -> str | None:
        """Take the current sizes of the new replicas and of their leaders, and return why the moves do not finish, if that is so."""
        lags = {replica: leader_sizes[replica.partition] - size for replica, size in copied.items() if replica.partition in leader_sizes}
        known = self._smallest_lags
        self._smallest_lags = {replica: min(lag, known.get(replica, lag)) for replica, lag in lags.items()}
        if not lags or self._smallest_lags != known:
            self._gained_at_ms = now_ms
        if copied != self._copied:
            self._copied, self._copied_at_ms = copied, now_ms
        if now_ms - self._gained_at_ms < NO_GAIN_MS_MAX:
            return None
        slowest = max(lags, key=self._smallest_lags.__getitem__)
        if now_ms - self._copied_at_ms >= NO_GAIN_MS_MAX:
            return f"broker {slowest.broker_id} has stopped copying {slowest.partition}; check its log, its disk and the throttle"
        return (
            f"broker {slowest.broker_id} copies {slowest.partition} no faster than it is written; "
            "interrupt the command, and repeat it with a higher --throttle"
        )


@final
class MovesUnderWay:
    """Tracks whether each move is waiting, running or finished. `size_by_partition` has the bytes to copy for each new replica."""

    def __init__(self, moves: Iterable[Move], size_by_partition: Mapping[TopicPartition, int], concurrency: int = AT_ONCE_MAX) -> None:
        self._concurrency = concurrency
        self.moving: dict[TopicPartition, Move] = {}
        self.refused: dict[TopicPartition, ClientError] = {}
        self._waiting = deque(moves)
        self._sizes = size_by_partition
        self._total = len(self._waiting)
        self._bytes_total = sum(self._bytes_of(move) for move in self._waiting)
        self._bytes_over = 0
        self._bytes_before: int | None = None
        self._looks_unchanged: Counter[TopicPartition] = Counter()
        self._stalled_since_ms: dict[TopicPartition, int] = {}

    @property
    def is_over(self) -> bool:
        return not self._waiting and not self.moving

    @property
    def can_begin(self) -> bool:
        """Whether a waiting move can start now."""
        return bool(self._waiting) and self._room() > 0

    def begin(self) -> dict[TopicPartition, Move]:
        """The moves to submit now."""
        begun = {move.partition: move for move in (self._waiting.popleft() for _ in range(min(len(self._waiting), self._room())))}
        self.moving |= begun
        return begun

    def refuse(self, refused: Mapping[TopicPartition, ClientError]) -> None:
        """Record these moves as failed."""
        for partition, error in refused.items():
            self._end(partition)
            self.refused[partition] = error

    def take_view(self, cluster: Cluster, reassigned: Collection[TopicPartition]) -> None:
        """Detect the moves that have finished. `reassigned` has the partitions with an ongoing reassignment."""
        for partition, move in list(self.moving.items()):
            found = cluster.partition(partition)
            if partition in reassigned:
                self._looks_unchanged[partition] = 0
            elif found is None or found.replica_ids == move.after:
                # A topic that was deleted meanwhile has nothing left to be moved.
                self._end(partition)
            else:
                self._looks_unchanged[partition] += 1
                if self._looks_unchanged[partition] >= LOOKS_UNTIL_TAKEN_BACK:
                    self.refuse({partition: ClientError("another client has changed or cancelled its reassignment")})

    def stalled(
        self, cluster: Cluster, reassignments: Mapping[TopicPartition, Reassignment], elapsed_ms: int, limit_ms: int
    ) -> dict[TopicPartition, ClientError]:
        """The moves that have been unable to finish for `limit_ms` without interruption, with the reason."""
        reasons = {one: _stall_reason(cluster, one, reassignments[one]) for one in self.moving if one in reassignments}
        self._stalled_since_ms = {one: self._stalled_since_ms.get(one, elapsed_ms) for one, reason in reasons.items() if reason}
        return {one: MoveStalled(reasons[one]) for one, since_ms in self._stalled_since_ms.items() if elapsed_ms - since_ms >= limit_ms}

    def progress(self, copied: Mapping[Replica, int], elapsed_ms: int) -> MoveProgress:
        """`copied` has the current sizes of the new replicas."""
        bytes_done = self._bytes_over + sum(
            min(copied.get(Replica(partition, broker_id), 0), self._sizes.get(partition, 0))
            for partition, move in self.moving.items()
            for broker_id in move.added_ids
        )
        if self._bytes_before is None:
            self._bytes_before = bytes_done
        return MoveProgress(
            partitions_done=self._total - len(self._waiting) - len(self.moving),
            partitions_total=self._total,
            bytes_done=bytes_done,
            bytes_total=self._bytes_total,
            bytes_before=self._bytes_before,
            elapsed_ms=elapsed_ms,
        )

    def _room(self) -> int:
        return self._concurrency - len(self.moving)

    def _end(self, partition: TopicPartition) -> None:
        self._bytes_over += self._bytes_of(self.moving.pop(partition))

    def _bytes_of(self, move: Move) -> int:
        return self._sizes.get(move.partition, 0) * len(move.added_ids)


def _stall_reason(cluster: Cluster, partition: TopicPartition, ongoing: Reassignment) -> str:
    """Why the controller cannot complete the reassignment; empty if it can."""
    found = cluster.partition(partition)
    if found is None:
        return ""
    if found.leader_id == NO_LEADER:
        return "its reassignment has no leader to copy from; start a broker that has the partition and repeat the command"
    # A reassignment that removes more replicas than it adds waits for all that stay.
    staying = [one for one in found.replica_ids if one not in ongoing.removing_ids]
    for one in staying if len(ongoing.adding_ids) < len(ongoing.removing_ids) else ongoing.adding_ids:
        if one in found.offline_ids or one not in cluster.brokers:
            return (
                f"its reassignment waits for broker {one}, which is down or has a failed disk; "
                f"start that broker or run `odradek broker drain {one}`, then repeat the command"
            )
    return ""
