"""Builds StreamsGroupHeartbeat requests. Tasks are written as in Kafka Streams: `"0_1 1_0"`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from odradek.protocol.messages.streams_group_heartbeat import (
    CopartitionGroup,
    KeyValue,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatRequestTaskIds,
    Subtopology,
    TopicInfo,
    Topology,
)

REBALANCE_TIMEOUT_MS = 50_000


def subtopology(
    subtopology_id: str,
    sources: Sequence[str] = (),
    *,
    reads: Sequence[str | tuple[str, int]] = (),
    writes: Sequence[str] = (),
    changelogs: Sequence[str] = (),
    is_copartitioned: bool = False,
) -> Subtopology:
    """`reads` and `writes` are repartition topics; one with a fixed partition count is a pair."""
    everything = CopartitionGroup(source_topics=list(range(len(sources))), repartition_source_topics=list(range(len(reads))))
    return Subtopology(
        subtopology_id=subtopology_id,
        source_topics=list(sources),
        repartition_source_topics=[TopicInfo(topic) if isinstance(topic, str) else TopicInfo(*topic) for topic in reads],
        repartition_sink_topics=list(writes),
        state_changelog_topics=[TopicInfo(name, topic_configs=[KeyValue("cleanup.policy", "compact")]) for name in changelogs],
        copartition_groups=[everything] if is_copartitioned else [],
    )


def streams_join(
    group: str, member_id: str, subtopologies: Sequence[Subtopology], *, topology_epoch: int = 0, **fields: object
) -> StreamsGroupHeartbeatRequest:
    """A member is alone in its process unless `fields` has a `process_id`."""
    joining = {
        "topology": Topology(topology_epoch, list(subtopologies)),
        "rebalance_timeout_ms": REBALANCE_TIMEOUT_MS,
        "process_id": f"process-of-{member_id}",
    }
    return streams_beat(group, member_id, 0, "", **(joining | fields))


def streams_beat(
    group: str, member_id: str, epoch: int, active: str | None = None, standby: str = "", /, **fields: object
) -> StreamsGroupHeartbeatRequest:
    """`active` and `standby` are the tasks that the member owns. With `active` None, the request has no task lists."""
    request = StreamsGroupHeartbeatRequest(group_id=group, member_id=member_id, member_epoch=epoch)
    if active is not None:
        request.active_tasks, request.standby_tasks, request.warmup_tasks = _task_ids(active), _task_ids(standby), []
    for name, value in fields.items():
        setattr(request, name, value)
    return request


def tasks_text(listed: Iterable) -> str:
    """The inverse of the notation: the task lists of any message as text."""
    return " ".join(f"{entry.subtopology_id}_{partition}" for entry in listed for partition in entry.partitions)


def _task_ids(text: str) -> list[StreamsGroupHeartbeatRequestTaskIds]:
    grouped: dict[str, list[int]] = {}
    for task in text.split():
        subtopology_id, _, partition = task.partition("_")
        grouped.setdefault(subtopology_id, []).append(int(partition))
    return [StreamsGroupHeartbeatRequestTaskIds(*entry) for entry in grouped.items()]
