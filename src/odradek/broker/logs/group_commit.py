"""Group commit: concurrent flush requests share one round of fsyncs.

`flush.messages` requires records to be durable before they are acknowledged or read. An fsync takes milliseconds regardless of the amount
of data, so only one round runs at a time. Requests accumulate during a round, and the next round serves them all with one fsync per file.
Each log directory is a separate disk with its own rounds, so a slow one does not delay the others.

The caller decides which responses to send afterwards, and the log decides what a flush covers (`Log.begin_flush`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from concurrent.futures import Executor

from odradek.base.errors import StorageFailure
from odradek.broker.replicas.partition import Partition
from odradek.storage.log.flush_work import FlushWork

log = logging.getLogger(__name__)

# In a round, only this many logs keep their files open. The files of the others are opened one at a time.
LOGS_WITH_OPEN_FILES_MAX = 16

Outcome = dict[Partition, StorageFailure]


class _FlushRequest:
    """A request to flush some partitions. `rounds_left` is the number of disks that have not finished."""

    __slots__ = ("done", "errors", "rounds_left")

    def __init__(self, rounds_left: int, done: Callable[[Outcome], None]) -> None:
        self.rounds_left = rounds_left
        self.errors: Outcome = {}
        self.done = done


class _Round:
    """The next round of one disk: the partitions to flush and the requests waiting for them."""

    __slots__ = ("partitions", "requests")

    def __init__(self) -> None:
        self.partitions: dict[Partition, None] = {}
        self.requests: list[_FlushRequest] = []


class GroupCommit:
    """The rounds of one node's disks."""

    __slots__ = ("_loop", "_next", "_pool")

    def __init__(self, loop: asyncio.AbstractEventLoop, pool: Executor) -> None:
        self._loop = loop
        self._pool = pool
        # The round that is accumulating, by log directory. A directory has an entry only while a round is in progress.
        self._next: dict[str, _Round] = {}

    def commit(self, partitions: Iterable[Partition], done: Callable[[Outcome], None]) -> None:
        """Flush the current content of these logs, then call `done` asynchronously with the partitions that failed."""
        by_disk: dict[str, list[Partition]] = {}
        for partition in partitions:
            by_disk.setdefault(partition.log.directory.rpartition("/")[0], []).append(partition)
        request = _FlushRequest(len(by_disk), done)
        for disk, there in by_disk.items():
            is_idle = disk not in self._next
            following = self._next.setdefault(disk, _Round())
            following.partitions.update(dict.fromkeys(there))
            following.requests.append(request)
            if is_idle:
                self._begin(disk)

    def _begin(self, disk: str) -> None:
        """Start the accumulated round."""
        beginning = self._next[disk]
        self._next[disk] = _Round()
        works: list[tuple[Partition, FlushWork]] = []
        errors: Outcome = {}
        for partition in beginning.partitions:
            try:
                work = partition.log.begin_flush(holds_files=len(works) < LOGS_WITH_OPEN_FILES_MAX)
            except StorageFailure as error:
                errors[partition] = error
                continue
            except Exception as error:
                # This is a bug, but it must not block this disk's rounds.
                log.exception("flush could not start", extra={"partition": str(partition.topic_partition)})
                errors[partition] = StorageFailure(f"the flush of {partition.topic_partition} could not start: {error!r}")
                continue
            if work is not None:
                works.append((partition, work))
        future = self._loop.run_in_executor(self._pool, _sync_all, works)
        future.add_done_callback(lambda finished: self._end(disk, beginning, works, errors, finished))

    def _end(
        self, disk: str, ended: _Round, works: list[tuple[Partition, FlushWork]], errors: Outcome, finished: asyncio.Future[Outcome]
    ) -> None:
        if finished.cancelled():
            return
        errors.update(finished.result())
        for partition, work in works:
            error = errors.get(partition)
            if error is None:
                partition.log.end_flush(work)
            else:
                partition.log.flush_failed(error)
                log.error("flush failed", extra={"partition": str(partition.topic_partition), "reason": str(error)})
        # Start the next round before calling the callbacks, so that they cannot prevent it.
        if self._next[disk].requests:
            self._begin(disk)
        else:
            del self._next[disk]
        for request in ended.requests:
            request.errors.update(errors)
            request.rounds_left -= 1
            if request.rounds_left == 0:
                try:
                    request.done(request.errors)
                except Exception:
                    log.exception("post-flush callback failed")


def _sync_all(works: list[tuple[Partition, FlushWork]]) -> Outcome:
    """Run the fsyncs in a pool thread, and return the errors by partition."""
    errors: Outcome = {}
    for partition, work in works:
        # Producers wait for an fsync that `flush.messages` requires, so it counts towards a stall.
        disk = partition.log.location.disk.health if partition.log.is_flush_due else None
        if disk is not None:
            disk.pending[partition] = disk.now_s()
        try:
            work.run()
        except StorageFailure as error:
            errors[partition] = error
        except Exception as error:  # after any error, the state on disk is unknown
            errors[partition] = StorageFailure(f"the flush of {partition.topic_partition} failed: {error!r}")
        if disk is not None:
            disk.pending.pop(partition, None)
    return errors
