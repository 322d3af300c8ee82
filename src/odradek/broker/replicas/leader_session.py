"""The follower's side of a fetch session with one leader, which builds every Fetch request (KIP-227, `FetchSessionHandler`).

The first request lists all partitions. Once the leader has opened a session, a request lists only partitions that have grown, are new or
have a new leader epoch; the leader keeps the state of the others. A partition that fails to replicate leaves the session for a backoff
period, so that it does not delay the others.

Invariant: a partition that is not delayed is either in the session or listed in the next request.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32, i64

from odradek.base.backoff import Backoff
from odradek.base.error_numbers import FETCH_SESSION_ID_NOT_FOUND
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.broker import replication_settings as setting
from odradek.config.settings import Settings
from odradek.protocol.api_keys import FETCH
from odradek.replication.session_epochs import INITIAL_EPOCH, NO_SESSION, next_epoch
from odradek.wire.frame_writing import finished_frame, write_unsigned_varint

# The first version with both the follower's broker epoch and leader endpoints. Later versions add nothing for topic replication.
FETCH_VERSION: Final = 16
REPLICA_STATE_TAG: Final = 1
REPLICA_STATE_SIZE: Final = 13
# A leader often learns of its leadership slightly after its followers. The delay doubles up to `replica.fetch.backoff.ms`.
FIRST_DELAY_MS: Final = 20
NEVER: Final = -1
# How often a partition that waits for a slow disk checks whether it can be fetched again.
WRITE_POLL_MS: Final = 50


@final
class FetchLimits:
    """A follower's fetch sizes and timeouts: `replica.fetch.*` and `replica.socket.timeout.ms`."""

    __slots__ = ("backoff_ms", "bytes_min", "partition_bytes_max", "response_bytes_max", "response_timeout_ms", "wait_max_ms")

    def __init__(self, settings: Settings) -> None:
        self.wait_max_ms: i64 = settings[setting.REPLICA_FETCH_WAIT_MAX_MS]
        self.bytes_min: i64 = settings[setting.REPLICA_FETCH_MIN_BYTES]
        self.response_bytes_max: i64 = settings[setting.REPLICA_FETCH_RESPONSE_MAX_BYTES]
        self.partition_bytes_max: i64 = settings[setting.REPLICA_FETCH_MAX_BYTES]
        self.backoff_ms: i64 = settings[setting.REPLICA_FETCH_BACKOFF_MS]
        self.response_timeout_ms: i64 = settings[setting.REPLICA_SOCKET_TIMEOUT_MS]


@final
class FollowedPartition:
    """A followed partition. The epochs and offsets are those of the last request that listed it."""

    __slots__ = (
        "_located",
        "_located_at",
        "delay_ms",
        "due_ms",
        "index",
        "is_in_session",
        "last_epoch",
        "leader_epoch",
        "leader_high_watermark",
        "log_end_offset",
        "log_start_offset",
        "topic_id",
    )

    def __init__(self, topic_id: bytes, index: int) -> None:
        self.topic_id = topic_id
        self.index = index
        self.leader_epoch: i64 = -1
        # From the leader's last response.
        self.leader_high_watermark: i64 = 0
        self.log_start_offset: i64 = -1
        self.log_end_offset: i64 = -1
        # The last leader epoch in the log.
        self.last_epoch: i64 = -1
        self.is_in_session = False
        self.delay_ms: i64 = FIRST_DELAY_MS
        self.due_ms: i64 = NEVER
        # The last result of `locate`, and the registry's `configurations_count` at that time.
        self._located: Partition | None = None
        self._located_at = -1

    def locate(self, partitions: PartitionRegistry) -> Partition | None:
        """Return the local replica, if there is one."""
        if self._located_at != partitions.configurations_count:
            self._located_at = partitions.configurations_count
            self._located = partitions.by_id(self.topic_id, self.index)
        return self._located


@final
class LeaderSession:
    """The partitions that this node replicates from `leader`."""

    __slots__ = (
        "_changed",
        "_client_id",
        "_correlation_id",
        "_delayed",
        "_epoch",
        "_followed",
        "_forgotten",
        "_leader",
        "_limits",
        "_partitions",
        "_session_id",
        "_sync_log_start",
        "_unsynced",
    )

    def __init__(
        self, leader: int, partitions: PartitionRegistry, limits: FetchLimits, client_id: str, sync_log_start: Callable[[Partition], None]
    ) -> None:
        self._sync_log_start = sync_log_start
        self._leader = leader
        self._partitions = partitions
        self._limits = limits
        self._client_id = client_id.encode()
        self._correlation_id: i64 = 0
        self._followed: dict[tuple[bytes, int], FollowedPartition] = {}
        # Followed partitions to list in the next request, and those that are backing off outside the session.
        self._changed: dict[FollowedPartition, None] = {}
        self._delayed: dict[FollowedPartition, None] = {}
        # Partitions whose log start offset was not durable at the last request. Every request lists them until it is.
        self._unsynced: dict[FollowedPartition, None] = {}
        # Partitions to remove from the leader's session with the next request.
        self._forgotten: dict[tuple[bytes, int], None] = {}
        self._session_id: i64 = NO_SESSION
        self._epoch: i64 = INITIAL_EPOCH

    @property
    def is_needed(self) -> bool:
        """Whether any partition is replicated from this leader."""
        return bool(self._followed)

    @property
    def followed_count(self) -> int:
        return len(self._followed)

    def follow(self, topic_id: bytes, index: int) -> None:
        """Start following a partition, or follow it in a new leader epoch."""
        followed = self._followed.get((topic_id, index))
        if followed is None:
            followed = self._followed[topic_id, index] = FollowedPartition(topic_id, index)
        self._delayed.pop(followed, None)
        followed.delay_ms = FIRST_DELAY_MS
        self._changed[followed] = None

    def leave(self, topic_id: bytes, index: int) -> None:
        """Stop following a partition."""
        followed = self._followed.pop((topic_id, index), None)
        if followed is not None:
            self._delayed.pop(followed, None)
            self._take_out(followed)

    def find(self, topic_id: bytes, index: int) -> FollowedPartition | None:
        """Return the partition if it is replicated from this leader."""
        return self._followed.get((topic_id, index))

    def lags(self) -> list[tuple[Partition, int]]:
        """Return each partition's lag behind the leader's high watermark, in offsets."""
        lags: list[tuple[Partition, int]] = []
        for followed in self._followed.values():
            partition = followed.locate(self._partitions)
            if partition is not None:
                lags.append((partition, max(0, int(followed.leader_high_watermark) - partition.log.log_end_offset)))
        return lags

    def taken(self, followed: FollowedPartition, partition: Partition) -> None:
        """Record that the partition's fetched data has been applied to its log."""
        followed.delay_ms = FIRST_DELAY_MS
        if self._delayed and followed in self._delayed:
            return
        log = partition.log
        # A former leader may truncate an epoch that has no records. Its log end offset is unchanged, but the leader needs the new last
        # epoch.
        if (
            followed.log_end_offset != log.log_end_offset
            or followed.log_start_offset != log.log_start_offset
            or followed.last_epoch != log.leader_epochs.latest_epoch
        ):
            self._changed[followed] = None

    def delay(self, followed: FollowedPartition, now_ms: i64) -> None:
        """Retry this partition after a backoff."""
        if followed in self._delayed:
            return
        followed.due_ms = now_ms + min(followed.delay_ms, self._limits.backoff_ms)
        followed.delay_ms = Backoff(int(FIRST_DELAY_MS), int(self._limits.backoff_ms)).after(int(followed.delay_ms))
        self._delayed[followed] = None
        self._take_out(followed)

    def hold(self, followed: FollowedPartition, until_ms: i64) -> None:
        """Pause this partition until `until_ms`, without increasing its backoff."""
        followed.due_ms = until_ms
        self._delayed[followed] = None
        self._take_out(followed)

    def _take_out(self, followed: FollowedPartition) -> None:
        self._changed.pop(followed, None)
        self._unsynced.pop(followed, None)
        if followed.is_in_session:
            followed.is_in_session = False
            self._forgotten[followed.topic_id, followed.index] = None

    # The session

    def restart(self) -> None:
        """Send a full fetch next, because the leader's session state is unknown."""
        self._epoch = INITIAL_EPOCH

    def accepted(self, session_id: i64) -> None:
        """Advance the session after a successful response."""
        self._session_id = session_id
        self._epoch = INITIAL_EPOCH if session_id == NO_SESSION else next_epoch(int(self._epoch))

    def refused(self, error_code: i64) -> None:
        """Reset the session after a top-level error."""
        if error_code == FETCH_SESSION_ID_NOT_FOUND:
            self._session_id = NO_SESSION
        self._epoch = INITIAL_EPOCH

    # Requests

    def due_ms(self) -> int:
        """When the earliest delayed partition is due for a retry, or -1 if there is none."""
        return min([int(followed.due_ms) for followed in self._delayed], default=NEVER)

    def next_request(self, node_id: int, broker_epoch: int, now_ms: i64) -> bytes | None:
        """Return the next request frame, or None if there is nothing to fetch before `due_ms`."""
        if self._delayed:
            for followed in [followed for followed in self._delayed if followed.due_ms <= now_ms]:
                del self._delayed[followed]
                self._changed[followed] = None
        is_full = self._epoch == INITIAL_EPOCH
        if is_full:
            self._forgotten.clear()
            for followed in self._followed.values():
                followed.is_in_session = False
                if followed not in self._delayed:
                    self._changed[followed] = None
        named = self._take_changed(now_ms)
        if len(self._delayed) == len(self._followed):
            # The leader would close a session without partitions and respond immediately.
            self._epoch = INITIAL_EPOCH
            return None
        return self._frame(named, node_id, broker_epoch, now_ms)

    def _take_changed(self, now_ms: i64) -> list[FollowedPartition]:
        """Return the partitions to list in this request. One that is not available locally yet is delayed."""
        named: list[FollowedPartition] = []
        if self._unsynced:
            self._changed.update(self._unsynced)
            self._unsynced.clear()
        for followed in [changed for changed in self._changed]:  # noqa: C416  # compiled, this is faster than `list`
            partition = followed.locate(self._partitions)
            if partition is None or partition.leader_id != self._leader:
                self.delay(followed, now_ms)
                continue
            if partition.log.tail.has_begun or partition.log.tail.is_sync_pending() or partition.log.is_truncating:
                # The leader takes the fetch offset for durable.
                self.hold(followed, now_ms + WRITE_POLL_MS)
                continue
            followed.is_in_session = True
            if self._forgotten:
                self._forgotten.pop((followed.topic_id, followed.index), None)
            if followed.log_start_offset != partition.log.log_start_offset or followed.log_end_offset > partition.log.log_end_offset:
                # The log may have been truncated. Consumers that fetch from this follower are not polled while they are idle.
                partition.log_start_moved()
            followed.leader_epoch = partition.leader_epoch
            followed.log_start_offset = partition.start_offset_to_report()
            if partition.synced_start_offset < partition.log.log_start_offset:
                self._unsynced[followed] = None
                self._sync_log_start(partition)
            followed.log_end_offset = partition.log.log_end_offset
            followed.last_epoch = partition.log.leader_epochs.latest_epoch
            named.append(followed)
        self._changed.clear()
        return named

    def _frame(self, named: list[FollowedPartition], node_id: int, broker_epoch: int, now_ms: i64) -> bytes:
        out = BytesWriter()
        write_i32_be(out, 0)
        self._correlation_id = (self._correlation_id + 1) & 0x7FFFFFFF
        write_i16_be(out, i16(FETCH))
        write_i16_be(out, FETCH_VERSION)
        write_i32_be(out, i32(self._correlation_id))
        write_i16_be(out, i16(len(self._client_id)))
        out.write(self._client_id)
        out.append(0)

        limits = self._limits
        wait_ms = limits.wait_max_ms
        if self._delayed:
            wait_ms = max(0, min(wait_ms, self.due_ms() - now_ms))
        if self._unsynced:
            wait_ms = min(wait_ms, WRITE_POLL_MS)
        write_i32_be(out, i32(wait_ms))
        write_i32_be(out, i32(limits.bytes_min))
        write_i32_be(out, i32(limits.response_bytes_max))
        # READ_UNCOMMITTED: a follower replicates every record.
        out.append(0)
        write_i32_be(out, i32(self._session_id))
        write_i32_be(out, i32(self._epoch))
        self._write_named(out, named)
        self._write_forgotten(out)
        # An empty rack id, which only consumers set.
        write_unsigned_varint(out, 1)
        out.append(1)
        out.append(REPLICA_STATE_TAG)
        out.append(REPLICA_STATE_SIZE)
        write_i32_be(out, i32(node_id))
        write_i64_be(out, broker_epoch)
        out.append(0)
        return finished_frame(out)

    def _write_named(self, out: BytesWriter, named: list[FollowedPartition]) -> None:
        topics_count: i64 = 0
        start: i64 = 0
        while start < len(named):
            start = _topic_end(named, start)
            topics_count += 1
        write_unsigned_varint(out, topics_count + 1)
        start = 0
        while start < len(named):
            end = _topic_end(named, start)
            out.write(named[start].topic_id)
            write_unsigned_varint(out, end - start + 1)
            for position in range(start, end):
                followed = named[position]
                write_i32_be(out, i32(followed.index))
                write_i32_be(out, i32(followed.leader_epoch))
                write_i64_be(out, followed.log_end_offset)
                write_i32_be(out, i32(followed.last_epoch))
                write_i64_be(out, followed.log_start_offset)
                write_i32_be(out, i32(self._limits.partition_bytes_max))
                out.append(0)
            out.append(0)
            start = end

    def _write_forgotten(self, out: BytesWriter) -> None:
        write_unsigned_varint(out, len(self._forgotten) + 1)
        if not self._forgotten:
            return
        for topic_id, index in self._forgotten:
            out.write(topic_id)
            write_unsigned_varint(out, 2)
            write_i32_be(out, i32(index))
            out.append(0)
        self._forgotten.clear()


def _topic_end(named: list[FollowedPartition], start: i64) -> i64:
    """Return the end of the adjacent partitions of one topic."""
    end = start + 1
    while end < len(named) and named[end].topic_id == named[start].topic_id:
        end += 1
    return end
