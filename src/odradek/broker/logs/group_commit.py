"""Group commit: runs the rounds of each log directory's journal, and completes the requests that waited for them (`storage.journal`).

A round starts at the end of the turn that wrote to a log, unless the directory's previous round is still running. So a lone request waits
for no timer, and the requests that arrive during a round share the next one. Each directory has its own thread, so a slow disk delays no
other.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final, final

from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.purgatory import Purgatory
from odradek.net.turn import Turn
from odradek.net.workers import OnDone, WorkerPool, Workers
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.files.disk_steps import DiskCall
from odradek.storage.files.disk_threads import DiskThread
from odradek.storage.journal.journal import Journal
from odradek.storage.journal.round import Round

log = logging.getLogger(__name__)

# The pause after a second round in a row has lacked disk space or file descriptors.
RETRY_S: Final = 0.1
START_POLL_S: Final = 0.005
# After a failover, many logs are truncated together, and their syncs can share the commits of the file system.
TRUNCATION_THREADS: Final = 4


@final
class DiskRounds:
    """The rounds of one journal. `on_ended` receives each round after its logs' durable end offsets have moved."""

    def __init__(self, journal: Journal, logs: LogDirectories, pool: WorkerPool, turn: Turn, on_ended: Callable[[Round], None]) -> None:
        self.journal = journal
        self._logs = logs
        self._pool = pool
        self._turn = turn
        self._on_ended = on_ended
        self._round: Round | None = None
        self._started_s = 0.0
        self.has_ended_round = False
        self._has_failed = False
        self._is_paused = False
        self._is_stopped = False
        # Called after each round.
        self.on_growth: Callable[[], None] | None = None

    @property
    def is_running(self) -> bool:
        return self._round is not None

    def begin_if_due(self) -> None:
        if not self.journal.is_round_due or self._is_paused or self._is_stopped:
            return
        begun = self._round = self.journal.begin_round()
        health = self.journal.directory.health
        if health is not None:
            self._started_s = health.pending[self] = health.now_s()
        self._pool.submit(begun.run, self._end)

    def stop(self) -> None:
        """Ignore the round in progress, because other threads are about to close the logs."""
        self._is_stopped = True

    def _end(self, error: BaseException | None) -> None:
        ended, self._round = self._round, None
        assert ended is not None
        if self._is_stopped:
            return
        health = self.journal.directory.health
        if health is not None:
            del health.pending[self]
            duration_s = health.note_sync(self._started_s)
            if ended.file is not None:
                self._logs.on_flushed(int(duration_s * 1000))
        if error is not None:
            # After an unforeseen error, the state on the disk is unknown.
            ended.fail(OSError(f"a round of the journal failed with {error!r}"), is_disk_failed=True)
        has_failed = not self.journal.end_round(ended)
        if has_failed and self._has_failed:
            self._is_paused = True
            asyncio.get_running_loop().call_later(RETRY_S, self._resume)
        self._has_failed = has_failed
        self.has_ended_round = True
        self._turn.request_end()
        self._on_ended(ended)
        on_growth = self.on_growth
        if on_growth is not None:
            on_growth()

    def _resume(self) -> None:
        self._is_paused = False
        self._turn.request_end()


@final
class GroupCommit:
    """The rounds of one node's log directories."""

    def __init__(self, turn: Turn, purgatory: Purgatory, workers: Workers) -> None:
        self._turn = turn
        self._purgatory = purgatory
        self._workers = workers
        self._partitions: PartitionRegistry | None = None
        self._after_round: list[Callable[[], None]] = []
        self._is_stopped = False
        self.disks: list[DiskRounds] = []

    def drive(self, logs: LogDirectories, partitions: PartitionRegistry) -> None:
        """Make the logs that are opened from now on wait for their journals. Rounds run after `start`."""
        self._partitions = partitions
        logs.on_steps_ended = partitions.on_steps_ended
        for number, journal in enumerate(logs.journals.values()):
            pool = self._disk_pool(journal, f"journal-{number}", 1)
            truncation_pool = self._disk_pool(journal, f"truncation-{number}", TRUNCATION_THREADS)
            journal.backlog.on_waiting = self._turn.request_end
            journal.backlog.submit_call = partial(self._submit, truncation_pool)
            self.disks.append(DiskRounds(journal, logs, pool, self._turn, self._complete))

    def _disk_pool(self, journal: Journal, name: str, size: int) -> WorkerPool:
        pool = self._workers.add_pool(name, size)
        pool.thread_type = DiskThread
        health = journal.directory.health
        if pool.executor is not None and health is not None:
            pool.executor = health.write_threads
        return pool

    def _submit(self, pool: WorkerPool, call: DiskCall, on_done: OnDone) -> None:
        pool.submit(call, partial(self._end_call, on_done))

    def _end_call(self, on_done: OnDone, error: BaseException | None) -> None:
        # Other threads close the logs after the stop, and finish their truncations.
        if not self._is_stopped:
            on_done(error)

    async def start(self) -> None:
        """Start the rounds, and wait for the first of each directory, which syncs what recovery has found."""
        self._turn.after_hooks = self.begin_rounds
        self.begin_rounds()
        running = [disk for disk in self.disks if disk.is_running]
        while running := [disk for disk in running if not disk.has_ended_round and disk.journal.directory.is_online]:
            await asyncio.sleep(START_POLL_S)

    def stop(self) -> None:
        self._is_stopped = True
        for disk in self.disks:
            disk.stop()

    def begin_rounds(self) -> None:
        for disk in self.disks:
            disk.begin_if_due()

    def after_round(self, then: Callable[[], None]) -> None:
        """Call `then` once, after the next round of any directory."""
        self._after_round.append(then)

    def _complete(self, ended: Round) -> None:
        partitions = self._partitions
        assert partitions is not None
        # One response can then cover all the partitions that the round has made durable.
        self._purgatory.defer()
        try:
            for backlog in ended.logs:
                held = backlog.log
                partition = partitions.get(held.topic_partition.topic, held.topic_partition.partition)
                if partition is not None and partition.log is held:
                    _wake(partition)
        finally:
            self._purgatory.resume()
        if self._after_round:
            waiting, self._after_round = self._after_round, []
            for then in waiting:
                try:
                    then()
                except Exception:
                    log.exception("waiting requests could not be completed")


def _wake(partition: Partition) -> None:
    """A bug in one waiting request must not keep the round's other partitions waiting."""
    try:
        partition.after_sync()
    except Exception:
        log.exception("waiting requests could not be completed", extra={"partition": str(partition.topic_partition)})
