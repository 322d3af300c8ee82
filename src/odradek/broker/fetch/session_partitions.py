"""The partitions of one fetch session, split into active and idle ones, so that a fetch costs only as much as has changed.

A request reads the active partitions only. A partition becomes idle when the client has all its records and knows its offsets. It
becomes active again when the client names it, or when the purgatory reports a change: an append, a new high watermark or log start
offset, a new leader or ISR, a failed disk or a deletion.

A partition stays active while it has an error, and for a follower while that follower is outside the ISR or the high watermark is below
the log end offset. In these states each fetch can change something: expand the ISR or advance the high watermark.

Each request of a follower's session also shows that the follower is caught up on all idle partitions. That time is recorded when the
partition becomes active. The leader does not need it earlier, because a follower at the log end offset never leaves the ISR for lagging.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from odradek.base.compiled_constants import NO_ERROR
from odradek.broker.fetch.plan import READ_COMMITTED, FetchParameters, PartitionFetch, PartitionKey, PartitionResult
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.replication.in_sync import FollowerProgress


@final
class _IdlePartition:
    """An idle partition of a session, which the purgatory notifies of the next change. `follower` is None for a consumer."""

    __slots__ = ("fetch", "follower", "owner", "partition", "purgatory")

    def __init__(
        self, owner: SessionPartitions, fetch: PartitionFetch, partition: Partition, follower: FollowerProgress | None, purgatory: Purgatory
    ) -> None:
        self.owner = owner
        self.fetch = fetch
        self.partition = partition
        self.follower = follower
        self.purgatory = purgatory

    def on_change(self) -> None:
        self.owner.activate(self.fetch, is_watched=False)


@final
class SessionPartitions:
    """What one session fetches. `last_fetch_ms` is the arrival time of its latest request."""

    __slots__ = ("_active", "_by_key", "_idle", "_next_position", "last_fetch_ms", "on_activated")

    def __init__(self, now_ms: int) -> None:
        # Each partition is also in one of the other two, whose keys are hashed by identity.
        self._by_key: dict[PartitionKey, PartitionFetch] = {}
        self._active: dict[PartitionFetch, None] = {}
        self._idle: dict[PartitionFetch, _IdlePartition] = {}
        self._next_position = 0
        self.last_fetch_ms = now_ms
        # Set while a request of the session is parked, which then has to wait for the activated partition too.
        self.on_activated: Callable[[Partition, PartitionFetch], None] | None = None

    def __len__(self) -> int:
        return len(self._by_key)

    @property
    def has_idle(self) -> bool:
        return len(self._idle) > 0

    def active(self) -> list[PartitionFetch]:
        """The partitions that a request has to read, in reading order."""
        fetches = [fetch for fetch in self._active]  # noqa: C416  # compiled, this is faster than `list`
        if not _is_in_order(fetches):
            fetches.sort(key=position_of)
        return fetches

    def update(self, fetches: list[PartitionFetch], forgotten: list[PartitionKey]) -> None:
        """Apply a request. New partitions go to the end of the reading order, and known ones keep their position."""
        for fetch in fetches:
            known = self._by_key.get(fetch.key)
            if known is None:
                self._by_key[fetch.key] = fetch
                self._active[fetch] = None
                fetch.is_active = True
                self.move_to_end(fetch)
            else:
                self.activate(known)
                known.take_over(fetch)
        for key in forgotten:
            known = self._by_key.pop(key, None)
            if known is not None:
                self.activate(known)
                del self._active[known]
                known.is_active = False

    def move_to_end(self, fetch: PartitionFetch) -> None:
        """Read this partition after all others from now on."""
        fetch.position = self._next_position
        self._next_position += 1

    def activate(self, fetch: PartitionFetch, *, is_watched: bool = True) -> None:
        """Make the partition active if it is idle."""
        idle = None if fetch.is_active else self._idle.pop(fetch, None)
        if idle is None:
            return
        if is_watched:
            idle.purgatory.unwatch(idle.partition, idle)
        self._active[fetch] = None
        fetch.is_active = True
        follower = idle.follower
        # The leader resets the progress of a follower that left the ISR, and these fetches must not restore it.
        if follower is not None and follower.end_offset == idle.fetch.offset and follower.caught_up_at_ms < self.last_fetch_ms:
            follower.caught_up_at_ms = self.last_fetch_ms
        on_activated = self.on_activated
        if on_activated is not None:
            on_activated(idle.partition, idle.fetch)

    def activate_all(self) -> None:
        """Make every partition active. The purgatory holds no reference to the session afterwards."""
        for fetch in list(self._idle):
            self.activate(fetch)

    def deactivate(self, result: PartitionResult, parameters: FetchParameters, purgatory: Purgatory) -> bool:
        """Make a partition idle if reads would tell the client nothing new until the partition changes. Returns whether it did."""
        partition = result.partition
        fetch = result.fetch
        if partition is None or not _is_caught_up(partition, fetch, parameters):
            return False
        follower: FollowerProgress | None = None
        if parameters.replica_id >= 0:
            followers = partition.followers
            follower = None if followers is None else followers.in_sync_at(parameters.replica_id, fetch.offset)
            if follower is None:
                return False
        del self._active[fetch]
        fetch.is_active = False
        idle = self._idle[fetch] = _IdlePartition(self, fetch, partition, follower, purgatory)
        purgatory.watch(partition, idle)
        return True


def position_of(fetch: PartitionFetch) -> int:
    return fetch.position


def _is_in_order(fetches: list[PartitionFetch]) -> bool:
    position = -1
    for fetch in fetches:
        if fetch.position < position:
            return False
        position = fetch.position
    return True


def _is_caught_up(partition: Partition, fetch: PartitionFetch, parameters: FetchParameters) -> bool:
    """Whether the client has everything. This checks the partition itself, which may have changed since it was read."""
    log = partition.log
    high_watermark = log.high_watermark
    if fetch.sent_high_watermark != high_watermark or fetch.sent_log_start_offset != log.log_start_offset:
        return False
    if partition.refusal(fetch.current_leader_epoch, is_leader_required=parameters.is_leader_required) is not NO_ERROR:
        return False
    if parameters.replica_id >= 0:
        return fetch.offset == high_watermark and fetch.offset == log.log_end_offset
    return fetch.offset == partition.consumer_end(parameters.isolation_level == READ_COMMITTED)
