"""Tracks how quickly the disk of one log directory responds, and keeps callers from waiting for it indefinitely.

A system call cannot be interrupted, so an *isolated* disk is changed only by its own threads. The event loop does not wait for appends.
For rarer changes, such as creating a segment, it first makes sure that the disk has just responded, with a probe if necessary. If the disk
does not respond, the change fails like one on a full disk: it has had no effect and is retried.

The metadata log's directory is not isolated. The node cannot work without it, so the controller fences the node if that disk stalls.
"""

from __future__ import annotations

import errno
import threading
import time
from collections.abc import Callable
from concurrent.futures import Executor, Future, wait
from typing import Final, TypeVar, final

from odradek.base.histogram import Histogram
from odradek.storage.errors import DiskStalled, is_shortage
from odradek.storage.files.disk_threads import DiskThread, DiskThreads
from odradek.storage.files.filesystem import FileSystem

T = TypeVar("T")

# A write to the page cache normally takes microseconds.
SLOW_WRITE_S: Final = 0.1
# A sync takes up to tens of milliseconds on a healthy disk, and longer if it has much to write.
SLOW_SYNC_S: Final = 0.5
SYNC_TIME_BOUNDS_S: Final = (0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)
# How long a disk counts as slow after such a write.
SLOW_PERIOD_S: Final = 10.0
# A disk is too slow for replicas if every write with its sync has taken this long for `SLOW_PERIOD_S`, and for a while after that.
CRAWLING_WRITE_S: Final = 2.0
CRAWLING_HOLD_S: Final = 30.0
# The longest wait of the event loop for a sign of life: half of the quorum's default fetch timeout.
STALL_S: Final = 1.0
# A disk that has responded this recently needs no probe.
RESPONDED_S: Final = 0.01
# Several threads, so that one blocked write does not delay the others.
WRITE_THREADS: Final = 8
# Other calls have at most one thread per waiting caller.
CALL_THREADS: Final = 64
PROBE_NAME: Final = ".odradek-probe"


@final
class DiskHealth:
    """Create this on the event loop's thread. With a given `pool`, the caller controls time, and nothing waits in real time."""

    def __init__(
        self, path: str, filesystem: FileSystem, now_s: Callable[[], float] = time.monotonic, pool: Executor | None = None
    ) -> None:
        self.path = path
        self.now_s = now_s
        self.write_threads = pool or DiskThreads(WRITE_THREADS)
        self.is_isolated = False
        # The longest wait of the event loop for a call that has started. 0 is no limit.
        self.timeout_s = 0.0
        # Whether that limit applies now. It is called on the event loop's thread.
        self.has_alternative: Callable[[], bool] = lambda: True
        self.is_slow = False
        # The number of consecutive slow writes, and the duration of all slow writes.
        self.slow_streak = 0
        self.slow_total_s = 0.0
        # How long the latest write has taken, including the wait for its thread.
        self._write_s = 0.0
        self._crawling_since_s: float | None = None
        # The rounds of the journal: their durations, how many in a row were slow, and when the last of those ended.
        self.sync_times = Histogram(SYNC_TIME_BOUNDS_S)
        self.slow_sync_streak = 0
        self._slow_sync_s = now_s()
        self._syncs_crawling_since_s: float | None = None
        self._crawling_until_s = now_s()
        # Once this is set, every call raises it.
        self.failure: OSError | None = None
        # The start times of the writes that clients are waiting for.
        self.pending: dict[object, float] = {}
        self._filesystem = filesystem
        self._call_threads = pool or DiskThreads(CALL_THREADS)
        self._can_wait = pool is None
        self._loop_thread = threading.current_thread()
        self._calls: set[object] = set()
        self._probe: Future[None] | None = None
        self._was_probe_late = False
        self._probed_s = self._responded_s = self._slow_s = now_s() - SLOW_PERIOD_S
        # The first and the last of the latest series of rejected changes.
        self._first_rejected_s = self._last_rejected_s = now_s() - SLOW_PERIOD_S

    def isolate(self, timeout_s: float) -> None:
        """Make all changes in threads from now on. The first one starts here, because the system may deny it later."""
        if self._can_wait:
            self._call_threads.submit(int)
        self.is_isolated, self.timeout_s = True, timeout_s

    def note_write(self, started_s: float, queued_s: float | None = None) -> None:
        """Record, in any thread, that a write has just returned. `queued_s` is when it started to wait for its thread."""
        now_s = self.now_s()
        if now_s - started_s < STALL_S:
            self._responded_s = now_s
        self._write_s = now_s - (started_s if queued_s is None else queued_s)
        self._crawling_since_s = self._note_crawling(self._crawling_since_s, now_s - self._write_s, now_s)
        if now_s - started_s < SLOW_WRITE_S:
            self.slow_streak = 0
            return
        self.slow_streak += 1
        self.slow_total_s += now_s - started_s
        self._slow_s, self.is_slow = now_s, True

    def note_sync(self, started_s: float) -> float:
        """Record that a round of the journal has ended, and return its duration. Unlike a slow write, it moves no write to a thread."""
        now_s = self.now_s()
        duration_s = now_s - started_s
        self.sync_times.observe(duration_s)
        # A record waits for its write, and then for its sync. The writes of a healthy disk are not recorded.
        write_s = self._write_s if self.is_slow and duration_s >= SLOW_SYNC_S else 0.0
        self._syncs_crawling_since_s = self._note_crawling(self._syncs_crawling_since_s, started_s - write_s, now_s)
        if duration_s < SLOW_SYNC_S:
            self.slow_sync_streak = 0
        else:
            self.slow_sync_streak += 1
            self._slow_sync_s = now_s
        return duration_s

    def _note_crawling(self, since_s: float | None, started_s: float, now_s: float) -> float | None:
        """Returns since when calls of this kind have been crawling, which was `since_s` before this one."""
        if now_s - started_s < CRAWLING_WRITE_S:
            return None
        if since_s is None:
            return now_s
        if now_s - since_s >= SLOW_PERIOD_S:
            self._crawling_until_s = now_s + CRAWLING_HOLD_S
        return since_s

    def note_long_stall(self) -> None:
        """Count a stall that continues as crawling."""
        self._crawling_until_s = self.now_s() + CRAWLING_HOLD_S

    @property
    def is_crawling(self) -> bool:
        """Whether writes keep taking too long. One short stall, or a suspension of the process, does not count."""
        return self.now_s() < self._crawling_until_s

    def check(self) -> float:
        """Update the state, about once a second. Returns how long the oldest pending write has waited."""
        now_s = self.now_s()
        waited_s = now_s - min(self.pending.copy().values(), default=now_s)
        if waited_s >= STALL_S or self.is_stalled:
            self._slow_s, self.is_slow = now_s, True
        elif now_s - self._slow_s >= SLOW_PERIOD_S:
            self.is_slow, self.slow_streak = False, 0
            self._crawling_since_s = None
        if waited_s < SLOW_SYNC_S and now_s - self._slow_sync_s >= SLOW_PERIOD_S:
            self.slow_sync_streak = 0
            self._syncs_crawling_since_s = None
        if self.is_isolated and (waited_s >= SLOW_WRITE_S or self._calls or self._was_probe_late):
            self._start_probe()
        return waited_s

    @property
    def is_stalled(self) -> bool:
        """Whether the latest probe has taken too long."""
        return self._was_probe_late or (self._probe is not None and not self._probe.done() and self.now_s() - self._probed_s >= STALL_S)

    @property
    def blocked_s(self) -> float:
        """How long the disk has made no progress: the age of the running probe, or the time for which retried changes have been rejected.

        A disk whose probes are merely late still completes appends, so it is not blocked until a change needs it.
        """
        now_s = self.now_s()
        probing_s = now_s - self._probed_s if self._probe is not None and not self._probe.done() else 0.0
        rejecting_s = self._last_rejected_s - self._first_rejected_s if now_s - self._last_rejected_s < SLOW_PERIOD_S else 0.0
        return max(probing_s, rejecting_s)

    def patience_s(self, started_s: float) -> float | None:
        """How much longer the event loop may wait for work that started then. None means until it finishes."""
        if not self.is_isolated:
            return None
        if self.is_stalled:
            return 0.0
        return max(started_s + STALL_S - self.now_s(), 0.0) if self._can_wait else None

    def call(self, work: Callable[[], T], *, is_read: bool = False, is_sync: bool = False) -> T:
        """Run a file operation.

        Raises:
            DiskStalled: the caller is the event loop, and the disk does not respond. The operation has not started.
            OSError: the operation failed, or the disk was given up while it ran.
        """
        thread = threading.current_thread()
        is_loop = thread is self._loop_thread
        # The loop reads what is in the page cache, or has a pool thread load it first.
        if not self.is_isolated or isinstance(thread, DiskThread) or (is_read and is_loop):
            return work()
        self._raise_failure()
        # A sync is never rejected, because its failure would take the directory offline.
        if not is_sync:
            self.admit()
        return self._call_in_thread(work, is_loop=is_loop) if self._can_wait else work()

    def admit(self, waited_s: float = 0.0) -> None:
        """Raise `DiskStalled` if the caller is the event loop, which has waited for `waited_s`, and should not wait any longer."""
        if (
            self.is_isolated
            and threading.current_thread() is self._loop_thread
            and (0 < self.timeout_s <= waited_s or not self._responds())
        ):
            now_s = self.now_s()
            if now_s - self._last_rejected_s >= SLOW_PERIOD_S:
                self._first_rejected_s = now_s
            self._last_rejected_s = now_s
            raise DiskStalled(self.path)

    def give_up(self, waited_s: float) -> None:
        """Release the callers that wait for the disk, and fail all later calls."""
        self.failure = OSError(errno.EIO, f"the disk has not responded for {waited_s:.0f} s (odradek.log.dir.stall.timeout.ms)")

    def close(self) -> None:
        self.write_threads.shutdown()
        self._call_threads.shutdown()

    def _raise_failure(self) -> None:
        if self.failure is not None:
            raise OSError(*self.failure.args)

    def _responds(self) -> bool:
        if self.is_stalled:
            return False
        if not self._can_wait or self.now_s() - self._responded_s < RESPONDED_S:
            return True
        return bool(wait([self._start_probe()], self.patience_s(self._probed_s)).done)

    def _call_in_thread(self, work: Callable[[], T], *, is_loop: bool) -> T:
        future = self._call_threads.submit(work)
        self._calls.add(future)
        try:
            # Counting the waits ignores any time during which the whole process was suspended.
            waited_s = 0.0
            while not wait([future], STALL_S).done:
                waited_s += STALL_S
                if is_loop and 0 < self.timeout_s <= waited_s and self.has_alternative():
                    self.give_up(waited_s)
                self._raise_failure()
            return future.result()
        finally:
            self._calls.discard(future)
            # An exception would form a cycle with this frame.
            del future

    def _start_probe(self) -> Future[None]:
        if self._probe is None or self._probe.done():
            self._probed_s = self.now_s()
            self._probe = self._call_threads.submit(self._run_probe)
        return self._probe

    def _run_probe(self) -> None:
        path = f"{self.path}/{PROBE_NAME}"
        try:
            self._filesystem.write_bytes(path, b"\n", sync=False)
            self._filesystem.unlink(path)
        except OSError as error:
            if not is_shortage(error):
                self.failure = error
        self._was_probe_late = self.now_s() - self._probed_s >= STALL_S
        self.note_write(self._probed_s)
