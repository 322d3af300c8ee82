"""Moves replicas between a node's log directories while they are in use (KIP-113, `ReplicaAlterLogDirsManager`).

The files are copied in a pool, in rounds, until little remains. The rest is copied within one turn of the event loop, during which no
append can happen, and the log then switches to its new directory. The move is invisible to clients, and the controller is notified of the
new directory.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from concurrent.futures import Executor
from functools import partial
from typing import Final, final

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_tuple import NamedTuple
from odradek.broker.background import Tasks
from odradek.broker.logs.leases import wait_for_grant
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.log_copy import LogCopy
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.log.owner import Lease, Work

log = logging.getLogger(__name__)

# The most that is copied while the event loop is blocked. It takes a few milliseconds.
LAST_BYTES_MAX: Final = 1 << 20
# A throttled move copies one second's quota per step of this length.
STEP_S: Final = 1.0


class FutureReplica(NamedTuple):
    """A copy in progress, as DescribeLogDirs reports it."""

    topic_partition: TopicPartition
    size: int
    offset_lag: int


@final
class _Move:
    __slots__ = ("copied_offset", "copy", "directory", "partition")

    def __init__(self, partition: Partition, directory: LogDirectory, copy: LogCopy) -> None:
        self.partition = partition
        self.directory = directory
        self.copy = copy
        self.copied_offset = partition.log.log_start_offset


@final
class ReplicaMoves:
    """The moves of one node. `bytes_per_second_max` returns the limit per move (`replica.alter.log.dirs.io.max.bytes.per.second`)."""

    __slots__ = ("_bytes_per_second_max", "_logs", "_moves", "_partitions", "_pool", "_tasks")

    def __init__(
        self,
        logs: LogDirectories,
        partitions: PartitionRegistry,
        pool: Executor,
        tasks: Tasks,
        bytes_per_second_max: Callable[[], int],
    ) -> None:
        self._bytes_per_second_max = bytes_per_second_max
        self._logs = logs
        self._partitions = partitions
        self._pool = pool
        self._tasks = tasks
        self._moves: dict[TopicPartition, _Move] = {}

    def begin(self, partition: Partition, directory: LogDirectory) -> None:
        """Start moving the replica to `directory`. A move in progress to another directory is abandoned."""
        name = partition.topic_partition
        under_way = self._moves.get(name)
        if under_way is not None and under_way.directory is directory:
            return
        self._moves.pop(name, None)
        if self._logs.directory_of(name) is not directory:
            self._moves[name] = move = _Move(partition, directory, self._logs.copy_to(directory, name))
            self._tasks.create_task(self._run(move), name="move between log directories")

    def coming_to(self, directory: LogDirectory) -> list[FutureReplica]:
        """The replicas that are being copied to `directory`."""
        return [
            FutureReplica(name, move.copy.size, move.partition.log.log_end_offset - move.copied_offset)
            for name, move in self._moves.items()
            if move.directory is directory
        ]

    async def _run(self, move: _Move) -> None:
        partition = move.partition
        extra = {"partition": str(partition.topic_partition), "directory": move.directory.path}
        log.info("replica is being moved", extra=extra)
        try:
            has_moved = await self._move(move)
            log.info("replica was moved" if has_moved else "replica was not moved", extra=extra)
            if has_moved:
                await self._note_moved(partition)
        except (OSError, StorageFailure) as error:
            log.error(
                "replica could not be moved",
                extra={
                    **extra,
                    "reason": str(error),
                    "help": "the replica stays in its log directory; fix the destination, and request the move again",
                },
            )
        finally:
            if self._moves.get(partition.topic_partition) is move:
                del self._moves[partition.topic_partition]
            # Remove the copy, unless it has become the log.
            await self._in_pool(move.copy.discard)

    async def _move(self, move: _Move) -> bool:
        """Copy the log and switch to the copy. Returns False if the replica is gone or has another destination now."""
        held, name = move.partition.log, move.partition.topic_partition
        while self._is_wanted(move):
            with held.owner.request(Work.MOVE) as lease:
                held.owner.preempt_cleaning()
                if await wait_for_grant(lease) and await self._copy(move, lease):
                    self._logs.go_on_in(move.directory, name, move.copy)
                    return True
            if self._is_wanted(move):
                # The log was truncated, so other records may now have the offsets that were copied.
                outdated, move.copy = move.copy, self._logs.copy_to(move.directory, name)
                await self._in_pool(outdated.discard)
        return False

    def _is_wanted(self, move: _Move) -> bool:
        partition = move.partition
        return self._moves.get(partition.topic_partition) is move and not partition.log.is_offline and not partition.is_stopped

    async def _copy(self, move: _Move, lease: Lease) -> bool:
        """Copy until almost nothing is missing. Returns False if the lease is revoked or the move is no longer wanted."""
        held = move.partition.log
        is_first = True
        while self._is_wanted(move) and not lease.is_revoked:
            sizes = held.size_by_segment()
            if not is_first and sum(sizes.values()) - move.copy.size <= LAST_BYTES_MAX:
                return True
            end_offset, limit = held.log_end_offset, self._bytes_per_second_max()
            if sum(sizes.values()) - move.copy.size <= limit:
                await self._catch_up(move, lease, sizes)
                move.copied_offset = end_offset
            else:
                await self._catch_up(move, lease, _first_of(sizes, move.copy.size + limit))
                await asyncio.sleep(STEP_S)
            is_first = False
        return False

    async def _catch_up(self, move: _Move, lease: Lease, size_by_segment: Mapping[str, int]) -> None:
        try:
            await self._in_pool(partial(move.copy.catch_up, size_by_segment))
        except OSError:
            # A truncation shortens the files under the copy. That restarts the move and does not fail it.
            if not lease.is_revoked:
                raise

    async def _note_moved(self, partition: Partition) -> None:
        if partition.registration is not None:
            self._partitions.tell_placement(partition, partition.registration)
        for checkpoint in Checkpoint:
            # Until the checkpoints are written, recovery after a crash would treat the log as new and scan all of it.
            work = self._logs.checkpoints.begin(checkpoint)
            await self._in_pool(work.run)
            self._logs.checkpoints.end(work)

    async def _in_pool(self, work: Callable[[], None]) -> None:
        await asyncio.get_running_loop().run_in_executor(self._pool, work)


def _first_of(size_by_segment: Mapping[str, int], bytes_max: int) -> dict[str, int]:
    """Limit the segment sizes, oldest first, to a total of `bytes_max`."""
    first = {}
    for name, size in sorted(size_by_segment.items()):
        first[name] = min(size, bytes_max)
        bytes_max -= first[name]
    return first
