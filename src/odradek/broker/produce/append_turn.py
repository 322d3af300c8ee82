"""Writes staged batches at the end of each event loop turn, once per log, and delays the responses that need more than that write.

Writes that could block run on a thread (`large_writes`). Batches staged in that log meanwhile are written next, and written records become
visible in the turn that learns of the write. A segment cannot roll until it is fully written, so a request that would roll it waits
(`would_wait`) instead of blocking the event loop.

Anything that depends on appended records is checked after the writes of its turn, and proceeds if the records are safe. Otherwise it waits
in the purgatory for a sync (`group_commit`), for replication, or for the loss of leadership. Produce responses do this as a
`QueuedResponse`; coordinators and the transaction marker writer register a callback with `add_follower`.

A write can also fail in the middle of a turn, when a segment rolls. Batches that reached the log earlier are acknowledged. The log then
rejects appends until the turn ends, so that no offset in one of this turn's responses is assigned twice.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable
from functools import partial
from typing import final

from mypy_extensions import i64

from odradek.base.clock import Clock, monotonic_ms_of
from odradek.base.errors import StorageFailure
from odradek.broker.produce.queued_response import DISK_WAIT_MS, leave_or_wait
from odradek.broker.produce.request import ProduceFrame
from odradek.broker.replicas.large_writes import LargeWrite, LargeWrites
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.net.frame_connection import FrameConnection
from odradek.net.turn import Turn
from odradek.records.header import BatchHeader
from odradek.storage.errors import NoRoom
from odradek.storage.files.disk_health import SLOW_WRITE_S
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)


@final
class AppendTurn:
    """Collects the appends of one turn. Runs as a hook of `Turn`."""

    __slots__ = (
        "_clock",
        "_dirty",
        "_followers",
        "_is_look_due",
        "_large_writes",
        "_purgatory",
        "_refusing",
        "_responses",
        "_turn",
        "_under_way",
    )

    def __init__(self, turn: Turn, purgatory: Purgatory, clock: Clock, large_writes: LargeWrites | None = None) -> None:
        """Without `large_writes`, every write runs on the event loop."""
        self._turn = turn
        self._purgatory = purgatory
        self._clock = clock
        self._large_writes = large_writes
        # Background writes, kept until a turn observes their completion.
        self._under_way: dict[Partition, LargeWrite] = {}
        self._dirty: dict[Partition, None] = {}
        # The queued responses and their requests.
        self._responses: list[tuple[FrameConnection, ProduceFrame, bytes]] = []
        # Callbacks that re-enable appends to logs that ran out of disk space.
        self._refusing: list[Callable[[], None]] = []
        self._followers: list[Callable[[], None]] = []
        # Whether to call the post-write callbacks again although nothing was staged.
        self._is_look_due = False
        turn.add_hook(self.write)

    def add_follower(self, follower: Callable[[], None]) -> None:
        """Call `follower` after each turn's writes. Batches that it stages are written in the same turn, and all callbacks run again."""
        self._followers.append(follower)

    def after_responses(self, work: Callable[[], None]) -> None:
        """Run `work` after this turn's responses and before the next request. Batches that it stages are written immediately."""
        self._turn.after_sending(work)

    def expect_request(self) -> None:
        """A client of this turn is likely to send its next request as soon as it has the response."""
        self._turn.is_request_expected = True

    @property
    def turns_count(self) -> int:
        """The number of the current turn."""
        return self._turn.turns_count

    def add_partition(self, partition: Partition) -> None:
        """Record that a batch was staged in the log of `partition`."""
        self._dirty[partition] = None

    def add_response(self, connection: FrameConnection, frame: ProduceFrame, response: bytes) -> None:
        """Register a queued response that depends on this turn's writes. With acks=0, `response` is empty and not queued."""
        self._responses.append((connection, frame, response))

    def would_wait(self, partition: Partition, header: BatchHeader, now_ms: i64) -> bool:
        """Whether staging this batch would block the event loop, because it rolls a segment that a thread has yet to write."""
        tail = partition.log.tail
        if not tail.has_unwritten:
            return False
        is_of_thread = partition in self._under_way or (self._is_for_thread(partition) and partition in self._dirty)
        return is_of_thread and partition.is_leader and tail.is_roll_due(header, now_ms)

    def when_written(self, partition: Partition, then: Callable[[], None]) -> None:
        """Call `then` between turns, once everything staged in the log of `partition` has been written or has failed."""
        deadline_ms = self._clock.monotonic_ms() + DISK_WAIT_MS
        # Exempt from the purgatory's limit: each connection has one request in progress, and an expired one would only park again.
        self._purgatory.park(_WaitForWrites(partition, partial(self.after_responses, then)), (partition,), deadline_ms, is_limited=False)

    def request_end(self) -> None:
        """Request an end-of-turn pass for a write that has no response, or for a post-write callback that has work."""
        self._is_look_due = True
        self._turn.request_end()

    def refuse_until_end(self, accept_again: Callable[[], None]) -> bool:
        """Keep a log that ran out of disk space (`LogDirectories.on_shortage`) from accepting appends until this turn ends."""
        self._refusing.append(accept_again)
        self._turn.request_end()
        return True

    def write(self) -> None:
        """Write every log that has staged batches, and make the new records visible."""
        try:
            try:
                self._write_all()
            finally:
                self._follow_up()
        finally:
            if self._refusing:
                self._follow_up()
                self._tell_of_losses()
                refusing, self._refusing = self._refusing, []
                for accept_again in refusing:
                    accept_again()

    def _tell_of_losses(self) -> None:
        """Fail the requests waiting on a write that ran out of disk space, before the log reuses their offsets."""
        for partition in self._under_way:
            self._purgatory.complete(partition.log)
            self._purgatory.complete(partition)

    def _on_written(self, partition: Partition) -> None:
        """After a background write, schedule a pass that publishes it and writes the batches staged since."""
        self._dirty[partition] = None
        self._turn.request_end()

    def _follow_up(self) -> None:
        """Run the post-write callbacks, and write what they stage.

        Ending a transaction takes three dependent writes: the prepare record, the markers and the complete record. Unless they wait for a
        sync or for replication, the last two follow the response in the same turn (`after_responses`).
        """
        is_over = False
        while not is_over:
            is_over = True
            self._is_look_due = False
            for follower in self._followers:
                if self._dirty:
                    # The earlier callbacks have not seen this write.
                    is_over = False
                    self._write_all()
                try:
                    follower()
                except Exception:
                    # A bug in one coordinator must not stop this turn's responses or the other coordinators.
                    log.exception("post-write callback failed")
            is_over = is_over and not self._dirty and not self._is_look_due
        # Responses that were queued meanwhile without staging anything are all errors.
        if self._responses:
            self._responses.clear()

    def _write_all(self) -> None:
        if not self._dirty:
            # Nothing was staged and no batch was a duplicate, so every response is an error.
            if self._responses:
                self._responses.clear()
            return
        dirty, self._dirty = self._dirty, {}
        responses, self._responses = self._responses, []
        # Whether a response may have to change or to wait.
        is_waiting = False
        due = list(dirty)
        self._purgatory.defer()
        try:
            for partition in due:
                if not self._write(partition, due):
                    is_waiting = True
                    if partition.log.is_offline:
                        continue
                if partition.high_watermark < partition.log.staged_end_offset:
                    is_waiting = True
        finally:
            self._purgatory.resume()
        if is_waiting:
            leave_or_wait(responses, self._purgatory, monotonic_ms_of(self._clock))

    def _write(self, partition: Partition, due: list[Partition]) -> bool:
        """Write the staged batches of one log and make them visible. Returns False if any batch of this turn could not be written.

        A partition whose write moves to a thread is appended to `due` again; the write has usually finished by then.
        """
        under_way = self._under_way.get(partition)
        if under_way is not None:
            if self._large_writes is not None and not under_way.is_left:
                self._large_writes.start_all()
            if not under_way.is_over_soon():
                return True
            del self._under_way[partition]
        written = partition.log
        try:
            if self._has_left(partition):
                due.append(partition)
                is_whole = True
            else:
                # If nothing is staged, the write may have failed earlier in the turn.
                is_whole = _write_timed(written) or not (written.is_refusing or written.is_offline)
        except NoRoom:
            # Logged once per log directory, when it ran out of space.
            is_whole = False
        except StorageFailure as error:
            log.error("append failed", extra={"partition": str(partition.topic_partition), "reason": str(error)})
            is_whole = False
        except Exception:
            # Whatever the error, records that may not have been written must not be acknowledged.
            log.exception("append failed", extra={"partition": str(partition.topic_partition)})
            is_whole = False
        if not written.is_offline:
            self._show(partition)
        if under_way is not None:
            self._purgatory.complete(written)
            if not is_whole:
                self._purgatory.complete(partition)
        return is_whole

    def _has_left(self, partition: Partition) -> bool:
        """Hand a write to a thread, and return whether that happened. The previous background write becomes visible to readers.

        Raises:
            StorageFailure: as `LogTail.write_staged`.
        """
        large_writes = self._large_writes
        if large_writes is None or not self._is_for_thread(partition):
            return False
        partition.log.tail.end_write()
        self._under_way[partition] = large_writes.begin(partition.log, partial(self._on_written, partition))
        return True

    def _is_for_thread(self, partition: Partition) -> bool:
        """Whether the staged batches should be written by a thread."""
        large_writes = self._large_writes
        return large_writes is not None and large_writes.is_for_thread(partition.log, int(partition.log.tail.staged_bytes))

    def _show(self, partition: Partition) -> None:
        """Notify the requests that wait on the partition."""
        try:
            partition.after_append()
        except Exception:
            # The records are in the log, so a failure in a waiting request must not fail the append.
            log.exception("waiting requests could not be completed", extra={"partition": str(partition.topic_partition)})


@final
class _WaitForWrites:
    """Parked under a partition until its log has nothing left to write."""

    __slots__ = ("_partition", "_then")

    def __init__(self, partition: Partition, then: Callable[[], None]) -> None:
        self._partition = partition
        self._then = then

    def try_complete(self, key: Hashable) -> bool:
        if self._partition.is_leader and self._partition.log.tail.has_unwritten:
            return False
        self._then()
        return True

    def expire(self) -> None:
        self._then()


def _write_timed(written: Log) -> bool:
    """As `Log.write_staged`. If the write is slow, the next ones go to threads."""
    disk = written.location.disk.health
    if disk is None or written.tail.staged_bytes == 0:
        return written.write_staged()
    started_s = disk.now_s()
    written.write_staged()
    # A request may write to hundreds of logs, and this check costs less than the call.
    if disk.now_s() - started_s >= SLOW_WRITE_S:
        disk.note_write(started_s)
    return True
