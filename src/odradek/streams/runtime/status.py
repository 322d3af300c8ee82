"""Snapshots of what an instance is doing, for metrics, queries and commands. They can be pickled, so worker processes can send them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from odradek.client import TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.group.membership import TaskAssignment
from odradek.streams.topology.topology import Topology


class State(Enum):
    """The states of `KafkaStreams.State`. An instance is REBALANCING until all its active tasks are restored."""

    CREATED = "CREATED"
    REBALANCING = "REBALANCING"
    RUNNING = "RUNNING"
    PENDING_SHUTDOWN = "PENDING_SHUTDOWN"
    NOT_RUNNING = "NOT_RUNNING"
    PENDING_ERROR = "PENDING_ERROR"
    ERROR = "ERROR"


def combined_state(states: Collection[State]) -> State:
    """The state of an instance whose workers are in these states."""
    has_ended = all(state in (State.NOT_RUNNING, State.ERROR) for state in states)
    if State.ERROR in states or State.PENDING_ERROR in states:
        return State.ERROR if has_ended else State.PENDING_ERROR
    if State.NOT_RUNNING in states or State.PENDING_SHUTDOWN in states:
        return State.NOT_RUNNING if has_ended else State.PENDING_SHUTDOWN
    return next(iter(states)) if len(set(states)) == 1 else State.REBALANCING


@dataclass(frozen=True, slots=True)
class RestoreProgress:
    """A store has the records of its changelog up to `position`. Restoration started at `start` and is complete at `end`."""

    changelog: TopicPartition
    start: int
    position: int
    end: int

    @property
    def remaining(self) -> int:
        return max(self.end - self.position, 0)


@dataclass(slots=True)
class WorkerCounters:
    """Totals since the worker started. Times are in seconds of the event loop's clock."""

    records_consumed: int = 0
    records_produced: int = 0
    changelog_records: int = 0
    records_restored: int = 0
    records_skipped: int = 0
    dead_letters: int = 0
    commits: int = 0
    rebalances: int = 0
    # How often the group evicted the worker while it had tasks.
    evictions: int = 0
    # How often the tasks returned to their last commit, after an abort, a timeout or fencing.
    recoveries: int = 0
    # How often local state was discarded because it did not match its changelog.
    state_wipes: int = 0
    poll_s: float = 0.0
    process_s: float = 0.0
    commit_s: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskStatus:
    """`role` is running, restoring or standby. `lag` counts the input offsets that a running task has not processed."""

    id: TaskId
    role: str
    partitions: frozenset[TopicPartition]
    stream_time_ms: int = -1
    records_processed: int = 0
    # By operator and reason, since the task started.
    dropped: Mapping[tuple[str, str], int] = field(default_factory=dict)
    cache_bytes: int = 0
    lag: Mapping[TopicPartition, int] = field(default_factory=dict)
    restoration: Sequence[RestoreProgress] = ()


def input_records(tasks: Iterable[TaskStatus], topology: Topology) -> int:
    """The records that these tasks have processed. Tasks that read only repartition topics would count them again, and are skipped."""
    internal = set(map(topology.topic_name, topology.internal_topics))
    return sum(task.records_processed for task in tasks if any(one.topic not in internal for one in task.partitions))


def dropped_by_reason(tasks: Iterable[TaskStatus]) -> dict[str, int]:
    """The dropped records of all operators of these tasks."""
    totals: Counter[str] = Counter()
    for task in tasks:
        for (_, reason), count in task.dropped.items():
            totals[reason] += count
    return dict(totals)


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerStatus:
    """One worker. `assignment` also has the partitions of every instance that has an `application.server`."""

    number: int
    state: State
    counters: WorkerCounters
    tasks: Sequence[TaskStatus]
    assignment: TaskAssignment
    warnings: Collection[str] = ()
    # The warnings about lost, repeated or misplaced records and state. The others are about the design of the application.
    faults: Collection[str] = ()


def distinct_warnings(workers: Iterable[WorkerStatus]) -> list[str]:
    """The likely causes of wrong results that these workers have found."""
    return sorted({one for worker in workers for one in worker.warnings})
