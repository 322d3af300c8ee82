"""A leader's view of its followers, and the ISR changes that it proposes (KIP-497; `Partition.scala`, `Replica.scala`).

The current ISR is the one that the controller has confirmed. While a change is pending, the high watermark waits for the union of both
sets, so that an acknowledged record is on every ISR member whatever the outcome.

Invariants: the leader is always in the ISR; at most one proposal is pending; a follower joins only on the evidence of a recent fetch that
it sent after it last left the ISR. The driver sends the proposals and reports their outcomes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, final

UNKNOWN: Final = -1
# A fetch that waits, or finds the response full, also repeats its offset a few times.
STUCK_FETCHES: Final = 8


@final
class FollowerProgress:
    """One follower's replication state. `end_offset` is its last fetch offset; a time of -1 means never."""

    __slots__ = (
        "broker_epoch",
        "caught_up_at_ms",
        "end_offset",
        "fetched_at_ms",
        "is_in_sync",
        "leader_end_at_fetch",
        "log_start_offset",
        "repeats_count",
        "replica",
    )

    def __init__(self, replica: int) -> None:
        self.replica = replica
        # Whether it is in the ISR that the controller has confirmed.
        self.is_in_sync = False
        self.end_offset = UNKNOWN
        self.log_start_offset = UNKNOWN
        self.broker_epoch = UNKNOWN
        self.caught_up_at_ms = UNKNOWN
        self.fetched_at_ms = UNKNOWN
        self.leader_end_at_fetch = UNKNOWN
        # How often it has fetched `end_offset` again, although the leader had records there.
        self.repeats_count = 0


class Proposal(NamedTuple):
    """A proposed ISR, with the broker epoch from each member's last fetch; -1 for the leader itself."""

    broker_epochs: dict[int, int]
    leader_epoch: int
    partition_epoch: int


@final
class InSyncReplicas:
    """The ISR during one leadership. `is_eligible(broker, epoch)` returns whether the broker is active and still has that epoch."""

    __slots__ = ("_followers", "_in_sync", "_is_eligible", "_is_to_repeat", "_lag_max_ms", "_leader_id", "_proposal", "_start_offset_min")

    def __init__(
        self,
        leader_id: int,
        replicas: Iterable[int],
        in_sync: Iterable[int],
        *,
        lag_max_ms: int,
        now_ms: int,
        is_eligible: Callable[[int, int], bool],
    ) -> None:
        self._leader_id = leader_id
        self._lag_max_ms = lag_max_ms
        self._is_eligible = is_eligible
        self._in_sync = frozenset(in_sync)
        self._proposal: Proposal | None = None
        self._is_to_repeat = False
        self._start_offset_min = 0
        self._followers: list[FollowerProgress] = []
        self._set_followers(replicas)
        for follower in self._followers:
            if follower.is_in_sync:
                # Each ISR member gets the full lag time to send its first fetch.
                follower.caught_up_at_ms = now_ms

    def _set_followers(self, replicas: Iterable[int]) -> None:
        others = [replica for replica in dict.fromkeys(replicas) if replica != self._leader_id]
        self._followers = [self.progress_of(replica) or FollowerProgress(replica) for replica in others]
        for follower in self._followers:
            follower.is_in_sync = follower.replica in self._in_sync

    def progress_of(self, replica: int) -> FollowerProgress | None:
        """A partition has so few replicas that a search is faster than a dictionary."""
        for follower in self._followers:
            if follower.replica == replica:
                return follower
        return None

    @property
    def in_sync(self) -> frozenset[int]:
        return self._in_sync

    @property
    def lag_max_ms(self) -> int:
        return self._lag_max_ms

    @property
    def is_complete(self) -> bool:
        """Whether every replica is in the ISR and no proposal is pending, so that only a lagging follower can cause a change."""
        return self._proposal is None and len(self._in_sync) > len(self._followers)

    def is_settled(self, log_end_offset: int) -> bool:
        """Whether the ISR is complete and every follower is at the log end offset, so that `propose` would return None."""
        for follower in self._followers:
            if follower.end_offset != log_end_offset:
                return False
        return self.is_complete

    def on_registration(self, replicas: Iterable[int], in_sync: Iterable[int]) -> None:
        """Apply the committed replicas and ISR, which settles any pending proposal."""
        before, self._in_sync = self._in_sync, frozenset(in_sync)
        self._forget_progress(before - self._in_sync)
        self._proposal = None
        self._set_followers(replicas)

    def on_fetch(
        self, replica: int, end_offset: int, broker_epoch: int, *, log_end_offset: int, now_ms: int, log_start_offset: int = UNKNOWN
    ) -> bool:
        """Record a follower's fetch from `end_offset`, and return whether its log start offset has advanced."""
        follower = self.progress_of(replica)
        if follower is None or UNKNOWN < broker_epoch < follower.broker_epoch:
            # Ignore a parked fetch from an earlier incarnation, whose unflushed records may have been lost in a power loss.
            return False
        has_start_moved = log_start_offset > follower.log_start_offset
        # A log start moves back only if the broker has restarted or the log was reset to an earlier offset. Otherwise a lower one comes
        # from an older fetch that is still parked, and two such fetches would wake each other without end.
        if has_start_moved or broker_epoch != follower.broker_epoch or end_offset < follower.log_start_offset:
            follower.log_start_offset = log_start_offset
        if end_offset >= log_end_offset:
            follower.caught_up_at_ms = now_ms
        elif end_offset >= follower.leader_end_at_fetch != UNKNOWN:
            # The follower has reached the log end offset as of its previous fetch, so it was caught up at that time.
            follower.caught_up_at_ms = max(follower.caught_up_at_ms, follower.fetched_at_ms)
        is_repeat = follower.end_offset == end_offset < follower.leader_end_at_fetch
        follower.repeats_count = follower.repeats_count + 1 if is_repeat else 0
        follower.end_offset = end_offset
        follower.broker_epoch = broker_epoch
        follower.fetched_at_ms = now_ms
        follower.leader_end_at_fetch = log_end_offset
        return has_start_moved

    def is_stuck(self, replica: int) -> bool:
        """Whether the follower keeps rejecting a batch. This is true at ever longer intervals: after 8, 16, 32 and so on repeats."""
        follower = self.progress_of(replica)
        repeats_count = 0 if follower is None else follower.repeats_count
        return repeats_count >= STUCK_FETCHES and repeats_count.bit_count() == 1

    def on_standstill(self, deaf_ms: int, now_ms: int) -> None:
        """Do not count `deaf_ms`, for which the leader itself was stalled, as follower lag."""
        for follower in self._followers:
            if follower.caught_up_at_ms != UNKNOWN:
                follower.caught_up_at_ms = min(follower.caught_up_at_ms + deaf_ms, now_ms)

    def on_leader_truncation(self, log_end_offset: int) -> None:
        """Stop counting the followers' records past the leader's new log end offset. Other records will get those offsets."""
        for follower in self._followers:
            follower.end_offset = min(follower.end_offset, log_end_offset)

    def require_log_start(self, offset: int) -> None:
        """Let a follower join the ISR only after it has deleted the records below `offset`, which it would otherwise serve as a leader."""
        self._start_offset_min = max(self._start_offset_min, offset)

    def low_watermark(self, log_start_offset: int, is_alive: Callable[[int], bool]) -> int:
        """Return the smallest log start offset of the leader (`log_start_offset`) and its live followers."""
        starts = [follower.log_start_offset for follower in self._followers if is_alive(follower.replica)]
        return min([log_start_offset, *starts])

    def has_follower_outside(self) -> bool:
        """Whether a follower is not in the ISR. Only then does `lowest_end_offset` depend on the time."""
        for follower in self._followers:  # noqa: SIM110  # a generator would be an object for every fetch
            if not follower.is_in_sync:
                return True
        return False

    def lowest_end_offset(self, leader_end_offset: int, now_ms: int) -> int:
        """Return the lowest log end offset of the leader and of the followers that the high watermark must wait for."""
        lowest = leader_end_offset
        for follower in self._followers:
            if follower.end_offset < lowest and self._is_awaited(follower, now_ms):
                lowest = follower.end_offset
        return lowest

    def is_awaited(self, replica: int, now_ms: int) -> bool:
        """Whether `lowest_end_offset` includes this follower, so that delaying it would delay producers."""
        follower = self.progress_of(replica)
        return self._is_counted(replica) if follower is None else self._is_awaited(follower, now_ms)

    def _is_awaited(self, follower: FollowerProgress, now_ms: int) -> bool:
        if follower.is_in_sync or self._is_counted(follower.replica):
            return True
        # A caught-up follower that is about to join would never reach a high watermark that runs ahead of it.
        return self._is_caught_up(follower, now_ms) and self._is_eligible(follower.replica, follower.broker_epoch)

    def _is_counted(self, replica: int) -> bool:
        """Whether the replica is in the current or in the proposed ISR."""
        return replica in self._in_sync or (self._proposal is not None and replica in self._proposal.broker_epochs)

    def readable_from(self, offset: int) -> list[tuple[int, FollowerProgress]]:
        """Return the in-sync followers that can serve a fetch from `offset`. A lagging follower would make its consumers lag too."""
        return [
            (follower.replica, follower)
            for follower in self._followers
            if follower.is_in_sync and follower.log_start_offset <= offset <= follower.end_offset
        ]

    def propose(
        self, *, leader_epoch: int, partition_epoch: int, high_watermark: int, epoch_start_offset: int, log_end_offset: int, now_ms: int
    ) -> Proposal | None:
        """Return a proposal if the ISR should change and none is pending, or the pending one if it must be resent."""
        if self._proposal is not None:
            if not self._is_to_repeat:
                return None
            self._is_to_repeat = False
            return self._proposal
        wanted = {self._leader_id}
        for follower in self._followers:
            replica = follower.replica
            if follower.is_in_sync:
                if follower.end_offset == log_end_offset or self._is_caught_up(follower, now_ms):
                    wanted.add(replica)
            elif (
                follower.end_offset >= max(high_watermark, epoch_start_offset)
                and max(follower.log_start_offset, 0) >= self._start_offset_min
                and now_ms - follower.fetched_at_ms <= self._lag_max_ms
                and self._is_eligible(replica, follower.broker_epoch)
            ):
                wanted.add(replica)
        if wanted == self._in_sync:
            return None
        known_epochs = {follower.replica: follower.broker_epoch for follower in self._followers}
        epochs = {replica: known_epochs.get(replica, UNKNOWN) for replica in sorted(wanted)}
        self._proposal = Proposal(epochs, leader_epoch, partition_epoch)
        return self._proposal

    def withdraw(self) -> None:
        """Drop the proposal, which the controller has definitely rejected."""
        if self._proposal is not None:
            self._forget_progress(frozenset(self._proposal.broker_epochs) - self._in_sync)
        self._proposal = None

    def repeat(self) -> None:
        """Resend the same proposal, because its outcome is unknown. It stays pending until then."""
        self._is_to_repeat = True

    def _forget_progress(self, replicas: Iterable[int]) -> None:
        """Require a new fetch from these followers. The controller may have excluded them because their logs are gone."""
        for replica in replicas:
            follower = self.progress_of(replica)
            if follower is not None:
                follower.end_offset = follower.caught_up_at_ms = follower.leader_end_at_fetch = UNKNOWN

    def _is_caught_up(self, follower: FollowerProgress, now_ms: int) -> bool:
        return follower.caught_up_at_ms != UNKNOWN and now_ms - follower.caught_up_at_ms <= self._lag_max_ms
