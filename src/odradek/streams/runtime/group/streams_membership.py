"""Membership in a streams group (KIP-1071, `group.protocol=streams`). The coordinator creates the internal topics and assigns the tasks."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from typing import Final, final

from odradek.base.identifiers import Uuid
from odradek.client import (
    AdminClient,
    GroupMembership,
    OffsetAndMetadata,
    StreamsAssignment,
    StreamsGroupMember,
    StreamsStatus,
    StreamsSubtopology,
    StreamsTopic,
    TopicPartition,
)
from odradek.client.streams_group.keepalive import streams_heartbeat, streams_state
from odradek.protocol.message import Message
from odradek.streams.assignment.partitions import (
    AssignmentError,
    InternalTopic,
    MissingSourceTopics,
    PartitionCountChanged,
    SubtopologyTopics,
)
from odradek.streams.assignment.task_id import HostInfo, TaskId
from odradek.streams.assignment.user_data import WATERMARKS_TAG
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.broker_description import description_for_broker
from odradek.streams.runtime.group.membership import ShutdownRequested, TaskAssignment, TaskOwner
from odradek.streams.runtime.internal_topics import InternalTopics
from odradek.streams.settings import NUM_STANDBY_REPLICAS, RACK_AWARE_TAGS, REPLICATION_FACTOR, TOPOLOGY_DESCRIPTION_PUSH
from odradek.streams.topology.topology import Topology

log = logging.getLogger("odradek.streams")

# The coordinator may learn of a new source topic later than this instance. This is two default heartbeat intervals, as in Java.
_MISSING_SOURCE_MS_MAX: Final = 10_000
_DESCRIBE_INTERVAL_MS: Final = 5_000
# The coordinator does not report its session timeout. By default that is nine heartbeat intervals, and at least three.
_LEASE_HEARTBEATS: Final = 2
_LEASE_S_MIN: Final = 2.0


@final
class StreamsMembership:
    """Implements `Membership`. The consumer does not join the group; it is assigned the input partitions of the active tasks."""

    def __init__(self, clients: Clients, admin: AdminClient, topics: InternalTopics, owner: TaskOwner, topology: Topology) -> None:
        """Raises AssignmentError if the topology reads a pattern, which streams groups do not support."""
        settings, environment = clients.settings, clients.environment
        if any(one.source_patterns for one in topics.subtopologies):
            raise AssignmentError("group.protocol=streams does not support source patterns; name the topics, or use group.protocol=classic")
        self._member = StreamsGroupMember(
            None,
            clients.main_consumer_settings,
            subtopologies=[_subtopology(one, settings[REPLICATION_FACTOR]) for one in topics.subtopologies],
            process_id=str(clients.process_id),
            endpoint=settings.endpoint,
            tags=settings.member_tags,
            description=description_for_broker(topology) if settings[TOPOLOGY_DESCRIPTION_PUSH] else None,
            connector=environment.connector,
            token=environment.token,
            rng=environment.new_rng(),
        )
        self.consumer = clients.main_consumer()
        self._clients = clients
        self._admin = admin
        self._topics = topics
        self._owner = owner
        self._inputs = {one.id: (*one.source_topics, *one.repartition_sources) for one in topics.subtopologies}
        self._current: TaskAssignment | None = None
        self._missing_since_ms: int | None = None
        self._has_watermarks, self._describe_due_ms = True, 0

    @property
    def identity(self) -> GroupMembership:
        return self._member.membership

    @property
    def is_rebalancing(self) -> bool:
        return self._member.is_rebalancing

    @property
    def confirmed_s(self) -> float:
        return streams_state(self._member).renewed_s

    @property
    def lease_s(self) -> float:
        return max(_LEASE_HEARTBEATS * streams_state(self._member).interval_s, _LEASE_S_MIN)

    async def confirm_while_joining(self) -> None:
        """The heartbeats of a streams group never pause."""

    async def start(self) -> None:
        for setting in (NUM_STANDBY_REPLICAS, RACK_AWARE_TAGS):
            if self._clients.settings[setting]:
                log.warning(
                    "a setting has no effect with group.protocol=streams; the group config streams.num.standby.replicas controls standbys",
                    extra={"setting": setting.name},
                )
        await self._topics.check_topology()
        await self.consumer.start()
        await self._member.start()

    async def step(self) -> None:
        assignment = self._member.poll()
        self._check_statuses()
        if assignment is not None and await self._apply(assignment):
            self._member.acknowledge(assignment)

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], topic_ids: Mapping[str, Uuid]) -> None:
        await self._member.commit(offsets, topic_ids)

    async def committed_offsets(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata]:
        return await self._member.committed_offsets(partitions)

    def spare_heartbeat(self) -> Message | None:
        return streams_heartbeat(self._member)

    async def all_publish_watermarks(self) -> bool:
        if (now_ms := self._clients.environment.now_ms()) >= self._describe_due_ms:
            for group in (await self._admin.streams_groups.describe([self._clients.settings.application_id])).done.values():
                self._has_watermarks = all(WATERMARKS_TAG in dict(member.client_tags) for member in group.members)
            self._describe_due_ms = now_ms + _DESCRIBE_INTERVAL_MS
        return self._has_watermarks

    async def request_shutdown(self) -> None:
        await self._member.request_shutdown()

    async def close(self) -> None:
        try:
            await self.consumer.close()
        finally:
            await self._member.close()

    def _check_statuses(self) -> None:
        statuses, now_ms = self._member.statuses, self._clients.environment.now_ms()
        if StreamsStatus.SHUTDOWN_APPLICATION in statuses:
            raise ShutdownRequested("an instance has failed and requested that the whole application stops; see its log")
        if StreamsStatus.INCORRECTLY_PARTITIONED_TOPICS in statuses:
            raise PartitionCountChanged(
                f"{statuses[StreamsStatus.INCORRECTLY_PARTITIONED_TOPICS]}; if a source topic has gained partitions, set "
                "group.protocol=classic, which keeps the existing repartition topics, or reset the application"
            )
        if StreamsStatus.MISSING_SOURCE_TOPICS not in statuses:
            self._missing_since_ms = None
        elif self._missing_since_ms is None:
            self._missing_since_ms = now_ms
        elif now_ms - self._missing_since_ms >= _MISSING_SOURCE_MS_MAX:
            raise MissingSourceTopics(statuses[StreamsStatus.MISSING_SOURCE_TOPICS])

    async def _apply(self, assignment: StreamsAssignment) -> bool:
        """Hand the assignment to the worker. Return False, with no effect, if this client does not see all its topics yet."""
        if assignment.is_lost:
            self._owner.lose_all()
            await self.consumer.assign([])
            self._current = None
            return True
        active = [TaskId(int(subtopology_id), partition) for subtopology_id, partition in assignment.active]
        standby = [TaskId(int(subtopology_id), partition) for subtopology_id, partition in assignment.standby | assignment.warmup]
        inputs = await self._input_partitions([*active, *standby])
        if inputs is None:
            return False
        tasks = TaskAssignment(
            {task: inputs[task] for task in active},
            {task: inputs[task] for task in standby},
            {HostInfo(*endpoint): partitions for endpoint, partitions in assignment.active_by_endpoint.items()},
            {HostInfo(*endpoint): partitions for endpoint, partitions in assignment.standby_by_endpoint.items()},
        )
        if tasks != self._current:
            wanted, before = frozenset[TopicPartition]().union(*tasks.active.values()), self.consumer.assignment
            if before - wanted:
                await self._owner.revoke(before - wanted)
                await self.consumer.assign(sorted(before & wanted))
            self._owner.assign(tasks)
            if wanted - before:
                await self.consumer.assign(sorted(wanted))
                self._owner.on_partitions_added(wanted - before)
            self._current = tasks
        return True

    async def _input_partitions(self, tasks: Collection[TaskId]) -> dict[TaskId, frozenset[TopicPartition]] | None:
        """A subtopology has as many tasks as its largest input has partitions, so a task may have no partition of a smaller input."""
        names = {name for task in tasks if len(self._inputs[task.subtopology]) > 1 for name in self._inputs[task.subtopology]}
        topics = (await self._admin.describe_topics(sorted(names))).topics if names else {}
        counts = {name: len(topics[name].partitions) if name in topics else 0 for name in names}
        inputs = {
            task: frozenset(
                TopicPartition(name, task.partition)
                for name in self._inputs[task.subtopology]
                if name not in counts or task.partition < counts[name]
            )
            for task in tasks
        }
        return inputs if all(counts.values()) and all(inputs.values()) else None


def _subtopology(topics: SubtopologyTopics, replication_factor: int) -> StreamsSubtopology:
    def internal(found: Mapping[str, InternalTopic]) -> dict[str, StreamsTopic]:
        return {name: StreamsTopic(topic.settings, topic.partition_count or 0, replication_factor) for name, topic in found.items()}

    return StreamsSubtopology(
        subtopology_id=str(topics.id),
        source_topics=topics.source_topics,
        repartition_sources=internal(topics.repartition_sources),
        repartition_sinks=topics.repartition_sinks,
        # A source topic that serves as a changelog is listed as one, so that its tasks get standbys. Its configs only have to equal Java's.
        changelogs=internal({**topics.changelogs, **topics.source_changelogs}),
        copartition_groups=topics.copartition_groups,
    )
