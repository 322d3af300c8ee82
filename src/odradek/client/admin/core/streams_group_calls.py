"""Describes Kafka Streams groups: their subtopologies, members and task assignments (KIP-1071)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup
from odradek.protocol.message import Message
from odradek.protocol.messages import streams_group_describe as described
from odradek.protocol.messages.streams_group_describe import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse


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


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Subtopology:
    """A part of the topology that is run as a whole, and its topics."""

    subtopology_id: str
    source_topics: tuple[str, ...]
    repartition_topics: tuple[str, ...]
    changelog_topics: tuple[str, ...]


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


@final
class DescribeStreamsGroups:
    """Describes groups of Kafka Streams."""

    def __init__(self) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            yield Ask(StreamsGroupDescribeRequest(group_ids=part), StreamsGroupDescribeResponse, part)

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
    )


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
    )


def _tasks(assignment: described.Assignment) -> StreamsTasks:
    def tasks(ids: Sequence[described.TaskIds]) -> tuple[Task, ...]:
        return tuple(sorted(Task(one.subtopology_id, partition) for one in ids for partition in one.partitions))

    return StreamsTasks(
        active=tasks(assignment.active_tasks), standby=tasks(assignment.standby_tasks), warmup=tasks(assignment.warmup_tasks)
    )
