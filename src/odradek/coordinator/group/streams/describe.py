"""StreamsGroupDescribe: a group's epochs and topology, and each member's current and target tasks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.config.broker.streams_group_settings import STICKY_ASSIGNOR
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.member import StreamsMember, Task, Tasks, by_subtopology
from odradek.coordinator.group.streams.task_offsets import NO_OFFSETS
from odradek.coordinator.group.streams.topology import InternalTopic, Topology
from odradek.protocol.messages import streams_group_describe as described


def describe(group: StreamsGroup) -> described.DescribedGroup:
    """Internal topics have their derived partition counts once all of them exist, and their declared counts before that."""
    counts = group.configured.partition_counts if group.configured is not None and group.configured.is_ready else {}
    return described.DescribedGroup(
        group_id=group.group_id,
        group_state=group.state_name,
        group_epoch=group.epoch,
        assignment_epoch=group.target_epoch,
        topology=None if group.topology is None else _topology(group.topology, counts),
        members=[_member(group, member) for member in group.members.values()],
        assignor_name=STICKY_ASSIGNOR,
    )


def _topology(topology: Topology, counts: Mapping[str, int]) -> described.Topology:
    def internal(topics: Iterable[InternalTopic]) -> list[described.TopicInfo]:
        return [
            described.TopicInfo(
                name=topic.name,
                partitions=counts.get(topic.name, topic.partitions),
                replication_factor=topic.replication_factor,
                topic_configs=[described.KeyValue(config.key, config.value) for config in topic.topic_configs],
            )
            for topic in sorted(topics, key=lambda topic: topic.name)
        ]

    subtopologies = [
        described.Subtopology(
            subtopology_id=subtopology_id,
            source_topics=sorted(one.source_topics),
            repartition_sink_topics=sorted(one.repartition_sink_topics),
            state_changelog_topics=internal(one.state_changelog_topics),
            repartition_source_topics=internal(one.repartition_source_topics),
        )
        for subtopology_id, one in sorted(topology.subtopologies.items())
    ]
    return described.Topology(topology.epoch, subtopologies)


def _member(group: StreamsGroup, member: StreamsMember) -> described.Member:
    metadata = member.metadata
    offsets = group.task_offsets.get(member.member_id, NO_OFFSETS)
    return described.Member(
        member_id=member.member_id,
        member_epoch=member.epoch,
        instance_id=metadata.instance_id,
        rack_id=metadata.rack_id,
        client_id=metadata.client_id,
        client_host=metadata.client_host,
        topology_epoch=metadata.topology_epoch,
        process_id=metadata.process_id,
        user_endpoint=None if metadata.endpoint is None else described.Endpoint(*metadata.endpoint),
        client_tags=[described.KeyValue(key, value) for key, value in metadata.client_tags.items()],
        task_offsets=_offsets(offsets.positions),
        task_end_offsets=_offsets(offsets.end_offsets),
        assignment=_assignment(member.assigned),
        target_assignment=_assignment(group.target_of(member.member_id)),
    )


def _offsets(offset_by_task: Mapping[Task, int]) -> list[described.TaskOffset]:
    return [described.TaskOffset(*task, offset) for task, offset in sorted(offset_by_task.items())]


def _assignment(tasks: Tasks) -> described.Assignment:
    def listed(of_role: Iterable[Task]) -> list[described.TaskIds]:
        return [described.TaskIds(*entry) for entry in by_subtopology(of_role)]

    return described.Assignment(listed(tasks.active), listed(tasks.standby), listed(tasks.warmup))
