"""The followers of a partition that this node leads: `InSyncReplicas` bound to the node's clock and metadata."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from odradek.base.clock import Clock, monotonic_ms_of
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.replication.in_sync import FollowerProgress, InSyncReplicas


@final
class FollowerWatch:
    """Creates the follower state of partitions that this node leads. `lag_max_ms` is `replica.lag.time.max.ms`."""

    __slots__ = ("_clock", "_lag_max_ms", "_metadata", "_node_id")

    def __init__(self, metadata: MetadataPublisher, clock: Clock, node_id: int, lag_max_ms: int) -> None:
        self._metadata = metadata
        self._clock = clock
        self._node_id = node_id
        self._lag_max_ms = lag_max_ms

    def begin(self, registration: PartitionRegistration) -> Followers:
        """Create the follower state for a new leadership."""
        in_sync = InSyncReplicas(
            self._node_id,
            registration.working_replicas,
            registration.isr,
            lag_max_ms=self._lag_max_ms,
            now_ms=self._clock.monotonic_ms(),
            is_eligible=lambda broker_id, epoch: self._metadata.image.cluster.can_be_in_sync(broker_id, epoch),
        )
        return Followers(in_sync, self._clock, self._is_alive)

    def _is_alive(self, broker_id: int) -> bool:
        broker = self._metadata.image.cluster.brokers.get(broker_id)
        return broker is not None and not broker.is_fenced


@final
class Followers:
    """Wraps `in_sync`, which makes the decisions, and supplies the current time."""

    __slots__ = ("_clock", "_is_alive", "in_sync")

    def __init__(self, in_sync: InSyncReplicas, clock: Clock, is_alive: Callable[[int], bool]) -> None:
        self._is_alive = is_alive
        self.in_sync = in_sync
        self._clock = clock

    def on_fetch(self, replica: int, end_offset: int, broker_epoch: int, log_start_offset: int, *, log_end_offset: int) -> bool:
        return self.in_sync.on_fetch(
            replica,
            end_offset,
            broker_epoch,
            log_end_offset=log_end_offset,
            now_ms=monotonic_ms_of(self._clock),
            log_start_offset=log_start_offset,
        )

    def in_sync_at(self, replica: int, end_offset: int) -> FollowerProgress | None:
        """The progress of `replica` if it is in the ISR and its log ends at `end_offset`."""
        progress = self.in_sync.progress_of(replica)
        if progress is None or not progress.is_in_sync:
            return None
        return progress if progress.log_start_offset <= end_offset == progress.end_offset else None

    def low_watermark(self, log_start_offset: int, eligible_leaders: tuple[int, ...]) -> int:
        """`InSyncReplicas.low_watermark` over the unfenced brokers and the ELR, whose members can lead without another fetch."""
        return self.in_sync.low_watermark(log_start_offset, lambda replica: replica in eligible_leaders or self._is_alive(replica))

    def lowest_end_offset(self, leader_end_offset: int) -> int:
        now_ms = monotonic_ms_of(self._clock) if self.in_sync.has_follower_outside() else 0
        return self.in_sync.lowest_end_offset(leader_end_offset, now_ms)
