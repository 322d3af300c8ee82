"""The partitions behind each member's endpoint, with which applications route interactive queries (`EndpointToPartitionsManager.java`)."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.coordinator.group.streams.configured_topology import ConfiguredTopology
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.member import StreamsMember, Task, by_subtopology
from odradek.coordinator.group.streams.topology import Topology, input_topics
from odradek.protocol.messages.streams_group_heartbeat import EndpointToPartitions, StreamsGroupHeartbeatResponseEndpoint, TopicPartition


def endpoints_of(
    group: StreamsGroup, updated: StreamsMember, former_id: str, topology: Topology, configured: ConfiguredTopology
) -> list[EndpointToPartitions]:
    """List the members that have an endpoint. `updated` comes last, and is newer than the group's member `former_id`."""

    def partitions_of(tasks: Iterable[Task]) -> list[TopicPartition]:
        listed = []
        for subtopology_id, partitions in by_subtopology(tasks):
            for topic in dict.fromkeys(input_topics(topology.subtopologies[subtopology_id])):
                # A subtopology has as many tasks as its largest input has partitions.
                existing = [index for index in partitions if index < configured.partition_counts.get(topic, 0)]
                if existing:
                    listed.append(TopicPartition(topic, existing))
        return listed

    def entry_of(member: StreamsMember, endpoint: tuple[str, int]) -> EndpointToPartitions:
        address = StreamsGroupHeartbeatResponseEndpoint(*endpoint)
        assigned = member.assigned
        return EndpointToPartitions(address, partitions_of(assigned.active), partitions_of(assigned.standby | assigned.warmup))

    entries = []
    for member_id, member in group.members.items():
        if member.metadata.endpoint is not None and member_id != former_id:
            if member_id not in group.endpoint_by_member:
                group.endpoint_by_member[member_id] = entry_of(member, member.metadata.endpoint)
            entries.append(group.endpoint_by_member[member_id])
    if updated.metadata.endpoint is not None:
        entries.append(entry_of(updated, updated.metadata.endpoint))
    return entries
