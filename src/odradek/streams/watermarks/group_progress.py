"""Summarizes what all tasks of an application have committed about their time."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from odradek.client import TopicPartition
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.watermarks.plan import WatermarkPlan, metadata_key
from odradek.streams.watermarks.propagation import NO_INPUT, NOT_STARTED, lowest

# The metadata key of the time at which a task is working through a backlog. Without a backlog, the value is NO_INPUT.
BACKLOG_KEY: Final = "backlog"
# The partition time and the values that were committed with each offset.
Commits: TypeAlias = Mapping[TopicPartition, tuple[int, Mapping[str, int]]]


@dataclass(frozen=True, slots=True)
class GroupProgress:
    """An empty object means that nothing is known yet."""

    # By repartition source: the lowest watermark of the writers.
    watermarks: dict[str, int] = field(default_factory=dict)
    # By source of input topics: the highest time of any partition.
    source_times: dict[str, int] = field(default_factory=dict)
    # By metadata key: the highest timestamp that an operator has received in any task.
    seen: dict[str, int] = field(default_factory=dict)
    backlog_times: dict[TaskId, int] = field(default_factory=dict)


def summarize(plan: WatermarkPlan, inputs: Mapping[TaskId, Collection[TopicPartition]], commits: Commits) -> GroupProgress:
    """`inputs` has all tasks of the application."""
    progress = GroupProgress()

    def committed(task: TaskId, key: str) -> int:
        return min(commits[one][1].get(key, NOT_STARTED) if one in commits else NOT_STARTED for one in inputs[task])

    def of_all_tasks(node: str, key: str) -> list[int]:
        return [committed(task, key) for task in inputs if task.subtopology == plan.part_of[node]]

    for name, sinks in plan.writers.items():
        progress.watermarks[name] = lowest(time for sink in sinks for time in of_all_tasks(sink, metadata_key("mark", sink)))
    for group in plan.groups:
        progress.seen[group.seen_keys[0]] = max(of_all_tasks(group.nodes[0], group.seen_keys[0]), default=NOT_STARTED)
    for task, partitions in inputs.items():
        for partition in partitions:
            source = plan.parts[task.subtopology].source_for(partition.topic, plan.topology)
            if source is not None and source.name in plan.remote_peers:
                time = commits[partition][0] if partition in commits else NOT_STARTED
                progress.source_times[source.name] = max(time, progress.source_times.get(source.name, NOT_STARTED))
                progress.backlog_times[task] = min(committed(task, BACKLOG_KEY), NO_INPUT)
    return progress
