"""One call of `Consumer.process`: it polls, pauses full partitions, commits, and hands partitions over.

Invariants: a commit never passes an unfinished record. A revoked partition is committed and released only after its running handlers have
ended. Handlers run only while the session with the coordinator cannot have expired, because the partitions may then have new owners.
When the run ends, each position is at its first unfinished record, so later polls and commits of the consumer lose nothing.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.committing import OffsetCommitter
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import NO_EPOCH, PartitionState, Positions
from odradek.client.consumer.errors import CommitFailed, ConsumerClosed
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.errors import BrokerError, ClientError
from odradek.client.processing.core.backlog import Backlog, PartitionBacklog
from odradek.client.processing.core.dispatcher import Call
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.statistics import ProcessingStatistics
from odradek.client.processing.handler import Handler
from odradek.client.processing.hung_handlers import HungHandlers
from odradek.client.processing.log_ends import LogEnds
from odradek.client.processing.workers import DeadLetterWriter, Workers
from odradek.client.runtime.signals import first_of

log = logging.getLogger("odradek.client")

# A poll returns at least this often, to notice `stop` and due commits.
_POLL_S: Final = 0.1
# A rebalance waits for running handlers for this share of `max.poll.interval.ms`. After the whole interval, the member would be evicted.
_HANDOVER_SHARE: Final = 0.8
# While the coordinator is unreachable, no handler starts once this share of the session is left, and at the second all are cancelled.
_SESSION_SHARE_TO_START: Final = 0.25
_SESSION_SHARE_TO_RUN: Final = 0.05
# The time for cancelled handlers to clean up, and for the commit of a run that was cancelled.
_CLEANUP_S: Final = 5.0
# The last commit is retried for this long while the group is rebalancing.
_LAST_COMMIT_S: Final = 30.0
# The shares of `stop_timeout_s` after which the last commit starts, that commit is abandoned, and cancelled handlers are abandoned.
STOP_SHARE_FOR_HANDLERS: Final = 0.8
_STOP_SHARE_FOR_COMMIT: Final = 0.92
_STOP_SHARE_FOR_CLEANUP: Final = 0.96
# A full partition is resumed when this share of its records is left, so that it is not paused and resumed for each record.
_RESUME_SHARE: Final = 0.75
# Full partitions are also checked at this interval, because other partitions free space too, and a stuck key may hold most records.
_FULL_CHECK_S: Final = 0.02
_LOST: Final = "the member has lost their partitions"
_UNREACHABLE: Final = "the session is about to expire"
_TOO_SLOW: Final = "they did not finish in time for a rebalance; set timeout_s, or raise max.poll.interval.ms"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ConsumerParts:
    """What a run uses of its consumer. `committer` is None without a group."""

    positions: Positions
    delivery: RecordDelivery
    committer: OffsetCommitter | None
    # Does the work of a poll until a deadline, and returns whether there are records or an error.
    await_records: Callable[[float], Awaitable[bool]]
    wake_fetcher: Callable[[], None]
    is_evicted: Callable[[], bool]
    has_joined: Callable[[], bool]
    is_rebalancing: Callable[[], bool]
    # Asks the coordinator whether other members have all partitions that the consumer could get.
    is_group_stable: Callable[[], Awaitable[bool]]
    end_offsets: Callable[[list[TopicPartition]], Awaitable[dict[TopicPartition, int]]]
    session_share_left: Callable[[], float]
    group_id: str | None
    is_committed_only: bool
    commit_interval_s: float
    max_poll_interval_s: float
    max_poll_records: int
    rng: random.Random


@final
class ProcessingRun:
    """Implements `WorkerOwner`. The consumer calls `before_revoking` and `before_losing` from its rebalance task."""

    def __init__(self, parts: ConsumerParts, handler: Handler, options: ProcessOptions, dead_letters: DeadLetterWriter | None) -> None:
        self.backlog = Backlog(options, parts.positions)
        self.workers = Workers(self.backlog, handler, options, dead_letters, parts.rng, self)
        self.log_ends = LogEnds(
            parts.positions,
            self.backlog,
            look_up=parts.end_offsets,
            is_group_stable=parts.is_group_stable,
            is_committed_only=parts.is_committed_only,
            until_caught_up=options.until_caught_up,
        )
        self._hung_handlers = HungHandlers(
            self.workers.running, options.timeout_s, parts.max_poll_interval_s, is_threaded=handler.is_threaded
        )
        self._parts = parts
        self._options = options
        self._dead_letters = dead_letters
        self._clock = asyncio.get_running_loop().time
        self._full: dict[PartitionBacklog, None] = {}
        self._full_check_s = -math.inf
        self._error: BaseException | None = None
        self._commit_due_s = self._clock() + parts.commit_interval_s
        self._periodic_commit: asyncio.Task[bool] | None = None
        self._has_commit_failed = False
        self._is_closing = False
        # When a stop or a close no longer waits for running handlers, and when it no longer waits for cancelled ones.
        self._handlers_deadline_s = math.inf
        self._cleanup_deadline_s = math.inf
        # Surrounds the polls and the last commit while they run.
        self._stop_timeout: asyncio.Timeout | None = None
        self._is_session_expiring = False
        self._polled_s = self._clock()
        self.ended = asyncio.Event()

    @property
    def finished_count(self) -> int:
        return self.workers.dispatcher.succeeded_count + self.workers.dispatcher.dead_letter_count

    def statistics(self) -> ProcessingStatistics:
        """Any thread may call this. It changes nothing, and copies each collection in one step."""
        now_s = self._clock()
        dispatcher = self.workers.dispatcher
        start_times_s = [call.started_s for call in list(dispatcher.running)]
        return ProcessingStatistics(
            succeeded=dispatcher.succeeded_count,
            dead_letters=dispatcher.dead_letter_count,
            calls=dispatcher.call_count,
            failed_attempts=dispatcher.failed_call_count,
            handler_seconds=dispatcher.handler_seconds,
            running=len(start_times_s),
            oldest_running_s=max(now_s - min(start_times_s, default=now_s), 0.0),
            buffered=self.backlog.record_count,
            lag=self.log_ends.lag(),
            is_paused_for_outage=dispatcher.outage is not None and dispatcher.outage.is_waiting,
            has_joined=self._parts.has_joined(),
            last_poll_age_s=max(now_s - self._polled_s, 0.0),
        )

    def stop(self) -> None:
        """Start no more handlers, and make `run` return when the running ones have ended or `stop_timeout_s` has passed."""
        if self.workers.is_halted:
            return
        self.workers.is_halted = True
        self._hung_handlers.on_stop()
        timeout_s = self._options.stop_timeout_s
        if timeout_s is not None and self._stop_timeout is not None:
            now_s = self._clock()
            self._handlers_deadline_s = now_s + STOP_SHARE_FOR_HANDLERS * timeout_s
            self._stop_timeout.reschedule(now_s + _STOP_SHARE_FOR_COMMIT * timeout_s)
            self._cleanup_deadline_s = now_s + _STOP_SHARE_FOR_CLEANUP * timeout_s

    def close_by(self, deadline_s: float) -> None:
        """The consumer is closing, and cancels the handlers that are still running at this time."""
        self.stop()
        self._is_closing = True
        self._handlers_deadline_s = min(self._handlers_deadline_s, deadline_s)
        self._cleanup_deadline_s = min(self._cleanup_deadline_s, deadline_s + _CLEANUP_S)

    def may_start(self) -> bool:
        return self._parts.session_share_left() > _SESSION_SHARE_TO_START

    def fail(self, error: BaseException) -> None:
        if self._error is None:
            self._error = error
        elif error is not self._error:
            log.warning("process is stopping after an error, and another one occurred: %s", error)
        self.stop()

    async def run(self) -> None:
        """Process records until `stop` or an error."""
        needs_commit = True
        self._hung_handlers.start()
        try:
            async with asyncio.timeout(None) as self._stop_timeout:
                await self._process()
            needs_commit = False
        except TimeoutError:
            if self._stop_timeout is None or not self._stop_timeout.expired():
                raise
            needs_commit = False
            self._warn_of_commit("stop_timeout_s has passed")
        finally:
            self._stop_timeout = None
            await self._end(needs_commit=needs_commit)
        if self._error is not None:
            raise self._error

    async def _process(self) -> None:
        if self._dead_letters is not None:
            await self._dead_letters.ensure_exists()
        while not self.workers.is_halted or (self.workers.is_busy and self._clock() < self._handlers_deadline_s):
            await self._poll()
            self._commit_if_due()
            if self._options.until_caught_up and not self.workers.is_halted:
                await self._stop_if_caught_up()
        await self._commit_last()

    async def _stop_if_caught_up(self) -> None:
        if self._parts.is_rebalancing() or not self.log_ends.is_caught_up():
            return
        if await self._commit() and not self._has_commit_failed:
            self.stop()

    async def _end(self, *, needs_commit: bool) -> None:
        try:
            if self._options.stop_timeout_s is not None:
                # The run may have been cancelled without a stop.
                self._cleanup_deadline_s = min(self._cleanup_deadline_s, self._clock() + self._options.stop_timeout_s)
            if not needs_commit:
                self._hung_handlers.report_unfinished()
            await self._wait_for_cleanup(self.workers.cancel_all())
            if needs_commit:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_CLEANUP_S):
                        await self._commit()
        finally:
            self.workers.close()
            self._hung_handlers.close()
            self.log_ends.close()
            if self._periodic_commit is not None:
                self._periodic_commit.cancel()
            self._return_unfinished()

    async def _wait_for_cleanup(self, cancelled: list[asyncio.Task[None]]) -> None:
        while cancelled:
            left_s = self._cleanup_deadline_s - self._clock()
            await asyncio.wait(cancelled, timeout=min(max(left_s, 0), _POLL_S))
            if left_s <= _POLL_S:
                return
            cancelled = [task for task in cancelled if not task.done()]
            self._hung_handlers.check()

    def _return_unfinished(self) -> None:
        partitions = list(self.backlog.partitions.values())
        self._release(partitions)
        commits = self.backlog.commits(self._parts.positions.offsets())
        for partition in partitions:
            state = partition.state
            commit = commits.get(state.partition)
            if commit is not None and partition.jobs:
                state.seek(commit.offset, NO_EPOCH if commit.leader_epoch is None else commit.leader_epoch)
            if commit is not None:
                state.resume_from(commit)
            self._drop(partition)
        self._parts.wake_fetcher()

    # Polling

    async def _poll(self) -> None:
        self._polled_s = self._clock()
        self._hung_handlers.check()
        self.workers.outage_log.check(self._polled_s)
        self._check_session()
        if self._polled_s >= self._full_check_s:
            self._full_check_s = self._polled_s + _FULL_CHECK_S
            for partition in list(self._full):
                self.resume_if_possible(partition)
        deadline_s = self._polled_s + _POLL_S
        if self._polled_s < self._handlers_deadline_s:
            deadline_s = min(deadline_s, self._handlers_deadline_s)
        try:
            if not self.workers.is_halted:
                self.log_ends.refresh_if_due()
            await self._parts.await_records(deadline_s)
            # That also times out while a rebalance waits for handlers, and the partitions that stay must not wait for those.
            if self._parts.positions.has_news and not self._parts.is_evicted():
                self._parts.delivery.take_raw(self._take)
                self.workers.wake()
                await asyncio.sleep(0)
        except ConsumerClosed:
            self.stop()
            await asyncio.sleep(_POLL_S)
        except Exception as error:  # also from a rebalance callback
            if isinstance(error, ClientError) and error.retriable:
                log.warning("a poll failed and will be retried: %s", error)
            elif self._error is None:
                self.fail(error)
            await asyncio.sleep(_POLL_S)

    def _check_session(self) -> None:
        was_expiring = self._is_session_expiring
        self._is_session_expiring = bool(self.backlog.partitions) and self._parts.session_share_left() < _SESSION_SHARE_TO_RUN
        if self._is_session_expiring and not was_expiring:
            log.warning("handlers are suspended until the group coordinator is reachable again: group %s", self._parts.group_id)
            self._cancel_handlers(self.workers.calls_of(None), _UNREACHABLE)
        self.workers.wake()

    def _take(self, state: PartitionState, part: FetchedPart) -> int | None:
        """Return the number of records that were taken from the start of `part`, or None if the partition is full."""
        partition = self.backlog.of(state)
        count = 0 if self.workers.is_halted else self.backlog.allowance(partition, self._parts.max_poll_records)
        if not count:
            self._set_full(partition)
            return None
        # Decoding further batches while some records are left would let them pile up outside the limits.
        records = part.peek(min(count, part.open_count or count))
        if not records:
            return 0
        taken_count = self.backlog.take(partition, records, part.leader_epoch)
        if taken_count == count and not self.backlog.allowance(partition, 1):
            # Otherwise each finished record would cause a poll that takes one more.
            self._set_full(partition)
        return taken_count

    def _set_full(self, partition: PartitionBacklog) -> None:
        partition.resume_count = int(len(partition.jobs) * _RESUME_SHARE)
        self._full[partition] = None
        partition.state.set_full(is_full=True)
        self._parts.wake_fetcher()

    def resume_if_possible(self, partition: PartitionBacklog) -> None:
        if partition in self._full and not self.workers.is_halted and self.backlog.allowance(partition, 1):
            del self._full[partition]
            partition.resume_count = -1
            partition.state.set_full(is_full=False)
            self._parts.wake_fetcher()

    def set_paused(self, state: PartitionState, *, is_paused: bool) -> None:
        """The application has paused or resumed a partition. That also applies to the records that were already taken."""
        partition = self.backlog.partitions.get(state.partition)
        if partition is not None:
            self.backlog.set_paused(partition, is_paused=is_paused)
            self.workers.wake()

    def discard_backlog(self, state: PartitionState) -> None:
        """The application is about to seek. Running handlers finish, but they are neither retried nor waited for by commits."""
        partition = self.backlog.partitions.get(state.partition)
        if partition is not None and not partition.is_released:
            self._release([partition])
            self._drop(partition)
        elif partition is not None:
            self.backlog.clear(partition)

    # Commits

    def _commit_if_due(self) -> None:
        if self._periodic_commit is not None and self._periodic_commit.done():
            self._periodic_commit.result()
            self._periodic_commit = None
        if self._periodic_commit is None and self._clock() >= self._commit_due_s:
            self._commit_due_s = self._clock() + self._parts.commit_interval_s
            self._periodic_commit = asyncio.create_task(self._commit(), name="commit finished records")

    async def _commit_last(self) -> None:
        """A commit can fail while the group is rebalancing, and polls complete the rebalance."""
        deadline_s = self._clock() + _LAST_COMMIT_S
        while not await self._commit():
            # A consumer that is closing cannot poll.
            if self._clock() >= deadline_s or self._is_closing:
                self._warn_of_commit("the group is rebalancing")
                return
            await self._poll()

    async def _commit(self) -> bool:
        """Return False if a rebalance has prevented the commit. Other failures are logged, and a later commit covers their offsets."""
        committer = self._parts.committer
        has_failed = False
        while committer is not None and (offsets := committer.automatic_offsets()):
            try:
                await committer.automatic_calls.run(committer.commit(offsets))
            except CommitFailed:
                return False
            except ConsumerClosed:
                break
            except ClientError as error:
                if isinstance(error, BrokerError) and error.code == ErrorCode.OFFSET_METADATA_TOO_LARGE:
                    self._shorten_metadata(max(len(offset.metadata) for offset in offsets.values()))
                    continue
                has_failed = True
                if error.retriable:
                    self._warn_of_commit(str(error))
                else:
                    self.fail(error)
            break
        self._has_commit_failed = has_failed
        return True

    def _shorten_metadata(self, rejected_length: int) -> None:
        self.backlog.metadata_characters_max = rejected_length * 3 // 4
        # Without a backlog, a partition would pass on the metadata of its previous owner unchanged.
        for state in self._parts.positions.states():
            self.backlog.of(state)
        log.warning(
            "the broker rejected the commit's metadata, so more records may be repeated; raise offset.metadata.max.bytes to 4096. "
            "Trying at most %d bytes",
            self.backlog.metadata_characters_max,
        )

    def _warn_of_commit(self, reason: str) -> None:
        log.warning("finished records were not committed, and may be repeated: group %s: %s", self._parts.group_id, reason)

    # Rebalances

    async def before_revoking(self, revoked: Collection[TopicPartition]) -> None:
        """Wait for the running handlers of these partitions, and commit."""
        partitions = self._release_assigned(revoked)
        deadline_s = self._clock() + _HANDOVER_SHARE * self._parts.max_poll_interval_s
        if not await self._wait_for_handlers(partitions, deadline_s):
            await self._end_handlers(partitions, _LOST if self._parts.is_evicted() else _TOO_SLOW)
        if not await self._commit() and partitions:
            self._warn_of_commit("the member was evicted before it could hand its partitions over")

    async def before_losing(self, lost: Collection[TopicPartition]) -> None:
        """Other members may already own these partitions, so their handlers must end now."""
        await self._end_handlers(self._release_assigned(lost), _LOST)

    def on_assignment(self) -> None:
        """Forget the partitions that are no longer assigned."""
        gone = [partition for partition in self.backlog.partitions.values() if not self._parts.positions.is_current(partition.state)]
        if gone:
            self._release(gone)
        for partition in gone:
            self._drop(partition)
        self.log_ends.on_assignment()

    def _drop(self, partition: PartitionBacklog) -> None:
        self._full.pop(partition, None)
        partition.state.set_full(is_full=False)
        self.backlog.drop(partition)
        self.workers.dispatcher.on_partition_dropped()

    def _release_assigned(self, names: Collection[TopicPartition]) -> list[PartitionBacklog]:
        partitions = [self.backlog.of(state) for state in self._parts.positions.states() if state.partition in names]
        self._release(partitions)
        return partitions

    def _release(self, partitions: Collection[PartitionBacklog]) -> None:
        self.backlog.release(partitions)
        self.workers.dispatcher.forget_released()

    async def _wait_for_handlers(self, partitions: Collection[PartitionBacklog], deadline_s: float) -> bool:
        """Return False if some are still running at the deadline, or when the member is evicted."""
        workers = self.workers
        awaited = {partition.state for partition in partitions}
        while workers.calls_of(awaited):
            if self._clock() >= min(deadline_s, self._handlers_deadline_s) or self._parts.is_evicted():
                return False
            workers.call_ended.clear()
            await first_of([workers.call_ended], _POLL_S)
        return True

    async def _end_handlers(self, partitions: Collection[PartitionBacklog], reason: str) -> None:
        calls = self.workers.calls_of({partition.state for partition in partitions})
        if tasks := self._cancel_handlers(calls, reason):
            await asyncio.wait(tasks, timeout=min(_CLEANUP_S, max(self._cleanup_deadline_s - self._clock(), 0)))

    def _cancel_handlers(self, calls: list[Call], reason: str) -> list[asyncio.Task[None]]:
        workers = self.workers
        threads = [call for call in calls if workers.is_threaded and call in workers.running]
        # A thread keeps running, and its result still counts for the partitions that stay.
        continuing = {call for call in threads if not all(job.partition.is_released for job in call.jobs)}
        tasks = [task for call in calls if call not in continuing and (task := workers.cancel(call)) is not None]
        if threads:
            log.warning(
                "handlers cannot be cancelled, and the next owner may run their keys too: %d threads; %s",
                len(threads),
                reason,
                extra={"help": "give the handler's own I/O a timeout"},
            )
        elif tasks:
            log.warning("handlers were cancelled, and their records will be repeated: %d of them; %s", len(tasks), reason)
        return tasks
