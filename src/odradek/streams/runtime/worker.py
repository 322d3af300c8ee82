"""One member of the application's group, the counterpart of a Java stream thread: it polls, processes, and commits.

All tasks of a worker commit together. If that fails in a way that can be retried, or the worker is fenced, they all return to their last
commit: the transaction is aborted, the stores roll back, and reading continues at the committed offsets.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Coroutine, Mapping
from contextlib import AsyncExitStack, suppress
from copy import copy
from functools import cache, partial
from itertools import chain
from operator import itemgetter
from typing import Any, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client import AdminClient, BrokerError, ClientError, CommitFailed, Fenced, OffsetAndMetadata, TopicPartition
from odradek.client.connection.avoided_brokers import sharing_avoided_brokers
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.runtime.signals import first_of
from odradek.services.core.progress import PartPositions
from odradek.services.upstream.table_watch import TableWatch
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.errors import FatalError
from odradek.streams.processors.pacer import Pacer
from odradek.streams.processors.timestamps import BROKER_MAX_AHEAD_MS
from odradek.streams.records import OutputRecord
from odradek.streams.runtime.checks.history_guard import HistoryGuard, WritesLost
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.cohort import SHARED_BYTES_MAX, SHARED_RECORDS_MAX, CohortMember
from odradek.streams.runtime.error_handling import ErrorHandlers, ensure_dead_letter_topic
from odradek.streams.runtime.future_timestamps import checked_topics
from odradek.streams.runtime.group.classic_membership import ClassicMembership
from odradek.streams.runtime.group.membership import Membership, ShutdownRequested, TaskAssignment
from odradek.streams.runtime.group.stall_guard import StallGuard
from odradek.streams.runtime.group.streams_membership import StreamsMembership
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.group.write_lease import LeaseRevoked
from odradek.streams.runtime.handover import Handover, is_sender
from odradek.streams.runtime.housekeeping import purge_repartition_topics, remove_unused_state
from odradek.streams.runtime.idle_mode import IdleMode
from odradek.streams.runtime.internal_topics import InternalTopics
from odradek.streams.runtime.output_parts import output_parts, size_bytes_of
from odradek.streams.runtime.positions.position_topic import PositionTopic
from odradek.streams.runtime.preloading import Preloading
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.shared_commit import Share, SharedCommitFailed
from odradek.streams.runtime.shared_fetch import Subscription
from odradek.streams.runtime.state.changelog_reader import UNCOMMITTED_BYTES_MAX, ChangelogReader
from odradek.streams.runtime.state.global_stores import GlobalStores
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.status import State, WorkerCounters, WorkerStatus
from odradek.streams.runtime.task_factory import PartitionCountUnknown, TaskFactory
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.runtime.task_thread import TaskThread, run_in
from odradek.streams.runtime.time_sharing import TimeSharing
from odradek.streams.runtime.watermark_exchange import WatermarkExchange
from odradek.streams.runtime.worker_input import WorkerInput
from odradek.streams.settings import DEAD_LETTER_TOPIC, GROUP_PROTOCOL, LATE_TOPIC, POLL_MS, TASK_TIMEOUT_MS, UNCAUGHT_RESPONSE
from odradek.streams.stores.store import StateStore
from odradek.streams.topology.topology import Topology

log = logging.getLogger("odradek.streams")

# Heartbeats and commits share the event loop with the operators, so the records per turn adapt to keep a turn about this short.
_TURN_S: Final = 0.05
_RECORDS_PER_TURN_MAX: Final = 2_000
# The same for an application that batches its backlog, which can process a record in less time than its share of a turn takes.
_BACKLOG_RECORDS_PER_TURN_MAX: Final = 8_192
# The poll timeout while a task waits for something other than records.
_SHORT_POLL_S: Final = 0.01
# A smaller lag can be just the records that arrived during the last fetch or commit.
_BACKLOG_OFFSETS: Final = 100
# A worker with a backlog can postpone its commit by this time. It catches up sooner, because larger batches cost less per record.
_BACKLOG_DELAY_S: Final = 0.9
# A worker commits early with its cohort if this share of the interval has passed since its last commit.
_EARLY_COMMIT_SHARE: Final = 0.25
_RETRY_S: Final = 0.1
# A task whose batch takes this long ends the turn, and makes the worker cautious for `_SLOW_PERIOD_S`.
_SLOW_BATCH_S: Final = 0.5
_SLOW_PERIOD_S: Final = 600.0
# With exactly_once_v2 and at most this commit interval, output waits for the commit, so no transaction is open while operators run.
_DEFERRING_INTERVAL_MS_MAX: Final = 1_000
_DEFERRED_RECORDS_MAX: Final = 20_000
_SHUTDOWN_REQUEST_S: Final = 60.0
_FAILING_COMMIT_S: Final = 10.0
# Failures are unrelated if they are this much more than `task.timeout.ms` apart. One attempt can take a minute to time out.
_FAILURE_GAP_S: Final = 60.0
# Errors after which the same work can succeed in a new transaction or a new generation, although Kafka does not call them retriable.
_RECOVERABLE: Final = frozenset(
    {
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.FENCED_MEMBER_EPOCH,
        ErrorCode.TRANSACTION_ABORTABLE,
        ErrorCode.INVALID_PRODUCER_EPOCH,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.UNKNOWN_PRODUCER_ID,
        ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    }
)


@final
class Worker:
    """Implements `TaskOwner`. A worker runs once."""

    def __init__(
        self, topology: Topology, clients: Clients, directory: StateDirectory, counters: WorkerCounters, on_state: Callable[[State], None]
    ) -> None:
        self.topology = topology
        self.counters = counters
        self.has_started = False
        self._clients = clients
        self._settings = settings = clients.settings
        self._directory = directory
        self._on_state = on_state
        self._handlers = ErrorHandlers(settings, counters)
        self._account = account = clients.environment.time_account
        self.thread = None if account is None else TaskThread(account, f"{clients.name} tasks", self._decline_invitation)
        self._factory = TaskFactory(topology, clients, directory, self._handlers, self.thread or Pacer())
        self._subtopologies = subtopology_topics(topology, settings)
        changelogs = {topology.changelog_topic(name): spec for name, spec in topology.stores.items() if topology.is_logged(name)}
        self._writer = RecordWriter(clients, self._handlers, counters, changelogs)
        self._factory.on_future_input = self._writer.timestamp_correction.on_future_input
        # A transaction that is already open cannot get the timeout of a long flush.
        has_snapshots = any(spec.has_snapshots for spec in topology.stores.values())
        self._defers_output = has_snapshots or settings.commit_interval_ms <= _DEFERRING_INTERVAL_MS_MAX
        self._clock = asyncio.get_running_loop().time
        self._poll_s = settings[POLL_MS] / 1_000
        self._timeout_s = settings[TASK_TIMEOUT_MS] / 1_000
        self._background: list[asyncio.Task[None]] = []
        self._state = State.CREATED
        self._records_per_turn = 1
        self._confirmed_rebalances = 0
        self._commit_due_s = self._slow_until_s = 0.0
        self._processing: RunningTask | None = None
        self._is_stopping = self._is_busy = False
        # True while a due commit waits for async calls. The tasks take no input meanwhile, but the worker keeps polling.
        self._is_draining = False
        self._needs_reset = True
        # A restored cluster can give this worker's producer id to another producer.
        self._needs_producer = False
        # The task to which an exception belongs, if it belongs to one.
        self._current: RunningTask | None = None
        # The tasks that wait for slower ones.
        self._ahead: Collection[TaskId] = ()
        # The times of the first and the latest recovery since the last commit.
        self._failing: tuple[float, float] | None = None
        self._revocation: asyncio.Task[None] | None = None
        self._watermarks: WatermarkExchange | None = None
        self._handover: Handover | None = None
        self._batches_backlog = clients.environment.batches_backlog and settings.given.get("commit.interval.ms") is None
        has_poll_limit = any(name.endswith("max.poll.records") for name in settings.given)
        has_large_turns = clients.environment.batches_backlog and not has_poll_limit
        self._records_per_turn_max = _BACKLOG_RECORDS_PER_TURN_MAX if has_large_turns else _RECORDS_PER_TURN_MAX
        self._repartition_topics = {topic for part in self._subtopologies for topic in part.repartition_sources}
        self._cohort: CohortMember | None = None
        # When the running poll times out. None between polls.
        self._poll_ends_s: float | None = None
        self._has_urgent_input = False
        self._committed_s = 0.0
        self._is_writing = False
        self._open_commit: int | None = None
        self._global_warnings: set[str] = set()
        self._tasks: TaskSet
        self._restorer: ChangelogReader
        self._restoring: asyncio.Task[None]
        self._admin: AdminClient
        self._membership: Membership
        self._positions: PositionTopic
        self._history: HistoryGuard
        self._idle: IdleMode

    # Lifecycle

    async def run(self) -> None:
        """Process records until `stop`. Cancelling this closes the worker without a commit."""
        self._set_state(State.REBALANCING)
        async with AsyncExitStack() as stack:
            stack.enter_context(sharing_avoided_brokers())
            admin = await stack.enter_async_context(self._clients.admin())
            await self._start(stack, admin)
            self.has_started = True
            try:
                while not self._is_stopping:
                    await self._turn()
                await self._commit_finally()
            except Exception as error:
                self._set_state(State.PENDING_ERROR)
                await self._commit_healthy_tasks()
                if self._settings[UNCAUGHT_RESPONSE] == "shutdown_application" and not isinstance(error, ShutdownRequested):
                    await self._request_shutdown()
                if isinstance(error, BrokerError) and (explained := await self._writer.explain(error, admin)) is not error:
                    raise explained from error
                raise

    def stop(self) -> None:
        """Make `run` commit and return."""
        self._is_stopping = True

    def request_commit(self) -> None:
        """Commit at the end of the current turn, without waiting for `commit.interval.ms`."""
        self._commit_due_s = 0.0
        if self._cohort is not None and self._has_work():
            self._end_poll()

    async def _start(self, stack: AsyncExitStack, admin: AdminClient) -> None:
        """The stack closes the tasks, aborts the transaction, and only then leaves the group."""
        self._admin = self._writer.timestamp_correction.admin = admin
        watch = TableWatch(admin, self._clients.environment.now_ms, _warn_of_table)
        if tables := self.topology.table_topics():
            await watch.add_topics(tables, self.topology.cataloged_topics)
            self._spawn(stack, watch.run())
        if self.topology.global_stores:
            reader = await self._start_reader(stack, admin, "global")
            global_stores = GlobalStores(self._factory, admin, reader)
            stack.callback(global_stores.close)
            await self._while_healthy(global_stores.load())
            self._global_warnings = global_stores.missed_rows(watch)
            self._spawn(stack, global_stores.follow_new_partitions())
        topics = InternalTopics(admin, self._subtopologies, self._settings)
        if self._settings[GROUP_PROTOCOL].lower() == "streams":
            self._membership = StreamsMembership(self._clients, admin, topics, self, self.topology)
        else:
            self._membership = ClassicMembership(self._clients, admin, topics, self)
        self._writer.membership = self._membership
        stack.push_async_callback(self._membership.close)
        stack.push_async_callback(self._writer.close)
        self._restorer = reader = await self._start_reader(stack, admin, "restore")
        self._restoring = self._background[-1]
        worker_input = WorkerInput(self._membership.consumer, self._on_shared_input)
        has_state = any(part.stores for part in self._factory.parts.values() if not part.is_global)
        self._positions = PositionTopic(self._clients, admin, self._subtopologies, has_state=has_state)
        self._tasks = TaskSet(self._factory, self._clients, self._directory, reader, self._membership, watch, worker_input, self._positions)
        self._history = HistoryGuard(admin, self._membership, self._tasks.running, waits_for_replicas=self._clients.waits_for_replicas)
        self._idle = IdleMode(self._settings, self._membership.consumer, self._clock)
        if self.topology.bypassed_topics and self._settings.is_exactly_once:
            self._handover = Handover(self.topology.bypassed_topics, self._tasks, admin)
        stack.callback(self._close_tasks)
        stack.push_async_callback(self._cancel_revocation)
        stack.push_async_callback(self._stop_restoring)
        if self._subtopologies:
            await self._positions.check_start()
            await self._membership.start()
            await self._positions.open()
            await self._check_sinks(admin)
            if self._clients.environment.uses_threads:
                guard = StallGuard(self._clients, self._membership, self._interrupt)
                guard.start()
                stack.callback(guard.close)
        if (plan := self._factory.watermarks) is not None:
            self._watermarks = WatermarkExchange(plan, self._clients, admin, topics, self._membership, self._tasks)
            await self._watermarks.look_up_layout()
            self._spawn(stack, self._watermarks.run(self._idle))
        if (preloading := Preloading(self.topology, admin, topics, self._membership.consumer, self._tasks)).is_needed:
            self._spawn(stack, preloading.request_commits())
            self._spawn(stack, preloading.release_tasks())
        cohorts = self._clients.environment.cohorts
        if cohorts is not None:
            assert self._settings.is_exactly_once
            assert self._watermarks is None, "watermarks use the positions of the worker's own consumer"
            assert not preloading.is_needed, "preloading uses the positions of the worker's own consumer"
            self._cohort = await stack.enter_async_context(cohorts.joined(self._clients, self._accept_invitation))
        self._spawn(stack, self._history.run())
        self._spawn(stack, self._tasks.growth_guard.run(topics))
        self._spawn(stack, purge_repartition_topics(self._clients, admin, self._tasks))
        self._spawn(stack, remove_unused_state(self._clients, self._directory, self._tasks))

    async def _stop_restoring(self) -> None:
        """Wait for a restoration that is using the thread, so that closing the thread does not block."""
        if self.thread is not None:
            await _cancel(self._restoring)

    def _close_tasks(self) -> None:
        if self.thread is not None:
            self.thread.close()
        try:
            self._restorer.save_removed()
        finally:
            self._tasks.close()

    async def _check_sinks(self, admin: AdminClient) -> None:
        """A missing topic is not an error, because the broker may create it on the first write."""
        sinks = {topic for part in self._factory.parts.values() for topic in part.sink_topics} - self._repartition_topics
        await ensure_dead_letter_topic(admin, self._settings)
        if names := sorted(sinks | set(filter(None, [self._settings[DEAD_LETTER_TOPIC], self._settings[LATE_TOPIC]]))):
            for name, topic in (await admin.describe_topics(names)).topics.items():
                if not topic.partitions:
                    log.warning("an output topic does not exist; create it unless the broker does so automatically", extra={"topic": name})

    async def _start_reader(self, stack: AsyncExitStack, admin: AdminClient, role: str) -> ChangelogReader:
        consumer = await stack.enter_async_context(self._clients.changelog_consumer(role))
        reader = ChangelogReader(consumer, admin, self.counters, self._timeout_s, self._clients.environment.now_ms, self.thread)
        self._spawn(stack, reader.run())
        return reader

    def _spawn(self, stack: AsyncExitStack, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work, name=f"{self._clients.name} background")
        self._background.append(task)
        stack.push_async_callback(_cancel, task)

    async def _while_healthy(self, work: Coroutine[Any, Any, None]) -> None:
        """Wait for `work`, unless a background task fails first."""
        task = asyncio.create_task(work)
        try:
            await asyncio.wait([task, *self._background], return_when=asyncio.FIRST_COMPLETED)
            self._check_background()
            task.result()
        finally:
            await _cancel(task)

    def _check_background(self) -> None:
        for task in self._background:
            if task.done():
                task.result()

    async def _commit_finally(self) -> None:
        self._set_state(State.PENDING_SHUTDOWN)
        try:
            await _finish_running_calls(self._tasks.running.values())
            await self._poll_until_drained()
            if self._needs_reset or await self._commit(is_last=True):
                return
            reason = "the group is rebalancing, or its coordinator is not available"
        except (ClientError, PartitionCountUnknown) as error:
            if not _is_recoverable(error):
                raise
            reason = str(error)
        log.warning("the last commit failed; the records since the previous one will be processed again", extra={"reason": reason})

    async def _poll_until_drained(self) -> None:
        """Stay in the group while the last commit waits for async calls."""
        while not self._needs_reset and not self._prepare_commit():
            self._is_busy = False
            await self._poll()
            for task in self._tasks.running.values():
                self._tasks.limit_input(task)

    async def _commit_healthy_tasks(self) -> None:
        """Without a transaction, the output of the other tasks is already written, and each restart would repeat it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_FAILING_COMMIT_S):
                while (failed := self._current) is not None and not (self._needs_reset or self._settings.is_exactly_once):
                    self._current = None
                    # The first error is the one to report.
                    with suppress(Exception):
                        self._writer.discard_held(failed.state.changelogs)
                        self._tasks.stop([failed.id])
                        await self._commit()

    async def _request_shutdown(self) -> None:
        await self._stop_restoring()
        with suppress(Exception):
            self._close_tasks()
        await self._writer.close()
        try:
            async with asyncio.timeout(_SHUTDOWN_REQUEST_S):
                await self._membership.request_shutdown()
        except Exception as error:
            log.warning("the other instances could not be told to shut down", extra={"reason": repr(error), "help": "stop them yourself"})

    def _set_state(self, state: State) -> None:
        if state is not self._state:
            self._state = state
            self._on_state(state)

    # The main loop

    async def _turn(self) -> None:
        self._check_background()
        if not self._subtopologies:
            self._set_state(State.RUNNING)
            await asyncio.sleep(self._poll_s)
            return
        try:
            await self._poll()
            self._history.raise_finding()
            if self._needs_reset:
                await self._reset()
            if outdated := self._tasks.outdated():
                await self._commit_and_stop(outdated)
                return
            if not await self._is_assignment_confirmed():
                self.stop()
                return
            if self.thread is not None:
                await self.thread.until_idle()
                self._restorer.save_removed()
            self._tasks.reconcile()
            self._set_state(State.REBALANCING if self._membership.is_rebalancing or self._tasks.restoring else State.RUNNING)
            await self._process()
            if self._is_draining or self._is_commit_due():
                if self._prepare_commit():
                    await self._commit()
            elif self._watermarks is not None and (publishers := self._watermarks.due_publishers()) and self._prepare_commit():
                await self._commit(None if self._settings.is_exactly_once else publishers)
            elif self._cohort is not None:
                self._cohort.decline()
        except (ClientError, PartitionCountUnknown) as error:
            self._recover(error)
            await asyncio.sleep(_RETRY_S)

    async def _is_assignment_confirmed(self) -> bool:
        confirm = self._clients.environment.confirm_assignment
        while confirm is not None and self._confirmed_rebalances != (rebalances := self.counters.rebalances):
            if not await confirm():
                return False
            self._confirmed_rebalances = rebalances
        return True

    async def _poll(self) -> None:
        tasks, start_s = self._tasks, self._clock()
        self._writer.on_poll()
        if any(task.async_calls.is_pending for task in tasks.running.values()) and not self._is_busy:
            await _first_finished(tasks.running.values())
            self._is_busy = True
        try:
            await self._membership.step()
            timeout_s = self._poll_timeout_s()
            self._poll_ends_s = self._clock() + timeout_s
            count_max = self._records_per_turn if self._records_per_turn > _RECORDS_PER_TURN_MAX else None
            records = await self._membership.consumer.get_many(count_max, timeout_s=timeout_s)
        except ClientError as error:
            if not error.retriable:
                raise
            await asyncio.sleep(_RETRY_S)
        else:
            if self._cohort is not None:
                self._has_urgent_input = False
                records += tasks.input.take_shared()
                self._update_shared_fetch(self._cohort)
            tasks.add_records(records)
            self.counters.records_consumed += len(records)
            self._idle.note(is_active=self._state is not State.RUNNING or any(task.queues.count for task in tasks.running.values()))
        finally:
            self._poll_ends_s = None
        self.counters.poll_s += self._clock() - start_s

    def _poll_timeout_s(self) -> float:
        if self._is_busy or self._has_urgent_input:
            return 0.0
        if self._clients.environment.is_paused():
            return self._poll_s
        running = self._tasks.running.values()
        if self._tasks.restoring or any(task.queues.count for task in running):
            return min(self._poll_s, _SHORT_POLL_S)
        timeout_s = self._idle.poll_s
        if any(task.state.is_dirty for task in running) or self._tasks.input.has_shared_input:
            timeout_s = min(timeout_s, self._commit_due_s - self._clock())
        if running:
            due_ms = min(task.core.next_wall_clock_punctuation() for task in running)
            timeout_s = min(timeout_s, (due_ms - self._clients.environment.now_ms()) / 1_000)
        return max(timeout_s, 0.001)

    async def _process(self) -> None:
        waiting = await self._handover.waiting_tasks() if self._handover else ()
        start_s, now_ms, lags = self._working_clock(), self._clients.environment.now_ms(), cache(self._tasks.input.lag)
        count_max, largest = self._records_per_turn, 0
        self._is_busy = False
        # A join needs the event loop, and the guard cannot send heartbeats for a generation that the member has not seen.
        is_paused = self._clients.environment.is_paused() or (self._clock() < self._slow_until_s and self._membership.is_rebalancing)
        self._ahead = ahead = waiting if is_paused or self._watermarks is None else self._watermarks.prepare_turn()
        for task in list(self._tasks.running.values()):
            if is_paused:
                task.was_paused |= self._clients.environment.is_paused()
                self._tasks.limit_input(task)
                continue
            self._current, self._processing, batch_start_s = task, task, self._working_clock()
            is_waiting = self._is_draining or task.id in ahead
            batch = partial(self._process_batch, task, 0 if is_waiting else count_max, lambda partition: lags().get(partition), now_ms)
            count = 0
            if self.thread is None:
                count = batch()
            elif task.has_work(now_ms) or (self._handover and self._handover.has_records_of(task)):
                count = await self.thread.run(batch)
            self._tasks.limit_input(task)
            largest = max(largest, count)
            self._is_busy |= count > 0 and task.queues.count > 0
            self._processing, is_slow = None, self._working_clock() - batch_start_s > _SLOW_BATCH_S
            if is_slow:
                # The other tasks go first in the next turn.
                self._tasks.running[task.id] = self._tasks.running.pop(task.id)
                self._slow_until_s, is_paused = self._clock() + _SLOW_PERIOD_S, True
            await self._send_or_defer_output(task, is_slow)
        self._current = None
        elapsed_s = self._working_clock() - start_s
        self.counters.process_s += elapsed_s
        if elapsed_s > 2 * _TURN_S and largest:
            self._records_per_turn = max(int(largest * _TURN_S / elapsed_s), 1)
        elif elapsed_s < _TURN_S and largest >= min(count_max, _RECORDS_PER_TURN_MAX):
            self._records_per_turn = min(2 * count_max, self._records_per_turn_max)
        if largest:
            # Restoration and the producer need turns of the loop even if no task has output.
            await asyncio.sleep(0)

    def _process_batch(self, task: RunningTask, count_max: int, lag_of: Callable[[TopicPartition], int | None], now_ms: int) -> int:
        count = task.process(count_max, lag_of, now_ms)
        if not self._is_draining:
            task.punctuate()
        if self._handover:
            self._handover.deliver(task)
        return count

    def _working_clock(self) -> float:
        """This clock stops while the worker waits for the slices of other applications."""
        if self.thread is None:
            return self._clock()
        return self._clock() - self.thread.waited_s

    def _interrupt(self) -> None:
        if (task := self._processing) is not None:
            task.core.context.is_interrupted = True

    async def _send_or_defer_output(self, task: RunningTask, is_slow: bool) -> None:
        settings, context = self._settings, task.core.context
        is_deferring = self._defers_output or self._clock() < self._slow_until_s
        if settings.is_exactly_once and is_deferring:
            context.commit_requested |= is_slow or len(context.output) > _DEFERRED_RECORDS_MAX
            return
        await self._send_output(task)
        if is_slow:
            # Records would expire in the producer during further slow calls, and responses need several turns of the loop.
            await self._writer.wait_until_sent()
            await asyncio.sleep(_SHORT_POLL_S)

    async def _send_output(self, task: RunningTask) -> None:
        if (output := task.take_output(is_transactional=self._settings.is_exactly_once)) or self._handlers.dead_letters:
            if self._account is None:
                await self._writer.send(task.core.context, output)
            else:
                await self._send_in_parts(self._account.sharing, task, output)

    async def _send_in_parts(self, sharing: TimeSharing, task: RunningTask, output: list[OutputRecord]) -> None:
        """The producer encodes and compresses on the event loop, so each full part uses up the budget of one iteration."""
        for part, is_full in output_parts(output):
            await sharing.wait_for_loop()
            await self._writer.send(task.core.context, part)
            if is_full:
                sharing.use_up_loop_budget()

    # Commits

    def _is_commit_due(self) -> bool:
        overdue_s = self._clock() - self._commit_due_s
        is_postponed = self._batches_backlog and 0 <= overdue_s < _BACKLOG_DELAY_S and not self._ahead and self._has_backlog()
        return (overdue_s >= 0 and not is_postponed) or any(
            task.core.context.commit_requested or task.state.uncommitted_bytes > UNCOMMITTED_BYTES_MAX
            for task in self._tasks.running.values()
        )

    def _has_backlog(self) -> bool:
        if any(task.queues.count for task in self._tasks.running.values()):
            return True
        running = self._tasks.running_partitions
        return any(lag > _BACKLOG_OFFSETS and partition in running for partition, lag in self._tasks.input.lag().items())

    def _prepare_commit(self) -> bool:
        """Return False if the commit has to wait for async calls. Waiting inside the commit could exceed `max.poll.interval.ms`."""
        self._is_draining = False
        for task in self._tasks.running.values():
            if task.async_calls.may_delay_commits:
                self._current = task
                was_requested = task.core.context.commit_requested
                self._is_draining |= not task.prepare_flush(partial(self._advance_time, self._tasks.input.positions()))
                task.core.context.commit_requested |= was_requested
        self._current = None
        return not self._is_draining

    async def _commit(self, only: list[RunningTask] | None = None, *, is_last: bool = False) -> bool:
        """Return False if only the offsets of an at-least-once commit were not accepted. The tasks can then continue.

        Without a transaction, `only` selects the tasks that commit. `is_last` means that tasks will stop afterwards.
        """
        start_s, tasks = self._clock(), only or list(self._tasks.running.values())
        is_urgent = is_last or self._commit_due_s == 0 or any(task.core.context.commit_requested for task in tasks)
        if any(task.state.is_dirty for task in tasks) and not await self._with_coordinator(self._history.check()):
            return False
        await self._tasks.check_tombstones(tasks)
        await self._flush_tasks(tasks)
        await self._writer.forget_closed_guests()
        await self._writer.choose_timeout(is_long=any(task.core.has_long_flush for task in tasks))
        try:
            if self._cohort is None:
                offsets = await self._write_alone(tasks)
            else:
                offsets = await self._write_in_cohort(self._cohort, tasks, is_urgent=is_urgent)
            if offsets is None:
                return False
            has_local_writes = any(task.state.is_dirty and task.core.stores for task in tasks)
            await run_in(self.thread if has_local_writes else None, partial(_commit_locally, tasks, offsets))
        finally:
            self._open_commit = None
        await self._history.extend_histories(tasks, is_last=is_last)
        if only is None:
            self._commit_due_s = self._clock() + self._settings.commit_interval_ms / 1_000
        self.counters.commit_s += self._clock() - start_s
        await self._refresh_partition_counts()
        return True

    async def _flush_tasks(self, tasks: list[RunningTask]) -> None:
        ordered = sorted(tasks, key=is_sender, reverse=True) if self._handover else tasks
        if self.thread is None:
            advance_time = partial(self._advance_time, self._tasks.input.positions())
            for task in ordered:
                self._current = task
                await task.flush(advance_time)
                if self._handover:
                    self._handover.deliver(task)
        elif any(task.state.is_dirty for task in tasks):
            await self.thread.run(partial(self._flush_in_thread, ordered))
        self._current = None

    def _flush_in_thread(self, tasks: list[RunningTask]) -> None:
        """Such tasks have neither async operators nor watermarks."""
        for task in tasks:
            self._current = task
            if task.state.is_dirty:
                task.core.flush()
            if self._handover:
                self._handover.deliver(task)

    async def _write_alone(self, tasks: list[RunningTask]) -> dict[TopicPartition, OffsetAndMetadata] | None:
        """Commit the output and the offsets in Kafka. Return the changed offsets, or None if the commit has to be retried."""
        await self._send_all_output(tasks)
        offsets = await self._flush_output(tasks)
        if offsets or self._writer.has_written:
            if not await self._with_coordinator(self._history.check(self._writer.history)):
                return None
            await self._send_positions(offsets)
            await self._writer.flush()
            if self._settings.is_exactly_once:
                # Without offsets, the coordinator would not fence the output of punctuators on a member that it has evicted.
                await self._writer.commit_transaction(offsets or _committed_offsets(tasks), self._membership.identity)
            elif not await self._with_coordinator(self._membership.commit(offsets)):
                return None
            self._note_commit()
        return offsets

    async def _send_all_output(self, tasks: list[RunningTask]) -> None:
        for task in tasks:
            self._current = task
            await self._send_output(task)
            if task.core.has_long_flush:
                steps = (True for _ in task.core.long_flush())
                while await run_in(self.thread, partial(next, steps, False)):
                    await self._send_output(task)
                    await asyncio.sleep(0)
        self._current = None

    async def _flush_output(self, tasks: list[RunningTask]) -> dict[TopicPartition, OffsetAndMetadata]:
        """Wait until the output is written, and return the offsets that have changed."""
        written = await self._writer.flush() if self._writer.has_written else {}
        self._history.check_written(written)
        for task in self._tasks.running.values():
            task.on_flushed(written)
            task.core.context.offset_metadata.update(self._clients.environment.offset_values)
        self._tasks.count_skipped()
        self._open_commit = self.counters.commits
        positions = self._tasks.input.offsets_to_commit() if tasks else {}
        return {partition: offset for task in tasks for partition, offset in task.changed_offsets(positions).items()}

    async def _send_positions(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        await self._writer.send_positions(self._positions.records(offsets))

    def _note_commit(self) -> None:
        self._writer.has_written, self._failing = False, None
        self._committed_s = self._clock()
        self.counters.commits += 1

    def _advance_time(self, positions: dict[TopicPartition, int], task: RunningTask) -> None:
        if self._watermarks is not None and not self._clients.environment.is_paused():
            self._watermarks.advance(task, positions)

    async def _with_coordinator(self, request: Coroutine[Any, Any, None]) -> bool:
        """Return False if a step of an at-least-once commit has to be retried."""
        try:
            await request
        except ClientError as error:
            if self._settings.is_exactly_once or isinstance(error, WritesLost) or not _is_recoverable(error):
                raise
            self._commit_due_s = self._clock() + _RETRY_S
            self._note_failure(error)
            return False
        return True

    async def _commit_and_stop(self, task_ids: Collection[TaskId]) -> None:
        """If the commit fails, all tasks return to their last one, because they share the transaction."""
        try:
            if not self._needs_reset:
                await _finish_running_calls([task for task in self._tasks.running.values() if task.id in task_ids])
                if not await self._commit(is_last=True) and self._writer.has_unfenced_records:
                    raise LeaseRevoked
        except BaseException as error:
            self._recover(error)
        self._tasks.stop(task_ids)

    async def _refresh_partition_counts(self) -> None:
        for topic in self._factory.partition_counts:
            self._factory.partition_counts[topic] = await self._writer.partition_count(topic)

    # The cohort

    def _update_shared_fetch(self, cohort: CohortMember) -> None:
        fetch = cohort.fetch
        if fetch is None:
            self._tasks.input.stop_sharing()
        else:
            self._tasks.input.share(fetch, self._tasks.running_partitions)

    def _on_shared_input(self, subscription: Subscription) -> None:
        """A few source records can wait until the commit is due, which saves a turn and delays no result."""
        is_repartitioned = subscription.partition.topic in self._repartition_topics
        if subscription.has_ended or is_repartitioned or len(subscription.waiting) > _BACKLOG_OFFSETS:
            self._has_urgent_input = True
            self._end_poll()
        elif self._poll_ends_s is not None and self._poll_ends_s > self._commit_due_s + _SHORT_POLL_S:
            self._end_poll()

    def _end_poll(self) -> None:
        if self._poll_ends_s is not None:
            self._membership.consumer.end_poll()

    def _has_work(self) -> bool:
        return self._tasks.input.has_shared_input or any(task.state.is_dirty for task in self._tasks.running.values())

    def _accept_invitation(self) -> bool:
        """Another worker starts a shared commit. Return whether this one will take part."""
        now_s = self._clock()
        is_too_early = now_s - self._committed_s < _EARLY_COMMIT_SHARE * self._settings.commit_interval_ms / 1_000
        is_computing = self.thread is not None and self.thread.has_costly_call
        if is_too_early or is_computing or self._is_writing or not self._can_share() or not self._has_work() or self._has_backlog():
            return False
        self._commit_due_s = min(self._commit_due_s, now_s)
        self._end_poll()
        return True

    def _decline_invitation(self) -> None:
        """The cohort must not wait for a long call."""
        if self._cohort is not None:
            self._cohort.decline()

    def _can_share(self) -> bool:
        """A worker whose commit is likely to be rejected, or that already has an open transaction, commits alone."""
        membership = self._membership
        return not (self._is_stopping or self._writer.has_written or membership.is_rebalancing or membership.identity.is_lost)

    async def _write_in_cohort(
        self, cohort: CohortMember, tasks: list[RunningTask], *, is_urgent: bool
    ) -> dict[TopicPartition, OffsetAndMetadata] | None:
        """Like `_write_alone`, but share the transaction if the commit is small and can wait for the other workers."""
        outputs = [task.core.context.output for task in tasks]
        topics = set(map(itemgetter(0), chain.from_iterable(outputs)))
        is_small = sum(map(len, outputs)) <= SHARED_RECORDS_MAX and not any(task.core.has_long_flush for task in tasks)
        is_small = is_small and sum(map(size_bytes_of, outputs)) <= SHARED_BYTES_MAX
        is_dirty = any(task.state.is_dirty for task in tasks)
        self._is_writing = True
        try:
            if is_dirty and is_small and not is_urgent and self._can_share() and cohort.may_share(topics):
                share = Share(
                    rank=cohort.rank,
                    writer=self._writer,
                    history=self._history,
                    identity=self._membership.identity,
                    send_output=partial(self._send_all_output, tasks),
                    flush_output=partial(self._flush_output, tasks),
                    send_positions=self._send_positions,
                    committed=_committed_offsets(tasks),
                )
                if await cohort.commit(share):
                    self._note_commit()
                    return share.offsets
            cohort.decline()
            offsets = await self._write_alone(tasks)
            if offsets:
                cohort.on_committed(topics)
            return offsets
        finally:
            self._is_writing = False

    # Recovery

    def _recover(self, error: BaseException) -> None:
        """Stop all active tasks without a commit. Raise `error` unless starting them again can help."""
        self._needs_reset, self._is_busy, self._records_per_turn = True, False, 1
        self._current = None
        if self._cohort is not None:
            self._cohort.on_failure()
        if isinstance(error, SharedCommitFailed):
            self._needs_producer = True
        if isinstance(error, LogDiverged | WritesLost):
            self._needs_producer = True
            self._tasks.note_rewind(error)
        self._tasks.stop([*self._tasks.running, *self._tasks.restoring])
        if isinstance(error, BrokerError) and error.code == ErrorCode.INVALID_TIMESTAMP and not self._writer.limits_timestamps:
            self._writer.limit_timestamps()
        elif not _is_recoverable(error):
            raise error
        self._note_failure(error)
        self.counters.recoveries += 1
        log.warning(
            "the tasks return to their last commit",
            extra={
                "worker": self._clients.name,
                "reason": str(error),
                "help": "the work is repeated; if this recurs because operators are slow, raise transaction.timeout.ms",
            },
        )

    def _note_failure(self, error: BaseException) -> None:
        now_s = self._clock()
        first_s = now_s if self._failing is None or now_s - self._failing[1] > self._timeout_s + _FAILURE_GAP_S else self._failing[0]
        self._failing = first_s, now_s
        if now_s - first_s > self._timeout_s:
            raise FatalError(f"the tasks could not commit for {now_s - first_s:.0f} s (task.timeout.ms): {error}") from error

    async def _reset(self) -> None:
        await self._writer.reset(replaces_producer=self._needs_producer)
        self._needs_producer = False
        await self._refresh_partition_counts()
        if self._writer.limits_timestamps and self._factory.max_ahead_ms < 0:
            # A record with a wrong timestamp now fails at its source, where a handler can skip it before it advances time.
            sources = {topic for part in self._factory.parts.values() for topic in part.source_topics}
            self._factory.checked_topics = await checked_topics(self._admin, sources)
            self._factory.max_ahead_ms = BROKER_MAX_AHEAD_MS
        self._needs_reset = False
        self._commit_due_s = self._clock() + self._settings.commit_interval_ms / 1_000

    # TaskOwner

    def offset_sums(self) -> dict[TaskId, int]:
        return self._tasks.offset_sums()

    async def revoke(self, partitions: Collection[TopicPartition]) -> None:
        try:
            if revoked := [task.id for task in self._tasks.running.values() if not task.partitions.isdisjoint(partitions)]:
                self._revocation = asyncio.create_task(self._commit_and_stop(revoked), name=f"{self._clients.name} revocation")
                await asyncio.wait([self._revocation])
                if not self._revocation.cancelled():
                    self._revocation.result()
        finally:
            await self._cancel_revocation()
            if self._needs_reset:
                self._writer.abandon()
            self._tasks.give_up(partitions)

    async def _cancel_revocation(self) -> None:
        """A rebalance outlives a cancelled poll. Its commit must end before the tasks close, or it would cover work that they discard."""
        if self._revocation is not None:
            await _cancel(self._revocation)

    def lose_all(self) -> None:
        self.counters.evictions += 1
        if not self._settings.is_exactly_once and any(
            task.state.is_dirty and task.state.changelogs for task in self._tasks.running.values()
        ):
            log.warning("the worker lost its tasks before it could commit; with at_least_once, aggregates can count records twice")
        self._writer.abandon()
        self._needs_reset = self._needs_producer = True
        self._tasks.give_up(None)

    def assign(self, assignment: TaskAssignment) -> None:
        self.counters.rebalances += 1
        self._tasks.assign(assignment)
        self._idle.note(is_active=True)
        active, standby = (" ".join(map(str, sorted(tasks))) for tasks in (assignment.active, assignment.standby))
        log.info("received tasks", extra={"worker": self._clients.name, "active": active, "standby": standby})

    def on_partitions_added(self, partitions: Collection[TopicPartition]) -> None:
        self._tasks.pause_new(partitions)

    # For queries and metrics

    def status(self) -> WorkerStatus:
        """A snapshot of the worker."""
        tasks = self._tasks.status() if self.has_started else []
        return WorkerStatus(
            number=self._clients.worker_number,
            state=self._state,
            counters=copy(self.counters),
            tasks=tasks,
            assignment=self.assignment,
            warnings=self._tasks.warnings() | self._global_warnings if self.has_started else (),
        )

    def positions(self) -> PartPositions:
        """The next offsets of the tasks that should be making progress."""
        if not self.has_started or self._clients.environment.is_paused():
            return {}
        return {f"task {task_id}": offsets for task_id, offsets in self._tasks.positions().items() if task_id not in self._ahead}

    @property
    def assignment(self) -> TaskAssignment:
        """The tasks of this worker, and the partitions of all instances with an endpoint."""
        return self._tasks.assignment if self.has_started else TaskAssignment()

    def local_stores(self, name: str, *, include_stale: bool = False) -> dict[int, StateStore]:
        """This worker's instances of a store, by partition; a global store is partition 0. They are valid only until the next `await`.

        With `include_stale`, standbys and restoring tasks count too. A running task's store includes updates that are not committed.
        """
        if name in self._factory.global_stores:
            return {0: self._factory.global_stores[name]}
        states = self._tasks.states.items() if self.has_started else ()
        usable = ((task_id, state) for task_id, state in states if task_id in self._tasks.running or (include_stale and state.is_open))
        return {task_id.partition: state.core.stores[name] for task_id, state in usable if name in state.core.stores}

    def open_commit(self) -> int | None:
        """The number of a commit that Kafka may have completed, although the stores do not show it yet."""
        return self._open_commit

    def offset_values(self) -> dict[TopicPartition, dict[str, int]]:
        """The values that the running tasks have committed with their offsets. The caller must not modify them."""
        tasks = self._tasks.running.values() if self.has_started else ()
        return {partition: task.committed_values for task in tasks for partition in task.partitions}

    def mark_dirty(self, store: str) -> None:
        """Make the next commit save what a caller has written to the backends of a store."""
        for task in self._tasks.running.values():
            task.state.is_dirty |= store in task.core.stores

    def local_snapshots(self, store: str) -> dict[int, Snapshots]:
        """The snapshots of the running tasks that have a store, by partition."""
        running = self._tasks.running.values() if self.has_started else ()
        return {task.id.partition: task.state.snapshots for task in running if task.state.snapshots and store in task.core.stores}


def _warn_of_table(reason: str) -> None:
    log.warning("the topic of a table may be incomplete", extra={"reason": reason})


def _commit_locally(tasks: Collection[RunningTask], offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
    for task in tasks:
        task.on_committed(offsets)


def _committed_offsets(tasks: Collection[RunningTask]) -> dict[TopicPartition, OffsetAndMetadata]:
    return {partition: offset for task in tasks for partition, offset in task.committed.items()}


def _is_recoverable(error: BaseException) -> bool:
    if isinstance(error, Fenced | CommitFailed | SharedCommitFailed | LogDiverged | WritesLost | LeaseRevoked | PartitionCountUnknown):
        return True
    return isinstance(error, ClientError) and (error.retriable or (isinstance(error, BrokerError) and error.code in _RECOVERABLE))


async def _first_finished(tasks: Collection[RunningTask]) -> None:
    await first_of([signal for task in tasks for signal in task.async_calls.signals], _SHORT_POLL_S)


async def _finish_running_calls(tasks: Collection[RunningTask]) -> None:
    """Call this before the last commit of tasks, so that their next owner does not repeat the calls that have started."""
    for task in tasks:
        task.async_calls.halt()
    for task in list(tasks):
        await task.async_calls.finish_running()


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
