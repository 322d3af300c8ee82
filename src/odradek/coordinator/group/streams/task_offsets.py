"""The changelog offsets that a member reports for its tasks. The assignor prefers members that already have a task's state.

They are not persisted, as in Apache Kafka. After a failover they are unknown until each member reports again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.coordinator.group.streams.member import Task
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, TaskOffset

# A member may report tasks of a former topology, so the group's tasks do not bound the number.
REPORTED_TASKS_MAX: Final = 100_000


@final
@dataclass(frozen=True, slots=True)
class TaskOffsets:
    """For each task, the sum of its changelog positions, and the sum of its changelogs' end offsets."""

    positions: Mapping[Task, int] = field(default_factory=dict)
    end_offsets: Mapping[Task, int] = field(default_factory=dict)

    def updated_by(self, request: StreamsGroupHeartbeatRequest) -> TaskOffsets:
        """A null list is unchanged. Raises RequestRefused."""
        if request.task_offsets is None and request.task_end_offsets is None:
            return self
        return TaskOffsets(_by_task(request.task_offsets, self.positions), _by_task(request.task_end_offsets, self.end_offsets))


NO_OFFSETS: Final = TaskOffsets()


def _by_task(reported: Sequence[TaskOffset] | None, unchanged: Mapping[Task, int]) -> Mapping[Task, int]:
    if reported is None:
        return unchanged
    if len(reported) > REPORTED_TASKS_MAX:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"A member can report the offsets of at most {REPORTED_TASKS_MAX} tasks.")
    offsets: dict[Task, int] = {}
    for entry in reported:
        task = (entry.subtopology_id, entry.partition)
        if task in offsets:
            message = f"Task offsets contain a duplicate entry for subtopology {entry.subtopology_id} and partition {entry.partition}."
            raise RequestRefused(ErrorCode.INVALID_REQUEST, message)
        offsets[task] = entry.offset
    return offsets
