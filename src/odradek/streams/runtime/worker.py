"""One member of the application's group, the counterpart of a Java stream thread: it polls, processes, and commits.

All tasks of a worker commit together. If that fails in a way that can be retried, or the worker is fenced, they all return to their last
commit: the transaction is aborted, the stores roll back, and reading continues at the committed offsets.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from contextlib import AsyncExitStack, suppress
from copy import copy
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client import AdminClient, BrokerError, ClientError, OperationTimedOut, TopicPartition
from odradek.client.connection.avoided_brokers import sharing_avoided_brokers
from odradek.services.core.progress import PartPositions
from odradek.services.upstream.table_watch import TableWatch
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.errors import MisplacedKey
from odradek.streams.processors.pacer import Pacer
from odradek.streams.runtime.background_tasks import BackgroundTasks, cancel_and_wait
from odradek.streams.runtime.checks.access_check import check_topic_access
from odradek.streams.runtime.checks.history_guard import HistoryGuard
from odradek.streams.runtime.checks.sink_check import check_sinks, create_table_outputs
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.cohort import CohortMember
from odradek.streams.runtime.commits.cohort_commits import CohortCommits
from odradek.streams.runtime.commits.committer import Committer
from odradek.streams.runtime.commits.failures import RETRY_S, FailureTimer, is_recoverable, is_rewind
from odradek.streams.runtime.commits.guarantees import AtLeastOnce, ExactlyOnce, Guarantee
from odradek.streams.runtime.commits.schedule import CommitSchedule
from odradek.streams.runtime.commits.steps import CommitSteps
from odradek.streams.runtime.current_task import CurrentTask
from odradek.streams.runtime.error_handling import ErrorHandlers
from odradek.streams.runtime.group.classic_membership import ClassicMembership
from odradek.streams.runtime.group.membership import Membership, ShutdownRequested, TaskAssignment
from odradek.streams.runtime.group.stall_guard import StallGuard
from odradek.streams.runtime.group.streams_membership import StreamsMembership
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.group.write_lease import LeaseRevoked
from odradek.streams.runtime.handover import Handover
from odradek.streams.runtime.housekeeping import purge_repartition_topics, remove_unused_state
from odradek.streams.runtime.idle_mode import IdleMode
from odradek.streams.runtime.input_delay import InputDelay
from odradek.streams.runtime.internal_topics import InternalTopics
from odradek.streams.runtime.poller import Poller
from odradek.streams.runtime.positions.position_topic import PositionTopic
from odradek.streams.runtime.preloading import Preloading
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.shared_commit import SharedCommitFailed
from odradek.streams.runtime.state.changelog_reader import ChangelogReader
from odradek.streams.runtime.state.global_stores import GlobalStores
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.state.window_changelogs import purge_window_changelogs
from odradek.streams.runtime.status import State, WorkerCounters, WorkerStatus
from odradek.streams.runtime.task_factory import PartitionCountUnknown, TaskFactory
from odradek.streams.runtime.task_output import TaskOutput
from odradek.streams.runtime.task_processor import TaskProcessor
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.runtime.task_thread import TaskThread
from odradek.streams.runtime.watermark_exchange import WatermarkExchange
from odradek.streams.runtime.worker_input import WorkerInput
from odradek.streams.runtime.worker_stores import WorkerStores
from odradek.streams.settings import AT_LEAST_ONCE_REMEDY, GROUP_PROTOCOL, POLL_MS, TASK_TIMEOUT_MS, UNCAUGHT_RESPONSE
from odradek.streams.topology.topology import Topology

log = logging.getLogger("odradek.streams")

_SHUTDOWN_REQUEST_S: Final = 60.0
_FAILING_COMMIT_S: Final = 10.0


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
        handlers = ErrorHandlers(settings, counters)
        account = clients.environment.time_account
        self.thread = None if account is None else TaskThread(account, f"{clients.name} tasks", self._decline_invitation)
        self._factory = TaskFactory(topology, clients, directory, handlers, self.thread or Pacer())
        self._subtopologies = subtopology_topics(topology, settings)
        changelogs = {topology.changelog_topic(name): spec for name, spec in topology.stores.items() if topology.is_logged(name)}
        self._writer = RecordWriter(clients, handlers, counters, changelogs)
        self._factory.on_future_input = self._writer.timestamp_correction.on_future_input
        self._current = CurrentTask()
        sharing = None if account is None else account.sharing
        self._output = TaskOutput(self._writer, handlers, self._current, self.thread, sharing, is_transactional=settings.is_exactly_once)
        self._clock = asyncio.get_running_loop().time
        self._poll_s = settings[POLL_MS] / 1_000
        self._timeout_s = settings[TASK_TIMEOUT_MS] / 1_000
        self._failures = FailureTimer(self._timeout_s)
        self._background = BackgroundTasks(clients.name)
        self._state = State.CREATED
        self._confirmed_rebalances = 0
        self._is_stopping = False
        self._needs_reset = True
        # A restored cluster can give this worker's producer id to another producer.
        self._needs_producer = False
        self._revocation: asyncio.Task[None] | None = None
        self._watermarks: WatermarkExchange | None = None
        self._repartition_topics = {topic for part in self._subtopologies for topic in part.repartition_sources}
        self._cohort: CohortMember | None = None
        self._global_warnings: set[str] = set()
        self.stores = WorkerStores(self._factory, lambda: self._tasks if self.has_started else None, self.request_commit)
        self._tasks: TaskSet
        self._restorer: ChangelogReader
        self._restoring: asyncio.Task[None]
        self._admin: AdminClient
        self._membership: Membership
        self._history: HistoryGuard
        self._idle: IdleMode
        self._processor: TaskProcessor
        self._schedule: CommitSchedule
        self._committer: Committer
        self._poller: Poller
        # Set only in a cohort.
        self._cohort_commits: CohortCommits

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
            except MisplacedKey:
                raise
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
        if not self.has_started:
            return
        self._schedule.request()
        if self._cohort is not None and self._schedule.has_work():
            self._poller.end_poll()

    async def _start(self, stack: AsyncExitStack, admin: AdminClient) -> None:
        """The stack closes the tasks, aborts the transaction, and only then leaves the group."""
        self._admin = self._writer.timestamp_correction.admin = admin
        watch = TableWatch(admin, self._clients.environment.now_ms, _warn_of_table)
        if tables := self.topology.table_topics():
            await watch.add_topics(tables, self.topology.cataloged_topics)
            self._background.spawn(stack, watch.run())
        if self.topology.global_stores:
            reader, _ = await self._start_reader(stack, admin, "global")
            global_stores = GlobalStores(self._factory, admin, reader)
            stack.callback(global_stores.close)
            await self._background.while_healthy(global_stores.load())
            self._global_warnings = global_stores.missed_rows(watch)
            self._background.spawn(stack, global_stores.follow_new_partitions())
        topics = InternalTopics(admin, self._subtopologies, self._settings)
        if self._settings[GROUP_PROTOCOL].lower() == "streams":
            self._membership = StreamsMembership(self._clients, admin, topics, self, self.topology)
        else:
            self._membership = ClassicMembership(self._clients, admin, topics, self)
        self._writer.membership = self._membership
        stack.push_async_callback(self._membership.close)
        stack.push_async_callback(self._writer.close)
        reader, self._restoring = await self._start_reader(stack, admin, "restore")
        self._restorer = reader
        worker_input = WorkerInput(self._membership.consumer, lambda subscription: self._poller.on_shared_input(subscription))
        has_state = any(part.stores for part in self._factory.parts.values() if not part.is_global)
        positions = PositionTopic(self._clients, admin, self._subtopologies, has_state=has_state)
        self._tasks = TaskSet(self._factory, self._clients, self._directory, reader, self._membership, watch, worker_input, positions)
        self._history = HistoryGuard(admin, self._membership, self._tasks.running, waits_for_replicas=self._clients.waits_for_replicas)
        self._idle = IdleMode(self._settings, self._membership.consumer, self._clock)
        handover = None
        if self.topology.bypassed_topics and self._settings.is_exactly_once:
            handover = Handover(self.topology.bypassed_topics, self._tasks, admin)
        stack.callback(self._close_tasks)
        stack.push_async_callback(self._cancel_revocation)
        stack.push_async_callback(self._stop_restoring)
        if self._subtopologies:
            await positions.check_start()
            if self._clients.environment.compares_program:
                await self._check_access(admin)
            await self._membership.start()
            await positions.open()
            if self._clients.environment.compares_program:
                await create_table_outputs(admin, self._settings, self.topology)
            await check_sinks(admin, self._settings, self.topology)
            if self._clients.environment.uses_threads:
                guard = StallGuard(self._clients, self._membership, self._current.interrupt)
                guard.start()
                stack.callback(guard.close)
        if (plan := self._factory.watermarks) is not None:
            self._watermarks = WatermarkExchange(plan, self._clients, admin, topics, self._membership, self._tasks)
            await self._watermarks.look_up_layout()
            self._background.spawn(stack, self._watermarks.run(self._idle))
        if (preloading := Preloading(self.topology, admin, topics, self._membership.consumer, self._tasks)).is_needed:
            self._background.spawn(stack, preloading.request_commits())
            self._background.spawn(stack, preloading.release_tasks())
        self._processor = TaskProcessor(
            settings=self._settings,
            environment=self._clients.environment,
            tasks=self._tasks,
            output=self._output,
            current=self._current,
            thread=self.thread,
            membership=self._membership,
            handover=handover,
            watermarks=self._watermarks,
            counters=self.counters,
            has_snapshots=any(spec.has_snapshots for spec in self.topology.stores.values()),
        )
        cohorts = self._clients.environment.cohorts
        if cohorts is not None:
            assert self._settings.is_exactly_once
            assert self._watermarks is None, "watermarks use the positions of the worker's own consumer"
            assert not preloading.is_needed, "preloading uses the positions of the worker's own consumer"
            self._cohort = await stack.enter_async_context(cohorts.joined(self._clients, self._accept_invitation))
        self._build_committer(positions)
        # The functions of other applications can have effects before the commit.
        may_delay_input = self._clients.environment.batches_backlog and self._settings.is_exactly_once
        self._poller = Poller(
            environment=self._clients.environment,
            poll_s=self._poll_s,
            membership=self._membership,
            tasks=self._tasks,
            processor=self._processor,
            schedule=self._schedule,
            writer=self._writer,
            idle=self._idle,
            delay=InputDelay(self._schedule, self.counters) if may_delay_input else None,
            cohort=self._cohort,
            repartition_topics=self._repartition_topics,
            block_topics=self.topology.raw_input_topics(),
            counters=self.counters,
        )
        self._background.spawn(stack, self._history.run())
        self._background.spawn(stack, self._tasks.growth_guard.run(topics))
        self._background.spawn(stack, purge_repartition_topics(self._clients, admin, self._tasks))
        if any(spec.has_expiring_changelog for spec in self.topology.stores.values()):
            self._background.spawn(stack, purge_window_changelogs(self._clients, admin, lambda: self._tasks.running.values()))
        self._background.spawn(stack, remove_unused_state(self._clients, self._directory, self._tasks))

    async def _check_access(self, admin: AdminClient) -> None:
        """A worker that cannot commit must not join the group, where it would take tasks from the others."""
        await check_topic_access(admin, self.topology, self._settings)
        try:
            if self._settings.is_exactly_once:
                await self._writer.start()
        except OperationTimedOut as error:
            raise OperationTimedOut(
                f"transactions are not available: {error}. A cluster with fewer than three brokers needs lower values of "
                f"transaction.state.log.replication.factor and transaction.state.log.min.isr. {AT_LEAST_ONCE_REMEDY}"
            ) from error

    def _build_committer(self, positions: PositionTopic) -> None:
        settings, environment = self._settings, self._clients.environment
        writer, history, membership = self._writer, self._history, self._membership
        batches_backlog = environment.batches_backlog and settings.given.get("commit.interval.ms") is None
        self._schedule = CommitSchedule(self._tasks, settings.commit_interval_ms / 1_000, batches_backlog=batches_backlog)
        steps = CommitSteps(
            tasks=self._tasks,
            output=self._output,
            writer=writer,
            history=history,
            positions=positions,
            offset_values=environment.offset_values,
            schedule=self._schedule,
            failures=self._failures,
            counters=self.counters,
        )
        guarantee: Guarantee
        if self._cohort is not None:
            guarantee = self._cohort_commits = CohortCommits(steps, writer, history, membership, self._cohort, lambda: self._is_stopping)
        elif settings.is_exactly_once:
            guarantee = ExactlyOnce(steps, writer, history, membership)
        else:
            guarantee = AtLeastOnce(steps, writer, history, membership, self._schedule, self._failures)
        self._committer = Committer(
            guarantee=guarantee,
            steps=steps,
            schedule=self._schedule,
            tasks=self._tasks,
            flush_tasks=self._processor.flush,
            thread=self.thread,
            writer=writer,
            history=history,
            partition_counts=self._factory.partition_counts,
            counters=self.counters,
            before_local_commit=environment.before_local_commit,
        )

    async def _stop_restoring(self) -> None:
        """Wait for a restoration that is using the thread, so that closing the thread does not block."""
        if self.thread is not None:
            await cancel_and_wait(self._restoring)

    def _close_tasks(self) -> None:
        if self.thread is not None:
            self.thread.close()
        try:
            self._restorer.save_removed()
        finally:
            self._tasks.close()

    async def _start_reader(self, stack: AsyncExitStack, admin: AdminClient, role: str) -> tuple[ChangelogReader, asyncio.Task[None]]:
        consumer = await stack.enter_async_context(self._clients.changelog_consumer(role))
        reader = ChangelogReader(consumer, admin, self.counters, self._timeout_s, self._clients.environment.now_ms, self.thread)
        return reader, self._background.spawn(stack, reader.run())

    async def _commit_finally(self) -> None:
        self._set_state(State.PENDING_SHUTDOWN)
        try:
            await _finish_running_calls(self._tasks.running.values())
            await self._poll_until_drained()
            if self._needs_reset or await self._committer.commit(is_last=True):
                return
            reason = "the group is rebalancing, or its coordinator is not available"
        except (ClientError, PartitionCountUnknown) as error:
            if not is_recoverable(error):
                raise
            reason = str(error)
        log.warning("the last commit failed; the records since the previous one will be processed again", extra={"reason": reason})

    async def _poll_until_drained(self) -> None:
        """Stay in the group while the last commit waits for async calls."""
        while not self._needs_reset and not self._processor.prepare_flush():
            self._processor.is_busy = False
            await self._poller.poll(is_running=self._state is State.RUNNING)
            for task in self._tasks.running.values():
                self._tasks.limit_input(task)

    async def _commit_healthy_tasks(self) -> None:
        """Without a transaction, the output of the other tasks is already written, and each restart would repeat it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_FAILING_COMMIT_S):
                while (failed := self._current.task) is not None and not (self._needs_reset or self._settings.is_exactly_once):
                    self._current.task = None
                    # The first error is the one to report.
                    with suppress(Exception):
                        self._writer.discard_held(failed.state.changelogs)
                        self._tasks.stop([failed.id])
                        await self._committer.commit()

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
        self._background.raise_failure()
        if not self._subtopologies:
            self._set_state(State.RUNNING)
            await asyncio.sleep(self._poll_s)
            return
        try:
            await self._poller.poll(is_running=self._state is State.RUNNING)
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
            await self._processor.process(is_commit_due=self._schedule.is_due_without_backlog())
            if self._processor.flushed_s is not None:
                await self._committer.commit(start_s=self._processor.flushed_s)
            elif self._processor.is_draining or self._schedule.is_due(has_waiting_tasks=bool(self._processor.ahead)):
                if self._processor.prepare_flush():
                    await self._committer.commit()
            elif self._watermarks is not None and (publishers := self._watermarks.due_publishers()) and self._processor.prepare_flush():
                await self._committer.commit(None if self._settings.is_exactly_once else publishers)
            elif self._cohort is not None:
                self._cohort.decline()
        except (ClientError, PartitionCountUnknown) as error:
            self._recover(error)
            await asyncio.sleep(RETRY_S)

    async def _is_assignment_confirmed(self) -> bool:
        confirm = self._clients.environment.confirm_assignment
        while confirm is not None and self._confirmed_rebalances != (rebalances := self.counters.rebalances):
            if not await confirm():
                return False
            self._confirmed_rebalances = rebalances
        return True

    async def _commit_and_stop(self, task_ids: Collection[TaskId]) -> None:
        """If the commit fails, all tasks return to their last one, because they share the transaction."""
        try:
            if not self._needs_reset:
                await _finish_running_calls([task for task in self._tasks.running.values() if task.id in task_ids])
                if not await self._committer.commit(is_last=True) and self._writer.has_unfenced_records:
                    raise LeaseRevoked
        except BaseException as error:
            self._recover(error)
        self._tasks.stop(task_ids)

    # The cohort

    def _accept_invitation(self) -> bool:
        """Another worker starts a shared commit. Return whether this one will take part."""
        now_s = self._clock()
        is_computing = self.thread is not None and self.thread.has_costly_call
        if self._schedule.is_too_early(now_s) or is_computing or not self._cohort_commits.can_join():
            return False
        if not self._schedule.has_work() or self._schedule.has_backlog():
            return False
        self._schedule.bring_forward(now_s)
        self._poller.end_poll()
        return True

    def _decline_invitation(self) -> None:
        """The cohort must not wait for a long call."""
        if self._cohort is not None:
            self._cohort.decline()

    # Recovery

    def _recover(self, error: BaseException) -> None:
        """Stop all active tasks without a commit. Raise `error` unless starting them again can help."""
        self._needs_reset = True
        self._processor.on_failure()
        if self._cohort is not None:
            self._cohort.on_failure()
        if isinstance(error, SharedCommitFailed):
            self._needs_producer = True
        if is_rewind(error):
            self._needs_producer = True
            self._tasks.note_rewind(error)
        self._tasks.stop([*self._tasks.running, *self._tasks.restoring])
        if isinstance(error, BrokerError) and error.code == ErrorCode.INVALID_TIMESTAMP and not self._writer.limits_timestamps:
            self._writer.limit_timestamps()
        elif not is_recoverable(error):
            raise error
        self._failures.on_failure(error)
        self.counters.recoveries += 1
        log.warning(
            "the tasks return to their last commit",
            extra={
                "worker": self._clients.name,
                "reason": str(error),
                "help": "the work is repeated; if this recurs because operators are slow, raise transaction.timeout.ms",
            },
        )

    async def _reset(self) -> None:
        await self._writer.reset(replaces_producer=self._needs_producer)
        self._needs_producer = False
        await self._committer.refresh_partition_counts()
        if self._writer.limits_timestamps:
            await self._factory.limit_timestamps(self._admin)
        self._needs_reset = False
        self._schedule.start_interval()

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
            await cancel_and_wait(self._revocation)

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
            faults=self._tasks.faults() if self.has_started else (),
            warnings=self._tasks.warnings() | self._global_warnings if self.has_started else (),
        )

    def positions(self) -> PartPositions:
        """The next offsets of the tasks that should be making progress."""
        if not self.has_started or self._clients.environment.is_paused():
            return {}
        return {f"task {task_id}": offsets for task_id, offsets in self._tasks.positions().items() if task_id not in self._processor.ahead}

    @property
    def assignment(self) -> TaskAssignment:
        """The tasks of this worker, and the partitions of all instances with an endpoint."""
        return self._tasks.assignment if self.has_started else TaskAssignment()

    def open_commit(self) -> int | None:
        """The number of a commit that Kafka may have completed, although the stores do not show it yet."""
        return self._committer.open_commit if self.has_started else None

    def offset_values(self) -> dict[TopicPartition, dict[str, int]]:
        """The values that the running tasks have committed with their offsets. The caller must not modify them."""
        tasks = self._tasks.running.values() if self.has_started else ()
        return {partition: task.committed_values for task in tasks for partition in task.partitions}


def _warn_of_table(reason: str) -> None:
    log.warning("the topic of a table may be incomplete", extra={"reason": reason})


async def _finish_running_calls(tasks: Collection[RunningTask]) -> None:
    """Call this before the last commit of tasks, so that their next owner does not repeat the calls that have started."""
    for task in tasks:
        task.async_calls.halt()
    for task in list(tasks):
        await task.async_calls.finish_running()
