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
from typing import TYPE_CHECKING, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.committing import OffsetCommitter
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import NO_EPOCH, PartitionState, Positions
from odradek.client.consumer.errors import CommitFailed, ConsumerClosed
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.errors import BrokerError, ClientError
from odradek.client.processing.core.backlog import Backlog, PartitionBacklog
from odradek.client.processing.core.options import ProcessOptions
from odradek.client.processing.core.statistics import ProcessingStatistics
from odradek.client.processing.workers import Handler, Workers
from odradek.client.runtime.signals import first_of

if TYPE_CHECKING:
    from odradek.client.processing.dead_letter_topic import DeadLetterTopic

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
# A full partition is resumed when this share of its records is left, so that it is not paused and resumed for each record.
_RESUME_SHARE: Final = 0.75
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

    def __init__(self, parts: ConsumerParts, handler: Handler, options: ProcessOptions, dead_letters: DeadLetterTopic | None) -> None:
        self.backlog = Backlog(options, parts.positions)
        self.workers = Workers(self.backlog, handler, options, dead_letters, parts.rng, self)
        self._parts = parts
        self._dead_letters = dead_letters
        self._clock = asyncio.get_running_loop().time
        self._full: dict[PartitionBacklog, None] = {}
        self._error: BaseException | None = None
        self._commit_due_s = self._clock() + parts.commit_interval_s
        self._periodic_commit: asyncio.Task[bool] | None = None
        self._close_deadline_s = math.inf
        self._is_session_expiring = False
        self._polled_s = self._clock()
        self.ended = asyncio.Event()

    def statistics(self) -> ProcessingStatistics:
        """Any thread may call this. It changes nothing, and copies each collection in one step."""
        now_s = self._clock()
        workers = self.workers
        start_times_s = list(workers.started_s.values())
        return ProcessingStatistics(
            succeeded=workers.succeeded_count,
            dead_letters=workers.dead_letter_count,
            calls=workers.call_count,
            failed_attempts=workers.call_count - workers.succeeded_count,
            handler_seconds=workers.handler_seconds,
            running=len(start_times_s),
            oldest_running_s=max(now_s - min(start_times_s, default=now_s), 0.0),
            buffered=sum(len(partition.jobs) for partition in list(self.backlog.partitions.values())),
            lag=self.lag(),
            is_paused_for_outage=False,
            has_joined=self._parts.has_joined(),
            last_poll_age_s=max(now_s - self._polled_s, 0.0),
        )

    def lag(self) -> dict[TopicPartition, int]:
        """The unfinished records of each partition, and the offsets from its position to its end."""
        lag = {}
        for name, state in self._parts.positions.items():
            end = state.last_stable_offset if self._parts.is_committed_only else state.high_watermark
            position = state.position
            if end is not None and position is not None:
                partition = self.backlog.partitions.get(name)
                unfinished_count = 0 if partition is None else len(partition.jobs)
                lag[name] = unfinished_count + max(end - position, 0)
        return lag

    def stop(self) -> None:
        """Start no more handlers, and make `run` return when the running ones have ended."""
        self.workers.is_halted = True

    def close_by(self, deadline_s: float) -> None:
        """The consumer is closing, and cancels the handlers that are still running at this time."""
        self.stop()
        self._close_deadline_s = deadline_s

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
        is_committed = False
        try:
            if self._dead_letters is not None:
                await self._dead_letters.ensure_exists()
            while not self.workers.is_halted or (self.workers.running and self._clock() < self._close_deadline_s):
                await self._poll()
                self._commit_if_due()
            await self._commit_last()
            is_committed = True
        finally:
            await self._end(is_committed=is_committed)
        if self._error is not None:
            raise self._error

    async def _end(self, *, is_committed: bool) -> None:
        try:
            await self.workers.close()
            if not is_committed:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_CLEANUP_S):
                        await self._commit()
        finally:
            if self._periodic_commit is not None:
                self._periodic_commit.cancel()
            self._return_unfinished()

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
        self._check_session()
        for partition in list(self._full):
            self.resume_if_possible(partition)
        try:
            await self._parts.await_records(self._clock() + _POLL_S)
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
            self._cancel_handlers([job.partition for job in (*self.workers.running, *self.workers.threads)], _UNREACHABLE)
        self.workers.wake()

    def _take(self, state: PartitionState, part: FetchedPart) -> int | None:
        """Return the number of records that were taken from the start of `part`, or None if the partition is full."""
        partition = self.backlog.of(state)
        count = 0 if self.workers.is_halted else self.backlog.allowance(partition, self._parts.max_poll_records)
        if not count:
            partition.resume_count = int(len(partition.jobs) * _RESUME_SHARE)
            self._full[partition] = None
            state.set_full(is_full=True)
            self._parts.wake_fetcher()
            return None
        # Decoding further batches while some records are left would let them pile up outside the limits.
        records = part.peek(min(count, part.open_count or count))
        if not records:
            return 0
        return self.backlog.take(partition, records, part.leader_epoch)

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
            if self._clock() >= deadline_s or self._close_deadline_s < math.inf:
                self._warn_of_commit("the group is rebalancing")
                return
            await self._poll()

    async def _commit(self) -> bool:
        """Return False if a rebalance has prevented the commit. Other failures are logged, and a later commit covers their offsets."""
        committer = self._parts.committer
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
                if error.retriable:
                    self._warn_of_commit(str(error))
                else:
                    self.fail(error)
            break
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

    def _drop(self, partition: PartitionBacklog) -> None:
        self._full.pop(partition, None)
        partition.state.set_full(is_full=False)
        self.backlog.drop(partition)

    def _release_assigned(self, names: Collection[TopicPartition]) -> list[PartitionBacklog]:
        partitions = [self.backlog.of(state) for state in self._parts.positions.states() if state.partition in names]
        self._release(partitions)
        return partitions

    def _release(self, partitions: Collection[PartitionBacklog]) -> None:
        self.backlog.release(partitions)
        self.workers.cancel_retries()

    async def _wait_for_handlers(self, partitions: Collection[PartitionBacklog], deadline_s: float) -> bool:
        """Return False if some are still running at the deadline, or when the member is evicted."""
        workers = self.workers
        awaited = {partition.state for partition in partitions}
        while any(job.partition.state in awaited for job in (*workers.running, *workers.threads)):
            if self._clock() >= min(deadline_s, self._close_deadline_s) or self._parts.is_evicted():
                return False
            workers.job_ended.clear()
            await first_of([workers.job_ended], _POLL_S)
        return True

    async def _end_handlers(self, partitions: Collection[PartitionBacklog], reason: str) -> None:
        if tasks := self._cancel_handlers(partitions, reason):
            await asyncio.wait(tasks, timeout=_CLEANUP_S)

    def _cancel_handlers(self, partitions: Collection[PartitionBacklog], reason: str) -> list[asyncio.Task[None]]:
        cancelled = {partition.state for partition in partitions}
        threads = {job for job in self.workers.threads if job.partition.state in cancelled}
        # A thread keeps running, and its result still counts if the partition stays.
        continuing = {job for job in threads if not job.partition.is_released}
        tasks = [task for job, task in self.workers.running.items() if job.partition.state in cancelled and job not in continuing]
        if threads:
            log.warning("handlers cannot be cancelled, and the next owner may run their keys too: %d threads; %s", len(threads), reason)
        elif tasks:
            log.warning("handlers were cancelled, and their records will be repeated: %d of them; %s", len(tasks), reason)
        for task in tasks:
            self.workers.cancel(task)
        return tasks
