"""Replicates the partitions that this node follows, with one fetcher per leader (`ReplicaFetcherThread`).

A fetcher keeps one connection to its leader and has one request in flight. `fetch_cycle` applies each response and sends the next request.
This module does the slower work: connecting, backing off, and resetting logs that are out of the leader's range.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, final

from odradek.base.backoff import Backoff
from odradek.base.clock import Clock
from odradek.base.identifiers import LOST_DIRECTORY
from odradek.base.quick_dataclass import dataclass
from odradek.broker.background import Background
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.wait_log import address_text
from odradek.broker.replicas.fetch_cycle import FetchCycle
from odradek.broker.replicas.large_writes import LargeWrites
from odradek.broker.replicas.leader_session import FIRST_DELAY_MS, FetchLimits, LeaderSession
from odradek.broker.replicas.out_of_range import reset_to_leader
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.replicas.replication_throttle import ReplicationThrottle
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration
from odradek.net.dialler import Dialler
from odradek.net.frame_connection import FrameConnection
from odradek.net.peer_client import Address
from odradek.net.socket_transport import SocketTransport

if TYPE_CHECKING:
    from odradek.broker.replicas.tiered_start import TieredStart

log = logging.getLogger(__name__)

# A stopped or crashed leader is replaced within this time, so only longer outages are logged as a warning.
UNREACHED_MS_MIN: Final = 2_000
# A reconnect costs a full fetch, so a large session that changes often lets its parked request end instead. The minimum time between two
# reconnects is this much for every 100 partitions.
RECONNECT_MS_PER_100: Final = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class FetcherParts:
    """The dependencies that all fetchers share."""

    node_id: int
    broker_epoch: Callable[[], int]
    partitions: PartitionRegistry
    brokers: BrokerPeers
    dialler: Dialler
    clock: Clock
    limits: FetchLimits
    throttle: ReplicationThrottle
    large_writes: LargeWrites
    sync_log_start: Callable[[Partition], None]
    # Calls its argument once, after the next round of any journal.
    after_round: Callable[[Callable[[], None]], None]
    # Initializes replicas whose leader has moved the start of its log to remote storage.
    tiered_start: TieredStart | None = None
    # `socket.connection.setup.timeout.ms`.
    connect_timeout_ms: int = 10_000


@final
class FollowerFetchers:
    """Keeps a fetcher for every broker that leads partitions of this node."""

    __slots__ = ("_fetchers", "_followed", "_parts", "_readmitted", "_tasks")

    def __init__(self, parts: FetcherParts, tasks: Background) -> None:
        self._parts = parts
        self._tasks = tasks
        self._fetchers: dict[int, _Fetcher] = {}
        # The leader and leader epoch of each followed partition.
        self._followed: dict[tuple[bytes, int], tuple[int, int]] = {}
        self._readmitted: set[tuple[bytes, int]] = set()
        parts.partitions.on_offline = self._on_offline

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Follow the current leaders at their current addresses."""
        for broker_id in sorted(delta.cluster.changed_brokers & self._fetchers.keys()):
            before = delta.cluster.before.brokers.get(broker_id)
            after = image.cluster.brokers.get(broker_id)
            has_restarted = before is not None and after is not None and before.incarnation_id != after.incarnation_id
            self._fetchers[broker_id].check_address(has_restarted=has_restarted)
        for topic in delta.topics.deleted_topics.values():
            for index in topic.partitions:
                self._follow(topic.id, index, None)
                self._readmitted.discard((topic.id, index))
        node_id = self._parts.node_id
        own = image.cluster.brokers.get(node_id)
        is_leaving = own is not None and own.in_controlled_shutdown
        for changed in delta.topics.changed_topics.values():
            for index, registration in changed.changed_partitions.items():
                # As in Kafka, a broker in controlled shutdown stops fetching once it has left the ISR, which it cannot rejoin.
                members = registration.isr if is_leaving else registration.replicas
                follows = node_id in members and registration.leader not in (node_id, NO_LEADER)
                if self._must_not_fetch((changed.id, index), registration):
                    follows = False
                self._follow(changed.id, index, (registration.leader, registration.leader_epoch) if follows else None)

    def _must_not_fetch(self, key: tuple[bytes, int], registration: PartitionRegistration) -> bool:
        """Whether fetches have brought this withdrawn replica back into the ISR, as Apache Kafka allows. It then waits until it returns."""
        node_id = self._parts.node_id
        if node_id not in registration.replicas or registration.directory_of(node_id) != LOST_DIRECTORY:
            self._readmitted.discard(key)
        elif node_id in registration.isr:
            self._readmitted.add(key)
        return key in self._readmitted

    def lags(self) -> list[tuple[Partition, int]]:
        """Return each followed partition's lag behind its leader's high watermark, in offsets."""
        return [lag for fetcher in self._fetchers.values() for lag in fetcher.session.lags()]

    def unreachable_leaders(self) -> list[int]:
        """The brokers that lead partitions of this node and do not respond to it."""
        return sorted(leader for leader, fetcher in self._fetchers.items() if fetcher.is_cut_off)

    @contextmanager
    def paused(self, partition: Partition) -> Iterator[None]:
        """Stop replicating a partition until the block ends or its metadata changes. A response that is in flight is discarded."""
        self._follow(partition.topic_id, partition.index, None)
        try:
            yield
        finally:
            current = self._parts.partitions.by_id(partition.topic_id, partition.index)
            # `close` removes all fetchers.
            if self._fetchers and current is not None and current.leader_id not in (current.node_id, NO_LEADER):
                self._follow(current.topic_id, current.index, (current.leader_id, current.leader_epoch))

    def close(self) -> None:
        """Stop all fetchers."""
        for fetcher in self._fetchers.values():
            if fetcher.task is not None:
                fetcher.task.cancel()
        self._fetchers.clear()

    def _on_offline(self, topic_id: bytes, index: int) -> None:
        """Remove the partition from its fetch session. Otherwise the leader would treat every later fetch as a fetch of that partition."""
        if self._fetchers:
            self._follow(topic_id, index, None)

    def _follow(self, topic_id: bytes, index: int, leader: tuple[int, int] | None) -> None:
        before = self._followed.pop((topic_id, index), None)
        if leader is not None:
            self._followed[topic_id, index] = leader
        if before == leader:
            return
        if before is not None and (leader is None or before[0] != leader[0]):
            self._fetchers[before[0]].leave(topic_id, index)
        if leader is not None:
            fetcher = self._fetchers.get(leader[0])
            if fetcher is None:
                fetcher = self._fetchers[leader[0]] = _Fetcher(leader[0], self._parts, self._tasks)
            fetcher.follow(topic_id, index)
            if fetcher.task is None or fetcher.task.done():
                fetcher.task = self._tasks.keep(fetcher.run, name="follower fetcher")


@final
class _Fetcher:
    """Fetches from one broker for as long as it leads any partition that this node follows."""

    def __init__(self, leader: int, parts: FetcherParts, tasks: Background) -> None:
        self.task: asyncio.Task[None] | None = None
        self._leader = leader
        self._parts = parts
        self._tasks = tasks
        self.session = LeaderSession(leader, parts.partitions, parts.limits, f"node-{parts.node_id}", parts.sync_log_start)
        # Wakes `run`.
        self._wake = asyncio.Event()
        self._cycle = FetchCycle(self.session, parts, self._wake.set, self._note_reached, self._begin_behind_remote)
        self._is_connected = False
        self._reconnect_from_ms = 0
        self._was_reached = True
        self._unreached_ms: int | None = None
        self._pause_ms = 0
        # The address of the current connection or attempt, and the timeout of the attempt while it is in progress.
        self._address: Address | None = None
        self._connecting: asyncio.Timeout | None = None

    @property
    def is_cut_off(self) -> bool:
        return self.session.is_needed and not self._was_reached

    def check_address(self, *, has_restarted: bool) -> None:
        """Abandon the connection or attempt if the leader has moved or restarted. Even an unchanged name may now have another address."""
        try:
            has_moved = self._parts.brokers.address_of(self._leader) != self._address
        except ConnectionRefusedError:
            return
        if not has_moved and not has_restarted:
            return
        self._pause_ms = 0
        self._cycle.is_outdated = True
        self._reconnect_from_ms = 0
        self._wake.set()
        if self._connecting is not None and not self._connecting.expired():
            self._connecting.reschedule(asyncio.get_running_loop().time())

    def follow(self, topic_id: bytes, index: int) -> None:
        """Start following a partition, or follow it in a new leader epoch."""
        self.session.follow(topic_id, index)
        self._cycle.is_outdated = True
        self._wake.set()

    def leave(self, topic_id: bytes, index: int) -> None:
        """Stop following a partition."""
        self.session.leave(topic_id, index)
        self._wake.set()

    async def run(self) -> None:
        while self.session.is_needed:
            try:
                transport = await self._connect()
            except OSError as error:
                self._note_unreached(str(error) or type(error).__name__)
                await self._pause()
                continue
            try:
                await self._copy(transport.connection)
            finally:
                transport.abort("")
            if not self._cycle.is_outdated and self.session.is_needed:
                self._note_unreached("it has closed the connection or does not respond")
                await self._pause()

    async def _connect(self) -> SocketTransport:
        address = self._address = self._parts.brokers.address_of(self._leader)
        self._is_connected = True
        try:
            async with asyncio.timeout(self._parts.connect_timeout_ms / 1000) as self._connecting:
                return await self._parts.dialler.dial(address.host, address.port, self._cycle.on_response, self._on_closed)
        finally:
            self._connecting = None

    async def _copy(self, connection: FrameConnection) -> None:
        """Fetch over `connection` until it closes, a request times out, or the in-flight request lacks a partition."""
        self._cycle.is_outdated = False
        self._reconnect_from_ms = self._parts.clock.monotonic_ms() + self.session.followed_count // 100 * RECONNECT_MS_PER_100
        self.session.restart()
        self._cycle.send_next(connection)
        while self._is_connected and self.session.is_needed:
            if await self._wait():
                return
            out_of_range, self._cycle.copier.out_of_range = self._cycle.copier.out_of_range, []
            for followed in out_of_range:
                await self._reset_log(followed.topic_id, followed.index)
            if self._cycle.sent_ms is None:
                self._cycle.is_outdated = False
                self._cycle.send_next(connection)
            elif (
                self._cycle.is_outdated
                and not self._cycle.copier.is_writing
                and self._parts.clock.monotonic_ms() >= self._reconnect_from_ms
            ):
                # Reconnect: the leader may park that request for `replica.fetch.wait.max.ms`, and reads no further request meanwhile.
                return

    def _on_closed(self) -> None:
        self._cycle.on_closed()
        self._is_connected = False
        self._wake.set()

    # Waiting

    async def _wait(self) -> bool:
        """Wait for work. Returns True if the in-flight request has timed out."""
        now_ms = self._parts.clock.monotonic_ms()
        until_ms = (
            self.session.due_ms() if self._cycle.sent_ms is None else self._cycle.sent_ms + int(self._parts.limits.response_timeout_ms)
        )
        if self._cycle.is_outdated and now_ms < self._reconnect_from_ms:
            until_ms = min(until_ms, self._reconnect_from_ms)
        with suppress(TimeoutError):
            async with asyncio.timeout(max(0, until_ms - now_ms) / 1000):
                await self._wake.wait()
        self._wake.clear()
        sent_ms = self._cycle.sent_ms
        return sent_ms is not None and self._parts.clock.monotonic_ms() - sent_ms >= self._parts.limits.response_timeout_ms

    async def _pause(self) -> None:
        self._cycle.is_reached = False
        pause_ms = self._pause_ms = Backoff(int(FIRST_DELAY_MS), int(self._parts.limits.backoff_ms)).after(self._pause_ms)
        self._wake.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(pause_ms / 1000):
                await self._wake.wait()

    def _note_reached(self) -> None:
        self._pause_ms = 0
        self._unreached_ms = None
        if not self._was_reached:
            self._was_reached = True
            log.info("reconnected to the leader", extra={"leader": self._leader})

    def _note_unreached(self, reason: str) -> None:
        now_ms = self._parts.clock.monotonic_ms()
        if self._unreached_ms is None:
            self._unreached_ms = now_ms
        elif self._was_reached and now_ms - self._unreached_ms >= UNREACHED_MS_MIN:
            self._was_reached = False
            address = "unknown" if self._address is None else address_text(self._address)
            log.warning(
                "leader cannot be reached",
                extra={
                    "leader": self._leader,
                    "address": address,
                    "reason": reason,
                    "help": "if that broker is running, check the network between the two",
                },
            )

    # Fetch offsets outside the leader's local log

    def _begin_behind_remote(self, partition: Partition, log_start_offset: int) -> None:
        """Handle OFFSET_MOVED_TO_TIERED_STORAGE in a separate task, so that the other partitions keep replicating."""
        start = self._parts.tiered_start
        if start is None:
            log.error(
                "cannot replicate: the leader has records in remote storage, which is not enabled on this node",
                extra={"partition": str(partition.topic_partition), "help": "restart this broker with the same remote store as the others"},
            )
        elif not start.is_under_way(partition):
            self._tasks.create_task(self._follow_from(start, partition, log_start_offset), name="start of a tiered replica")

    async def _follow_from(self, start: TieredStart, partition: Partition, log_start_offset: int) -> None:
        if await start.begin(partition, log_start_offset) and self.session.find(partition.topic_id, partition.index) is not None:
            self.follow(partition.topic_id, partition.index)

    async def _reset_log(self, topic_id: bytes, index: int) -> None:
        parts = self._parts
        partition = parts.partitions.by_id(topic_id, index)
        timeout_s = int(parts.limits.response_timeout_ms) / 1000
        if partition is not None and await reset_to_leader(partition, self._leader, parts.brokers, timeout_s):
            # A fetch from the old offset may be in flight. Leaving the session first makes the copier discard its response.
            self.session.leave(topic_id, index)
            self.follow(topic_id, index)
