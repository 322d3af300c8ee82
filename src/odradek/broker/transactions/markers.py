"""Writes transaction markers, locally or through the partitions' leaders (`TransactionMarkerChannelManager.scala`).

A marker is done when it is committed. That is checked right after its turn's writes, and only markers that await replication are parked. In
`__consumer_offsets`, the group coordinator applies or discards the transaction's offsets at the marker's position, and accepts no marker
while it loads the partition.

A marker that cannot be written now (the partition is moving or loading, or its disk is full) is retried until it succeeds, the partition is
deleted, or its coordinator no longer needs it. A reloaded coordinator orders its own markers, and a late marker from its predecessor would
end the producer's next transaction.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Final, final

from odradek.base.backoff import Backoff
from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StorageFailure
from odradek.broker.coordinators.parts import CoordinatorParts
from odradek.broker.coordinators.shard_runner import ShardRunner
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.later import Later
from odradek.broker.transactions.remote_markers import RemoteMarker
from odradek.config.broker.node_settings import NODE_ID
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.coordinator.transaction.shard import MarkersDue
from odradek.metadata.partition_registration import NO_LEADER
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.records.header import parse_header

if TYPE_CHECKING:
    # A node without groups never imports this module.
    from odradek.coordinator.group.shard import GroupShard

# The first retries follow a leader change before the next transaction fails with CONCURRENT_TRANSACTIONS.
RETRIES_S: Final = Backoff(0.01, 0.1)
COMMIT_WAIT_MS: Final = 30_000

# These results are not retried: the marker was written, or another coordinator has taken over.
_FINAL: Final = (NO_ERROR, ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.TRANSACTION_COORDINATOR_FENCED)


@final
class TransactionMarkers:
    """The marker writer of one node.

    `groups_at(index)` returns the group runner of a `__consumer_offsets` partition, or None if it is not active. `retry_later(delay_s,
    retry)` calls `retry` unless the node has stopped.
    """

    def __init__(
        self,
        parts: CoordinatorParts,
        groups_at: Callable[[int], ShardRunner[GroupShard] | None],
        retry_later: Callable[[float, Callable[[], None]], None],
    ) -> None:
        self._parts = parts
        self._groups_at = groups_at
        self._retry_later = retry_later
        self._node_id: int = parts.settings[NODE_ID]
        # The markers staged since the last writes.
        self._staged: list[_Marker] = []
        parts.appends.add_follower(self._after_writes)

    def write_all(self, due: MarkersDue, coordinator_epoch: int, is_due: Callable[[], bool], then: Callable[[bool], None]) -> None:
        """Write all markers of a transaction, then call `then`, with False if this coordinator has been fenced.

        `is_due` is checked before each attempt. Once it returns False, nothing more is written and `then` is not called.
        """
        partitions = sorted(due.partitions)
        if not partitions:
            then(True)
            return
        ending = _Ending(len(partitions), then)
        for name in partitions:
            self._write_until_done(due, name, coordinator_epoch, is_due, ending, RETRIES_S.first)

    def _write_until_done(
        self, due: MarkersDue, name: tuple[str, int], coordinator_epoch: int, is_due: Callable[[], bool], ending: _Ending, retry_s: float
    ) -> None:
        if not is_due():
            return

        def take(code: ErrorCode) -> None:
            if code in _FINAL:
                ending.take(code)
            else:
                next_s = RETRIES_S.after(retry_s)
                self._retry_later(retry_s, lambda: self._write_until_done(due, name, coordinator_epoch, is_due, ending, next_s))

        registration = self._parts.metadata.image.topics.partition(*name)
        if registration is None and self._parts.partitions.get(*name) is None:
            # The topic was deleted: nothing is left to mark.
            ending.take(NO_ERROR)
        elif registration is not None and registration.leader not in (self._node_id, NO_LEADER):
            self._parts.channels.send(registration.leader, RemoteMarker(due, name, coordinator_epoch, take))
        else:
            self.stage(
                name,
                due.producer_id,
                due.epoch,
                coordinator_epoch,
                take,
                is_commit=due.is_commit,
                transaction_version=due.transaction_version,
            )

    def write(
        self,
        name: tuple[str, int],
        producer_id: int,
        producer_epoch: int,
        coordinator_epoch: int,
        *,
        is_commit: bool,
        transaction_version: int,
    ) -> Later[ErrorCode]:
        """Write one marker. The result is set when it is committed or has failed."""
        later: Later[ErrorCode] = Later()
        self.stage(
            name,
            producer_id,
            producer_epoch,
            coordinator_epoch,
            later.give,
            is_commit=is_commit,
            transaction_version=transaction_version,
        )
        return later

    def stage(
        self,
        name: tuple[str, int],
        producer_id: int,
        producer_epoch: int,
        coordinator_epoch: int,
        done: Callable[[ErrorCode], None],
        *,
        is_commit: bool,
        transaction_version: int,
    ) -> None:
        """Stage one marker. `done` is called when it is committed or has failed, possibly before this returns."""
        partition = self._parts.partitions.get(*name)
        if partition is None or not partition.is_leader or partition.is_read_only:
            done(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        is_of_groups = name[0] == GROUP_METADATA_TOPIC
        runner = self._groups_at(name[1]) if is_of_groups else None
        if is_of_groups and runner is None:
            done(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        entry = partition.log.producers.entries.get(producer_id)
        if entry is not None:
            refusal = entry.refusal_of_marker(producer_epoch, transaction_version)
            if refusal != NO_ERROR:
                done(ErrorCode(int(refusal)))
                return
        now_ms = self._parts.clock.now_ms()
        batch = encode_end_marker(
            ControlType.COMMIT if is_commit else ControlType.ABORT,
            coordinator_epoch=coordinator_epoch,
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            timestamp=now_ms,
        )
        try:
            staged = partition.log.stage(batch, 0, parse_header(batch, 0), partition.leader_epoch, now_ms)
        except StorageFailure:
            done(ErrorCode.KAFKA_STORAGE_ERROR)
            return
        if staged.error_code != NO_ERROR:
            done(ErrorCode(int(staged.error_code)))
            return
        partition.take_guard(producer_id)
        self._staged.append(_Marker(partition, int(staged.last_offset), done))
        self._parts.appends.add_partition(partition)
        self._parts.appends.request_end()
        if runner is not None:
            runner.marker_staged(producer_id, is_committed=is_commit)

    def _after_writes(self) -> None:
        if not self._staged:
            return
        staged, self._staged = self._staged, []
        for marker in staged:
            if not marker.try_complete(marker.partition):
                deadline_ms = self._parts.clock.monotonic_ms() + COMMIT_WAIT_MS
                self._parts.purgatory.park(marker, (marker.partition,), deadline_ms)


@final
class _Ending:
    """Collects the marker results of one transaction."""

    __slots__ = ("_codes", "_count", "_then")

    def __init__(self, count: int, then: Callable[[bool], None]) -> None:
        self._count = count
        self._then = then
        self._codes: list[ErrorCode] = []

    def take(self, code: ErrorCode) -> None:
        self._codes.append(code)
        if len(self._codes) == self._count:
            self._then(all(code is NO_ERROR for code in self._codes))


@final
class _Marker:
    """A staged marker that waits, with a timeout, for its partition's high watermark."""

    __slots__ = ("_done", "_offset", "partition")

    def __init__(self, partition: Partition, offset: int, done: Callable[[ErrorCode], None]) -> None:
        self.partition = partition
        self._offset = offset
        self._done = done

    def try_complete(self, key: Hashable) -> bool:
        partition = self.partition
        is_committed = partition.is_leader and partition.high_watermark > self._offset
        is_lost = not partition.is_leader or partition.log.staged_end_offset <= self._offset
        if is_committed or is_lost:
            self._done(NO_ERROR if is_committed else ErrorCode.KAFKA_STORAGE_ERROR)
        return is_committed or is_lost

    def expire(self) -> None:
        self._done(ErrorCode.KAFKA_STORAGE_ERROR)
