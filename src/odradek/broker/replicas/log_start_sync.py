"""Checkpoints the log start offsets that followers have taken from their leaders.

A follower reports only a checkpointed log start offset, and DeleteRecords waits for that report. So no crash can restore deleted records
on a replica that may lead later. Replication does not wait for the checkpoint.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from concurrent.futures import Executor
from typing import Final, final

from odradek.broker.replicas.partition import Partition
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.directories.log_directories import LogDirectories

# A checkpoint covers all logs, so the changes of this time share one.
PAUSE_S: Final = 0.1
FULL_DISK_PAUSE_S: Final = 1.0


async def sync_log_starts(logs: LogDirectories, pool: Executor, partitions: Iterable[Partition]) -> set[Partition]:
    """Make the log start offsets durable. Returns the partitions whose disks are full or have failed."""
    offsets = {partition: partition.log.log_start_offset for partition in partitions}
    work = logs.checkpoints.begin(Checkpoint.LOG_STARTS)
    await asyncio.get_running_loop().run_in_executor(pool, work.run)
    logs.checkpoints.end(work)
    unwritten = {directory.path for directory, _ in work.failures}
    failed = set()
    for partition, offset in offsets.items():
        held = partition.log
        if held.is_offline or held.directory.rpartition("/")[0] in unwritten:
            failed.add(partition)
        else:
            partition.synced_start_offset = min(max(offset, partition.synced_start_offset), held.log_start_offset)
    return failed


@final
class LogStartSync:
    def __init__(self, logs: LogDirectories, pool: Executor) -> None:
        self._logs = logs
        self._pool = pool
        self._pending: dict[Partition, None] = {}
        self._wake = asyncio.Event()

    def request(self, partition: Partition) -> None:
        self._pending[partition] = None
        self._wake.set()

    async def run(self) -> None:
        """Write the requested checkpoints until cancelled. A follower repeats its request until its offset is durable."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            pending = [partition for partition in self._pending if partition.synced_start_offset < partition.log.log_start_offset]
            self._pending.clear()
            if pending:
                failed = await sync_log_starts(self._logs, self._pool, pending)
                await asyncio.sleep(FULL_DISK_PAUSE_S if failed else PAUSE_S)
