"""The tasks of one worker, and their way from an assignment through restoration to running.

Rebalance callbacks only stop tasks and record the assignment. `reconcile`, which the worker calls between polls, does the rest. An input
partition stays paused until its task runs.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Final, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import ConsumerRecord, NoOffset, OffsetAndMetadata, TopicPartition
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.config.group.offset_reset import duration_ms
from odradek.services.core.completeness import Cause
from odradek.services.upstream.table_watch import TableWatch
from odradek.streams.assignment.partitions import AssignmentError
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.assignment.user_data import RUNNING
from odradek.streams.edits.deployed import REBUILDING
from odradek.streams.edits.holders import list_holders
from odradek.streams.runtime.checks.growth_guard import GrowthGuard
from odradek.streams.runtime.checks.partitioner_check import PartitionerCheck
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.fault_log import StateFault
from odradek.streams.runtime.group.membership import Membership, TaskAssignment
from odradek.streams.runtime.internal_topics import report_incompatibility
from odradek.streams.runtime.positions.offset_metadata import FIRST_COUNT, GIVEN_START, SKIPPED, decode_offset_metadata
from odradek.streams.runtime.positions.position_topic import PositionTopic
from odradek.streams.runtime.positions.saved_positions import input_deleted
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.state.changelog_reader import ChangelogReader, Replica
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.state.store_manifests import update_manifests
from odradek.streams.runtime.state.task_state import TaskState
from odradek.streams.runtime.status import TaskStatus
from odradek.streams.runtime.task_factory import TaskFactory
from odradek.streams.runtime.worker_input import WorkerInput
from odradek.streams.settings import ADDITIONAL_RETENTION_MS, BUFFERED_RECORDS, MAX_TASK_IDLE_MS
from odradek.streams.stores.signatures import update_session_gaps, update_signatures
from odradek.streams.watermarks.plan import metadata_key
from odradek.streams.watermarks.task_progress import TaskProgress

log = logging.getLogger("odradek.streams")

_REPEATED: Final = "Aggregates can count them twice, and tables can keep stale rows; processing.guarantee=exactly_once_v2 prevents that"
_RECOMPUTE_HELP: Final = "reset the application to compute the results again"


@final
class TaskSet:
    """Each task in `states` is running, restoring, a standby, or stopped until the next `reconcile`."""

    def __init__(
        self,
        factory: TaskFactory,
        clients: Clients,
        directory: StateDirectory,
        reader: ChangelogReader,
        membership: Membership,
        completeness: TableWatch,
        worker_input: WorkerInput,
        positions: PositionTopic,
    ) -> None:
        self.input = worker_input
        self.assignment = TaskAssignment()
        self.states: dict[TaskId, TaskState] = {}
        self.running: dict[TaskId, RunningTask] = {}
        self.restoring: dict[TaskId, Replica] = {}
        self.standbys: dict[TaskId, Replica] = {}
        self._factory = factory
        self._clients = clients
        self._directory = directory
        self._reader = reader
        self._membership = membership
        self._positions = positions
        self._completeness, self._reads_tables = completeness, bool(factory.topology.table_topics())
        self._consumer = membership.consumer
        self._history = self._consumer.track_history()
        # For partitions whose tasks were stopped by a rewind: the commit at that time, and the divergence of the input if it has one.
        self._commits_before_rewind: dict[TopicPartition, OffsetAndMetadata | None] = {}
        self._divergences: dict[TopicPartition, LogDiverged] = {}
        self._warnings: set[str] = set()
        self._buffered_max = clients.settings[BUFFERED_RECORDS]
        self._task_of: dict[TopicPartition, RunningTask] = {}
        # Where reading started in partitions without a committed offset, so that a recovery returns to the same record.
        self._start_offsets: dict[TopicPartition, int] = {}
        # The partition counts at the application's first start, of the topics that it does not read from the beginning.
        self._first_counts: dict[str, int] = {}
        self._is_changed = False
        self._holders = list_holders(factory.topology, clients.settings, is_detailed=clients.environment.compares_program)
        self._partitioner_check = PartitionerCheck(factory.topology, self._consumer, clients.environment.fault_log)
        self.growth_guard = GrowthGuard(
            factory.topology, self.running, self._partitioner_check.sample, is_exactly_once=clients.settings.is_exactly_once
        )
        if not clients.waits_for_replicas:
            self._warnings.add("acks is not all, so results and state can be lost without notice; remove the setting")
            log.warning(
                "acks is not all, so a leader change or a restore can lose results and state",
                extra={"worker": clients.name, "help": "remove the acks setting, because such a loss is not detected"},
            )

    # Rebalances

    def assign(self, assignment: TaskAssignment) -> None:
        """Record the assignment. Raises AssignmentError if it does not fit this instance's topology."""
        for task_id, partitions in (*assignment.active.items(), *assignment.standby.items()):
            part = self._factory.parts.get(task_id.subtopology)
            if part is None or part.is_global or not all(part.source_for(one.topic, self._factory.topology) for one in partitions):
                raise AssignmentError(
                    f"the group assigned task {task_id} with {', '.join(map(str, sorted(partitions)))}, which this topology does not "
                    "have; all instances of an application must run the same topology, so stop the old ones before starting a new one"
                )
        for task_id in [one for one in self.restoring if assignment.active.get(one) != self.assignment.active.get(one)]:
            self._reader.remove(self.restoring.pop(task_id))
        self.assignment, self._is_changed = assignment, True

    def pause_new(self, partitions: Collection[TopicPartition]) -> None:
        """The seek keeps the consumer from looking up positions. Each task sets its own when it starts."""
        self.input.pause(partitions)
        for partition in partitions:
            self._consumer.seek(partition, 0)

    def give_up(self, partitions: Collection[TopicPartition] | None) -> None:
        """Stop the active tasks that read these partitions, or all. What they have not committed is discarded."""
        active = self.assignment.active
        kept = {task_id: inputs for task_id, inputs in active.items() if partitions is not None and inputs.isdisjoint(partitions)}
        self.assignment = replace(self.assignment, active=kept)
        self._start_offsets = {
            one: offset for one, offset in self._start_offsets.items() if partitions is not None and one not in partitions
        }
        self.stop([task_id for task_id in active if task_id not in kept])

    def stop(self, task_ids: Iterable[TaskId]) -> None:
        """Return active tasks to their last commit. Those that are still assigned are restored and started again."""
        self._is_changed = True
        with ExitStack() as stack:
            for task_id in list(task_ids):
                if (replica := self.restoring.pop(task_id, None)) is not None:
                    stack.callback(self._reader.remove, replica)
                if (task := self.running.pop(task_id, None)) is not None:
                    stack.callback(task.stop)
                    self.input.stop(task.partitions)
                    for partition in task.partitions:
                        del self._task_of[partition]

    def note_rewind(self, error: Exception) -> None:
        """Call this before the tasks are stopped because a log has lost records."""
        self._commits_before_rewind |= {one: task.committed.get(one) for one, task in self._task_of.items()}
        if isinstance(error, LogDiverged) and error.partition in self._task_of:
            self._divergences[error.partition] = error

    def outdated(self) -> list[TaskId]:
        """The running tasks that have gained input partitions. They have to commit and start again."""
        active = self.assignment.active
        return [one for one, task in self.running.items() if active.get(one) != task.partitions] if self._is_changed else []

    def offset_sums(self) -> dict[TaskId, int]:
        """See `TaskOwner.offset_sums`. A directory that another worker holds is reported by that worker."""
        sums = {task_id: self._stored_sum(task_id) for task_id in self._directory.stored_tasks() if task_id not in self.states}
        for task_id, state in self.states.items():
            if state.changelogs:
                sums[task_id] = RUNNING if task_id in self.running else sum(state.positions.values())
        return {task_id: total for task_id, total in sums.items() if total or task_id in self.states}

    def _stored_sum(self, task_id: TaskId) -> int:
        part = self._factory.parts.get(task_id.subtopology)
        if part is None or part.is_global:
            return 0
        inputs = [TopicPartition(topic, task_id.partition) for topic in part.source_topics]
        return sum(self._factory.task_state(task_id, inputs).stored_positions().values())

    # Between polls

    def reconcile(self) -> None:
        """Close, restore and start tasks as the assignment requires."""
        if self._is_changed:
            self._is_changed = False
            self._close_unassigned()
            for task_id, partitions in sorted(self.assignment.active.items()):
                if task_id not in self.running and task_id not in self.restoring:
                    self.restoring[task_id] = self._restore(task_id, partitions, is_standby=False)
            for task_id, partitions in sorted(self.assignment.standby.items()):
                if task_id not in self.standbys and task_id not in self.assignment.active:
                    self.standbys[task_id] = self._restore(task_id, partitions, is_standby=True)
            self._share_cache()
        for task_id in [task_id for task_id, replica in self.restoring.items() if replica.is_prepared and replica.is_caught_up]:
            self._start(task_id)

    def _close_unassigned(self) -> None:
        active, standby = self.assignment.active, self.assignment.standby
        for task_id in [one for one in self.standbys if one not in standby or one in active]:
            self._reader.remove(self.standbys.pop(task_id))
        for task_id in [one for one in self.states if one not in active and one not in standby]:
            self.states.pop(task_id).close()

    def _restore(self, task_id: TaskId, partitions: frozenset[TopicPartition], *, is_standby: bool) -> Replica:
        state = self._factory.task_state(task_id, partitions)
        if (previous := self.states.get(task_id)) is not None:
            if previous.changelogs.keys() == state.changelogs.keys():
                state = previous
            else:
                previous.close()
        self.states[task_id] = state
        limited = partitions.intersection(state.changelogs)
        plan = self._factory.watermarks
        if plan is not None and plan.stores.keys().isdisjoint(plan.parts[task_id.subtopology].stores):
            plan = None
        read_committed = (
            partial(self._membership.committed_offsets, sorted(partitions if plan else limited))
            if is_standby
            else partial(self._find_offsets, task_id, partitions, sorted(state.changelogs.keys() - limited))
        )
        replica = Replica(state=state, read_committed=read_committed, limited=limited, is_continuous=is_standby, watermarks=plan)
        self._reader.add(replica)
        return replica

    async def _find_offsets(
        self, task_id: TaskId, partitions: frozenset[TopicPartition], changelogs: Collection[TopicPartition]
    ) -> dict[TopicPartition, OffsetAndMetadata]:
        """Return the committed offsets, and find where to start in partitions that have none."""
        await self._partitioner_check.watch(self._factory.parts[task_id.subtopology], partitions)
        rewound = partitions.intersection(self._commits_before_rewind)
        committed = await self._positions.offsets_of_task(self._membership, partitions, changelogs, rewound)
        for topic in sorted({one.topic for one in partitions} - self._first_counts.keys()):
            if self._reset_policy(task_id, topic) == "latest":
                self._first_counts[topic] = await self._first_count(topic)
        given = self._clients.environment.start_offsets
        self._start_offsets |= {partition: given[partition] for partition in partitions if partition in given}
        by_time: dict[int, list[TopicPartition]] = {}
        for partition in sorted(partitions - committed.keys() - self._start_offsets.keys()):
            by_time.setdefault(self._reset_timestamp(task_id, partition), []).append(partition)
        for found in await asyncio.gather(*(self._consumer.offsets_at(timestamp, wanted) for timestamp, wanted in by_time.items())):
            self._start_offsets |= found
        return committed

    async def _first_count(self, topic: str) -> int:
        committed = await self._membership.committed_offsets([first := TopicPartition(topic, 0)])
        values = decode_offset_metadata(committed[first].metadata if first in committed else self._positions.saved_metadata(first))[1]
        return values.get(metadata_key(FIRST_COUNT, topic)) or await self._consumer.partition_count(topic)

    def _reset_policy(self, task_id: TaskId, topic: str) -> str:
        part = self._factory.parts[task_id.subtopology]
        if topic in part.repartition_sources:
            return "earliest"
        source = part.source_for(topic, self._factory.topology)
        default = "earliest" if source and source.is_preloaded else str(self._clients.main_consumer_settings["auto.offset.reset"])
        return (source and source.offset_reset) or default

    def _reset_timestamp(self, task_id: TaskId, partition: TopicPartition) -> int:
        policy = self._reset_policy(task_id, partition.topic)
        if policy == "earliest":
            return EARLIEST_TIMESTAMP
        if policy == "latest":
            # All records of a partition that was added later are newer than the application.
            return LATEST_TIMESTAMP if partition.partition < self._first_counts[partition.topic] else EARLIEST_TIMESTAMP
        if (age_ms := duration_ms(policy.removeprefix("by_duration:"))) is None:
            raise NoOffset(f"{partition} has no committed offset, and its offset reset policy is {policy}")
        return max(self._clients.environment.now_ms() - age_ms, 0)

    def _start(self, task_id: TaskId) -> None:
        replica, partitions = self.restoring.pop(task_id), self.assignment.active[task_id]
        self._reader.remove(replica)
        task = RunningTask(task_id, replica.state, partitions, replica.committed, self._clients.settings[MAX_TASK_IDLE_MS])
        self.running[task_id] = task
        self._task_of |= dict.fromkeys(partitions, task)
        self._share_cache()
        for partition in sorted(partitions):
            self._consumer.set_offset_reset(partition.topic, self._reset_policy(task_id, partition.topic))
            self._seek(partition, replica.committed.get(partition))
            self._check_completeness(task, partition)
            if partition.partition == 0 and partition.topic in self._first_counts:
                task.core.context.offset_metadata[metadata_key(FIRST_COUNT, partition.topic)] = self._first_counts[partition.topic]
        self.input.resume(sorted(partitions))
        self._clients.environment.on_task_start(self._positions.input_ids(partitions), task.core.context.offset_metadata)
        self._check_edits(task)
        for change in update_session_gaps(task.core.sub_topology.stores.values(), task.core.context.offset_metadata):
            self._warnings.add(f"existing sessions keep their former gap: {change}. To recompute them, reset the application")
            log.warning("existing sessions keep their former gap: %s", change, extra={"task": str(task_id), "help": _RECOMPUTE_HELP})
        if task.is_ahead_of_commit and not self._clients.settings.is_exactly_once:
            self._note_fault("repeated", f"records were processed again after a failure. {_REPEATED}")
            log.warning("the state of a task includes records that it will process again: %s", _REPEATED, extra={"task": str(task_id)})
        self._check_expired_windows(task)
        plan = self._factory.watermarks
        has_watermarks = plan is not None and any(node.name in plan.needed for node in task.core.sub_topology.nodes)
        task.start(has_watermarks=has_watermarks)
        if plan is not None and has_watermarks:
            task.progress = TaskProgress(task.core, plan, partitions, self._clients.settings)

    def _check_edits(self, task: RunningTask) -> None:
        """Raises IncompatibleTopology if the program no longer fits the task's state."""
        settings = self._clients.settings
        if REBUILDING in task.core.context.offset_metadata:
            raise IncompatibleTopology("`odradek streams rebuild` is deleting the state; repeat it after all instances have stopped")
        findings = update_manifests(task.core, self._holders, settings[ADDITIONAL_RETENTION_MS])
        changes = update_signatures(task.core.sub_topology.stores.values(), task.core.context.offset_metadata)
        for reason in (*changes, *findings.incompatibilities):
            report_incompatibility(f"{reason}; undo that, or reset the application", settings)
        for edit in findings.function_edits:
            log.warning(
                "an edit applies only to new records: %s",
                edit,
                extra={"task": str(task.id), "help": "if the stored results no longer fit, run `odradek streams rebuild`"},
            )
        for difference in findings.differing_rows:
            self._warnings.add(f"stored rows have other fields than their class: {difference}. To recompute them, reset the application")
            log.warning(
                "stored rows have other fields than their class: %s", difference, extra={"task": str(task.id), "help": _RECOMPUTE_HELP}
            )

    def _check_completeness(self, task: RunningTask, partition: TopicPartition) -> None:
        committed = task.committed.get(partition)
        position = self._start_offsets[partition] if committed is None else committed.offset
        self._completeness.on_started(partition, position, task.core.context.offset_metadata)
        if committed is None and partition in self._clients.environment.start_offsets:
            task.core.context.offset_metadata[GIVEN_START] = position
            return
        starts_late = committed is None and position > 0 and self._reset_policy(task.id, partition.topic) == "earliest"
        if starts_late or (committed is not None and partition in task.state.trimmed_sources):
            self._completeness.note(partition, Cause.DELETED)

    def _check_expired_windows(self, task: RunningTask) -> None:
        """A broker expires a changelog by the wall clock. The additional retention covers the lag of the stream time."""
        covered_from_ms = self._clients.environment.now_ms() - self._clients.settings[ADDITIONAL_RETENTION_MS]
        for name in sorted(task.state.trimmed_stores):
            if min(task.core.context.stream_time, task.core.stores[name].time_limit) < covered_from_ms:
                self._note_fault(
                    "expired", f"open windows of the store {name} may have expired from its changelog; set retention.ms=-1 on that topic"
                )
                log.warning("open windows may have expired from a changelog", extra={"task": str(task.id), "store": name})
        task.state.trimmed_stores.clear()

    def _seek(self, partition: TopicPartition, committed: OffsetAndMetadata | None) -> None:
        # What was skipped since the commit will be skipped and counted again.
        self._history.take_skipped(partition)
        start = committed or OffsetAndMetadata(self._start_offsets[partition])
        before, divergence = self._commits_before_rewind.pop(partition, committed), self._divergences.pop(partition, None)
        if committed is not None and (before is None or before.offset != committed.offset):
            # The commit was restored together with the log, so it belongs to the new history.
            self._history.seek(partition, LogPosition(start.offset))
        elif divergence is None:
            self._consumer.seek(partition, start)
        else:
            self._history.seek(partition, divergence.resume.at(min(start.offset, divergence.resume.offset)))
            if committed is not None and divergence.resume.offset < committed.offset:
                self._report_lost_input(partition, str(divergence))

    def _report_lost_input(self, partition: TopicPartition, reason: str) -> None:
        self._note_fault("lost", f"results include records that topic {partition.topic} has lost; reset the application to remove them")
        log.warning("an input has lost records that are already part of the results", extra={"reason": reason, "help": _RECOMPUTE_HELP})

    def _note_fault(self, fault: StateFault, warning: str) -> None:
        if (fault_log := self._clients.environment.fault_log) is None:
            self._warnings.add(warning)
        else:
            fault_log.note(fault)

    def _share_cache(self) -> None:
        cores = [task.core for task in self.running.values() if task.core.stores]
        for core in cores:
            core.cache_bytes_max = self._factory.cache_bytes // len(cores)

    # Input

    def add_records(self, partition: TopicPartition, records: Sequence[ConsumerRecord]) -> None:
        """Queue polled records. The consumer delivers only partitions of running tasks, because all others are paused."""
        task = self._task_of[partition]
        if self._positions.has_state:
            self._count_skipped(partition)
            task.continued.add(partition)
        task.add(partition, records, self.input.offsets_to_commit)
        self._completeness.on_records(partition, len(records))
        self.growth_guard.check(task, partition, records)

    async def check_tombstones(self, tasks: Iterable[RunningTask]) -> None:
        """Call this before the tasks commit."""
        if self._reads_tables:
            consumed = self.input.positions()
            for task in tasks:
                for partition, applied in task.positions(consumed).items():
                    await self._completeness.before_commit(partition, consumed[partition], applied)

    def count_skipped(self) -> None:
        """Call this before positions are committed, so that a loss of input is committed together with the position after it."""
        for partition in self._task_of:
            self._count_skipped(partition)
            if count := self._history.take_truncated(partition):
                self._report_lost_input(partition, f"{partition} has lost {count} offsets before the position of its task")

    def _count_skipped(self, partition: TopicPartition) -> None:
        """Raises PositionLost if the state would miss records. A view that is slower than retention reports that itself."""
        if count := self._history.take_skipped(partition):
            task = self._task_of[partition]
            is_overtaken = partition in task.continued and self._positions.stops_at_gap(partition.topic)
            if is_overtaken or (task.was_paused and self._positions.has_state):
                raise input_deleted(self._clients.settings.application_id, {partition: count})
            values = task.core.context.offset_metadata
            values[SKIPPED] = values.get(SKIPPED, 0) + count
            self._completeness.note(partition, Cause.DELETED)

    def limit_input(self, task: RunningTask) -> None:
        """Pause the task's partitions that have more than `buffered.records.per.partition` waiting, and resume the others."""
        if task.paused or task.queues.count > self._buffered_max:
            full = {partition for partition in task.partitions if task.queues.size(partition) > self._buffered_max}
            if full != task.paused:
                self.input.pause(sorted(full - task.paused))
                self.input.resume(sorted(task.paused - full))
                task.paused = full

    @property
    def running_partitions(self) -> Collection[TopicPartition]:
        return self._task_of.keys()

    # Status and closing

    def status(self) -> list[TaskStatus]:
        """The assigned tasks, in order."""
        lags = self.input.lag()
        found = [_running_status(task, lags) for task in self.running.values()]
        inputs = {**self.assignment.standby, **self.assignment.active}
        for role, replicas in (("restoring", self.restoring), ("standby", self.standbys)):
            found += [
                TaskStatus(id=task_id, role=role, partitions=inputs.get(task_id, frozenset()), restoration=replica.progress())
                for task_id, replica in replicas.items()
            ]
        return sorted(found, key=lambda one: one.id)

    def positions(self) -> dict[TaskId, Mapping[TopicPartition, int | None]]:
        """The next offsets of the active tasks, in their inputs or in the changelogs that they are restoring."""
        consumed = self.input.positions()
        found: dict[TaskId, Mapping[TopicPartition, int | None]] = {one: dict.fromkeys(own) for one, own in self.assignment.active.items()}
        for task_id, replica in self.restoring.items():
            if remaining := {one.changelog: one.position for one in replica.progress() if one.remaining}:
                found[task_id] = remaining
        for task_id, task in self.running.items():
            positions = task.positions(consumed)
            found[task_id] = {
                one: positions.get(one) for one in task.partitions if not task.queues.is_loading or task.core.is_preloaded(one.topic)
            }
        return found

    def faults(self) -> set[str]:
        """See `WorkerStatus.faults`."""
        return {*self._warnings, *self._partitioner_check.warnings}

    def warnings(self) -> set[str]:
        """The likely causes of wrong results that were found in the input and in the running tasks."""
        return {
            *self._warnings,
            *self._partitioner_check.warnings,
            *self._positions.warnings(),
            *self._completeness.warnings(self._task_of),
            *(one for task in self.running.values() for one in task.core.context.warnings),
        }

    def close(self) -> None:
        """Close all tasks without a commit."""
        with ExitStack() as stack:
            for state in self.states.values():
                stack.callback(state.close)
            for replica in self.standbys.values():
                stack.callback(self._reader.remove, replica)
            self.states, self.standbys, self.assignment = {}, {}, TaskAssignment()
            self.stop([*self.running, *self.restoring])


def _running_status(task: RunningTask, lags: Mapping[TopicPartition, int]) -> TaskStatus:
    return TaskStatus(
        id=task.id,
        role="running",
        partitions=task.partitions,
        stream_time_ms=task.core.context.stream_time,
        records_processed=task.records_processed,
        dropped=dict(task.core.context.dropped),
        cache_bytes=task.core.cache_bytes(),
        lag={one: lags[one] + task.queues.size(one) for one in task.partitions if one in lags},
    )
