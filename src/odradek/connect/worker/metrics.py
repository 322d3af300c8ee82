"""The worker's Prometheus metrics. Each worker reports only the connectors and tasks that it runs, so sums over a group are correct."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from odradek.connect.core.configs import CONNECTOR, TaskId
from odradek.connect.core.statuses import State, Status
from odradek.web.metrics import COUNTER, Family, Metric, escaped

PREFIX: Final = "odradek_connect"
IS_LEADER: Final = Metric(f"{PREFIX}_leader", (), "1 if this worker is the leader of its group, otherwise 0.")
CONNECTOR_STATE: Final = Metric(f"{PREFIX}_connector_state", ("connector", "state"), "1 for the connector's state, 0 for the others.")
TASK_STATE: Final = Metric(f"{PREFIX}_task_state", ("connector", "task", "state"), "1 for the task's state, 0 for the others.")
RECORDS: Final = Metric(
    f"{PREFIX}_task_records_total",
    ("connector", "task"),
    "Records polled from a source or passed to a sink since the task started.",
    COUNTER,
)
DROPPED: Final = Metric(
    f"{PREFIX}_task_records_dropped_total", ("connector", "task", "reason"), "Records skipped since the task started.", COUNTER
)


def families(
    worker: str,
    statuses: Mapping[TaskId, Status],
    record_counts: Mapping[TaskId, int],
    dropped: Mapping[tuple[TaskId, str], int],
    *,
    is_leader: bool,
) -> Iterator[Family]:
    """The current values. `worker` is this worker's ID in the statuses."""
    own = [(escaped(task.connector), task.task, status.state) for task, status in statuses.items() if status.worker == worker]
    states = [(name, task, one.lower(), int(one is state)) for name, task, state in own for one in State]
    yield IS_LEADER, [((), int(is_leader))]
    yield CONNECTOR_STATE, [((name, state), value) for name, task, state, value in states if task == CONNECTOR]
    yield TASK_STATE, [((name, str(task), state), value) for name, task, state, value in states if task != CONNECTOR]
    yield RECORDS, [((escaped(task.connector), str(task.task)), count) for task, count in record_counts.items()]
    yield DROPPED, [((escaped(task.connector), str(task.task), reason), count) for (task, reason), count in dropped.items()]
