"""Describes Kafka Streams groups: their subtopologies, members and task assignments (KIP-1071)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup
from odradek.protocol.message import Message
from odradek.protocol.messages import streams_group_describe as described
from odradek.protocol.messages.streams_group_describe import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse

NODE_KINDS: Final = {1: "source", 2: "processor", 3: "sink"}
_DESCRIPTION_FAILED: Final = 2


class Task(NamedTuple):
    """One partition of a subtopology."""

    subtopology_id: str
    partition: int


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsTasks:
    """A member's active, standby and warm-up tasks."""

    active: tuple[Task, ...]
    standby: tuple[Task, ...]
    warmup: tuple[Task, ...]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsMember:
    """One member of the group: a thread of an application."""

    member_id: str
    process_id: str
    instance_id: str | None
    epoch: int
    topology_epoch: int
    client_id: str
    host: str
    # Where interactive queries reach it, as host:port.
    endpoint: str | None
    tasks: StreamsTasks
    target_tasks: StreamsTasks
    client_tags: tuple[tuple[str, str], ...] = ()
    # For each task, the sums of its changelog positions and end offsets that the member last reported.
    task_offsets: tuple[tuple[Task, int], ...] = ()
    task_end_offsets: tuple[tuple[Task, int], ...] = ()


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TopologyNode:
    """A `source`, `processor` or `sink`. A sink that chooses the topic for each record has no `topics`."""

    name: str
    kind: str
    topics: tuple[str, ...]
    stores: tuple[str, ...]
    successors: tuple[str, ...]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TopologyDescription:
    """The nodes of each subtopology by its id, and the source and the processor of each global store."""

    subtopologies: tuple[tuple[str, tuple[TopologyNode, ...]], ...]
    global_stores: tuple[tuple[TopologyNode, TopologyNode], ...]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Subtopology:
    """A part of the topology that is run as a whole, and its topics."""

    subtopology_id: str
    source_topics: tuple[str, ...]
    repartition_topics: tuple[str, ...]
    changelog_topics: tuple[str, ...]
    # The configs with which the members declare each changelog topic.
    changelog_settings: dict[str, dict[str, str]] = field(default_factory=dict, compare=False)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsGroupDescription:
    """A streams group. It has no subtopologies until its first member has sent the topology."""

    group_id: str
    state: str
    coordinator_id: int
    epoch: int
    assignment_epoch: int
    topology_epoch: int | None
    subtopologies: tuple[Subtopology, ...]
    members: tuple[StreamsMember, ...]
    # None before Kafka 4.4.
    assignor: str | None = None
    # None unless it was requested and the coordinator has it. `is_description_failed` means that the coordinator could not load it.
    topology_description: TopologyDescription | None = None
    is_description_failed: bool = False


@final
class DescribeStreamsGroups:
    """Describes groups of Kafka Streams."""

    def __init__(self, *, include_topology_description: bool = False) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._include_topology_description = include_topology_description

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            request = StreamsGroupDescribeRequest(group_ids=part, include_topology_description=self._include_topology_description)
            yield Ask(request, StreamsGroupDescribeResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, StreamsGroupDescription]:
        assert isinstance(response, StreamsGroupDescribeResponse)
        api_result: ApiResult[str, StreamsGroupDescription] = ApiResult()
        for group in response.groups:
            if group.error_code == ErrorCode.NONE:
                api_result.done[group.group_id] = _group(node_id, group)
            else:
                api_result.add_error(group.group_id, group.error_code, group.error_message, AT_COORDINATOR)
        return api_result


def _group(node_id: int, group: described.DescribedGroup) -> StreamsGroupDescription:
    topology = group.topology
    subtopologies = tuple(
        Subtopology(
            subtopology_id=one.subtopology_id,
            source_topics=tuple(one.source_topics),
            repartition_topics=tuple(topic.name for topic in one.repartition_source_topics),
            changelog_topics=tuple(topic.name for topic in one.state_changelog_topics),
            changelog_settings={
                topic.name: {config.key: config.value for config in topic.topic_configs} for topic in one.state_changelog_topics
            },
        )
        for one in (topology.subtopologies or () if topology is not None else ())
    )
    return StreamsGroupDescription(
        group_id=group.group_id,
        state=group.group_state,
        coordinator_id=node_id,
        epoch=group.group_epoch,
        assignment_epoch=group.assignment_epoch,
        topology_epoch=None if topology is None else topology.epoch,
        subtopologies=subtopologies,
        members=tuple(_member(one) for one in group.members),
        assignor=group.assignor_name,
        topology_description=None if group.topology_description is None else _description(group.topology_description),
        is_description_failed=group.topology_description_status == _DESCRIPTION_FAILED,
    )


def _description(description: described.TopologyDescription) -> TopologyDescription:
    return TopologyDescription(
        subtopologies=tuple((entry.subtopology_id, tuple(map(_node, entry.nodes))) for entry in description.subtopologies),
        global_stores=tuple((_node(store.source), _node(store.processor)) for store in description.global_stores),
    )


def _node(node: described.TopologyDescriptionNode) -> TopologyNode:
    return TopologyNode(
        name=node.name,
        kind=NODE_KINDS.get(node.node_type, "unknown"),
        topics=tuple(node.source_topics) if node.sink_topic is None else (node.sink_topic,),
        stores=tuple(node.stores),
        successors=tuple(node.successors),
    )


def _offsets(entries: Sequence[described.TaskOffset]) -> tuple[tuple[Task, int], ...]:
    return tuple((Task(entry.subtopology_id, entry.partition), entry.offset) for entry in entries)


def _member(member: described.Member) -> StreamsMember:
    endpoint = member.user_endpoint
    return StreamsMember(
        member_id=member.member_id,
        process_id=member.process_id,
        instance_id=member.instance_id,
        epoch=member.member_epoch,
        topology_epoch=member.topology_epoch,
        client_id=member.client_id,
        host=member.client_host,
        endpoint=None if endpoint is None else f"{endpoint.host}:{endpoint.port}",
        tasks=_tasks(member.assignment),
        target_tasks=_tasks(member.target_assignment),
        client_tags=tuple((tag.key, tag.value) for tag in member.client_tags),
        task_offsets=_offsets(member.task_offsets),
        task_end_offsets=_offsets(member.task_end_offsets),
    )


def _tasks(assignment: described.Assignment) -> StreamsTasks:
    def tasks(ids: Sequence[described.TaskIds]) -> tuple[Task, ...]:
        return tuple(sorted(Task(one.subtopology_id, partition) for one in ids for partition in one.partitions))

    return StreamsTasks(
        active=tasks(assignment.active_tasks), standby=tasks(assignment.standby_tasks), warmup=tasks(assignment.warmup_tasks)
    )
