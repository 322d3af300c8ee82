"""The end of a turn, as the logs see it: what was staged is written once per log, what became visible is shown, and responses that
must wait for more than that are taken back until it has come.

While the disk is busy, a large write is left to a thread (`large_writes`). What is staged in that log until it is over is written next, and
what is written is shown in the turn that hears of it. Logs of coordinators are written here whatever their size: a coordinator looks behind
the writes of its turn whether they have failed. A segment cannot end before all of it is written, so a request that would begin the next
one waits for that (`would_wait`), and the loop does not.

Whatever rests on records is looked at here, behind the writes of the turn in which it was decided, and goes on if they are safe. If not, it
waits in the purgatory for the partition to move: after an fsync that serves all who want one (`group_commit`), with the replicas, or with
the end of the leadership. A response to Produce is a `QueuedResponse`; coordinators and the writer of markers are followers.

A write that failed can have done so in the middle of the turn, where a segment was full. What was staged before and got into the log is
acknowledged, and the log takes nothing more until the turn is over, so that no offset that a response of this turn names is given to
anybody else.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable
from functools import partial
from typing import final

from mypy_extensions import i64

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.broker.logs.group_commit import GroupCommit, Outcome
from odradek.broker.produce.queued_response import DISK_WAIT_MS, leave_or_wait
from odradek.broker.produce.request import ProduceFrame
from odradek.broker.replicas.large_writes import LargeWrite, LargeWrites
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.net.frame_connection import FrameConnection
from odradek.net.turn import Turn
from odradek.records.header import BatchHeader
from odradek.storage.errors import NoRoom

log = logging.getLogger("odradek.broker.append_turn")


@final
class AppendTurn:
    """Gathers the appends of a turn; a hook of `Turn`."""

    __slots__ = (
        "_clock",
        "_dirty",
        "_followers",
        "_group_commit",
        "_is_look_due",
        "_large_writes",
        "_purgatory",
        "_refusing",
        "_responses",
        "_turn",
        "_under_way",
    )

    def __init__(
        self, turn: Turn, purgatory: Purgatory, clock: Clock, group_commit: GroupCommit, large_writes: LargeWrites | None = None
    ) -> None:
        """Without `large_writes` the loop waits for every write."""
        self._turn = turn
        self._purgatory = purgatory
        self._clock = clock
        self._group_commit = group_commit
        self._large_writes = large_writes
        # Until the turn that sees their end.
        self._under_way: dict[Partition, LargeWrite] = {}
        self._dirty: dict[Partition, None] = {}
        # As they are queued, with the requests they belong to.
        self._responses: list[tuple[FrameConnection, ProduceFrame, bytes]] = []
        # Lets logs for which there was no room take batches again.
        self._refusing: list[Callable[[], None]] = []
        self._followers: list[Callable[[], None]] = []
        # Whether the followers have to be called once more although nothing was staged.
        self._is_look_due = False
        turn.add_hook(self.write)

    def add_follower(self, follower: Callable[[], None]) -> None:
        """Call `follower` after the writes of every turn. What it stages is written in that turn too, and all are called again after it."""
        self._followers.append(follower)

    def after_responses(self, work: Callable[[], None]) -> None:
        """Do `work` behind the responses of this turn and before the next request; what it stages is written at once."""
        self._turn.after_sending(work)

    def expect_request(self) -> None:
        """A client of this turn is likely to send its next request as soon as it has the response."""
        self._turn.is_request_expected = True

    @property
    def turns_count(self) -> int:
        """The number of the turn that is under way."""
        return self._turn.turns_count

    def add_partition(self, partition: Partition) -> None:
        """Something was staged in the log of `partition`."""
        self._dirty[partition] = None

    def add_response(self, connection: FrameConnection, frame: ProduceFrame, response: bytes) -> None:
        """`response` is queued in `connection` and depends on this turn's writes. It is empty, and not queued, with acks=0."""
        self._responses.append((connection, frame, response))

    def would_wait(self, partition: Partition, header: BatchHeader, now_ms: i64) -> bool:
        """Whether to stage this batch would have the loop wait for a busy disk: it begins a segment, behind what is a thread's to write."""
        tail = partition.log.tail
        if not tail.has_unwritten:
            return False
        is_of_thread = partition in self._under_way or (self._is_for_thread(partition) and partition in self._dirty)
        return is_of_thread and partition.is_leader and tail.is_roll_due(header, now_ms)

    def when_written(self, partition: Partition, then: Callable[[], None]) -> None:
        """Call `then` between two turns, when all that is staged in the log of `partition` is written or never will be."""
        deadline_ms = self._clock.monotonic_ms() + DISK_WAIT_MS
        # A connection has one request in process, and one that expired at once would only come again.
        self._purgatory.park(_WaitForWrites(partition, partial(self.after_responses, then)), (partition,), deadline_ms, is_limited=False)

    def request_end(self) -> None:
        """There is something to write though nobody waits for a response, or something for a follower to look at."""
        self._is_look_due = True
        self._turn.request_end()

    def refuse_until_end(self, accept_again: Callable[[], None]) -> bool:
        """A write did not fit into a log (`LogDirectories.on_shortage`): it takes nothing more until this turn is over."""
        self._refusing.append(accept_again)
        self._turn.request_end()
        return True

    def write(self) -> None:
        """Write every log that something was staged in, and show what has become visible."""
        try:
            try:
                self._write_all()
            finally:
                self._follow_up()
        finally:
            if self._refusing:
                self._tell_of_losses()
                refusing, self._refusing = self._refusing, []
                for accept_again in refusing:
                    accept_again()

    def _tell_of_losses(self) -> None:
        """Whoever waits for a write that did not fit has to hear of it before the log gives his offsets to others."""
        for partition in self._under_way:
            self._purgatory.complete(partition.log)
            self._purgatory.complete(partition)

    def _on_written(self, partition: Partition) -> None:
        """A thread has written to its log: show that, and go on with what was staged behind it."""
        self._dirty[partition] = None
        self._turn.request_end()

    def _follow_up(self) -> None:
        """Let the coordinators see what was written, and write what they do upon that.

        The end of a transaction is three writes, each of which rests on the one before: the decision, its markers, the completion. The last
        two follow the response in the same turn (`after_responses`): in turns of their own, the producer's next transaction would find the
        last one still ending, get CONCURRENT_TRANSACTIONS, and wait before it tries again.
        """
        is_over = False
        while not is_over:
            is_over = True
            self._is_look_due = False
            for follower in self._followers:
                if self._dirty:
                    # Those before this one have not seen it.
                    is_over = False
                    self._write_all()
                try:
                    follower()
                except Exception:
                    # One coordinator's mistake must neither stop the responses of this turn nor the others.
                    log.exception("post-write callback failed")
            is_over = is_over and not self._dirty and not self._is_look_due
        # What was decided meanwhile without anything being staged was refused.
        self._responses.clear()

    def _write_all(self) -> None:
        if not self._dirty:
            # Nothing was staged, and no batch came again: every response is a refusal.
            self._responses.clear()
            return
        dirty, self._dirty = self._dirty, {}
        responses, self._responses = self._responses, []
        # Whether a response may have to change or to wait.
        is_waiting = False
        # In the order of their appends, which a set would not keep: the waits of a turn come in the same order every time.
        to_flush: dict[Partition, None] = {}
        due = list(dirty)
        for partition in due:
            if not self._write(partition, due):
                is_waiting = True
                if partition.log.is_offline:
                    continue
            if partition.high_watermark < partition.log.staged_end_offset:
                is_waiting = True
            if partition.log.is_flush_due:
                to_flush[partition] = None
        if is_waiting or to_flush:
            leave_or_wait(responses, self._purgatory, self._clock.monotonic_ms())
        if to_flush:
            self._group_commit.commit(to_flush, _flushed(list(to_flush)))

    def _write(self, partition: Partition, due: list[Partition]) -> bool:
        """Write what is staged in one log, and show what is in it; False if some of this turn could not be written.

        What is left to a thread is `due` once more behind the others: as a rule it is written by then.
        """
        under_way = self._under_way.get(partition)
        if under_way is not None:
            if not under_way.is_over_soon():
                return True
            del self._under_way[partition]
        written = partition.log
        try:
            if self._has_left(partition):
                due.append(partition)
                is_whole = True
            else:
                # Where nothing is staged any more, it may have failed to be written in the middle of the turn.
                is_whole = written.write_staged() or not (written.is_refusing or written.is_offline)
        except NoRoom:
            # Said once for the whole directory, when it began.
            is_whole = False
        except StorageFailure as error:
            log.error("append failed", extra={"partition": str(partition.topic_partition), "reason": str(error)})
            is_whole = False
        except Exception:
            # Whatever went wrong: what may not have been written must not be acknowledged.
            log.exception("append failed", extra={"partition": str(partition.topic_partition)})
            is_whole = False
        if not written.is_offline:
            self._show(partition)
        if under_way is not None:
            self._purgatory.complete(written)
        return is_whole

    def _has_left(self, partition: Partition) -> bool:
        """Leave to a thread what is staged, if there is much of it. Readers see what the last one has written.

        Raises:
            StorageFailure: as `LogTail.write_staged`.
        """
        large_writes = self._large_writes
        if large_writes is None or not self._is_for_thread(partition):
            return False
        tail = partition.log.tail
        tail.end_write()
        self._under_way[partition] = large_writes.begin(tail.begin_write(), partial(self._on_written, partition))
        return True

    def _is_for_thread(self, partition: Partition) -> bool:
        """Whether the loop does not write what is staged now."""
        large_writes = self._large_writes
        if large_writes is None or partition.log.tail.staged_bytes < large_writes.bytes_min:
            return False
        return not partition.is_internal and large_writes.is_disk_busy()

    def _show(self, partition: Partition) -> None:
        """Let everybody who waits for the partition see how far it has come."""
        try:
            partition.after_append()
        except Exception:
            # The records are in the log; a waiting request that failed is no reason to deny it.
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


def _flushed(partitions: list[Partition]) -> Callable[[Outcome], None]:
    """What is called when the disk has had its say; a log that it could not take now is tried again by `timed_flush`."""

    def done(failures: Outcome) -> None:
        for partition in partitions:
            try:
                if partition in failures and not partition.log.is_offline:
                    partition.flush_refused()
                else:
                    partition.after_flush()
            except Exception:
                log.exception("waiting requests could not be completed", extra={"partition": str(partition.topic_partition)})

    return done
