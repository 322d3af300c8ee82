"""StreamsGroupHeartbeat (key 88): a stream thread joins a streams group, stays in it or leaves it, and receives its tasks (KIP-1071)."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.handlers.protocol_gates import require_offsets_topic, require_protocol
from odradek.broker.handlers.streams_topics import create_internal_topics
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import abbreviated, is_internal_topic, topic_name_complaint
from odradek.coordinator.group.streams.streams_groups import StreamsGroups, TopicsMissing
from odradek.coordinator.shard import Payload
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Topology
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: StreamsGroupHeartbeatRequest, context: RequestContext) -> StreamsGroupHeartbeatResponse:
    """The response includes the member's tasks if they have changed."""
    require_protocol(node, "streams", is_heartbeat=True)
    if request.topology is not None:
        _check_topics(node, request.topology, context)
    await require_offsets_topic(node, context)
    caller = caller_of(context)
    result = await node.groups.ask(
        request.group_id, lambda shard, ticket, now: shard.of_type(StreamsGroups).heartbeat(ticket, request, caller, now)
    )
    if isinstance(result, Payload):
        missing = cast(TopicsMissing, result.value)
        await create_internal_topics(node, request.group_id, missing, context)
        return missing.response
    return cast(StreamsGroupHeartbeatResponse, result)


def _check_topics(node: Node, topology: Topology, context: RequestContext) -> None:
    """Require valid, non-internal topic names that the client may describe."""
    names = dict.fromkeys(
        name
        for one in topology.subtopologies
        for name in (
            *one.source_topics,
            *one.repartition_sink_topics,
            *(topic.name for topic in (*one.repartition_source_topics, *one.state_changelog_topics)),
        )
    )
    internal = ",".join(filter(is_internal_topic, names))
    if internal:
        message = f"Use of Kafka internal topics {internal} in a Kafka Streams topology is prohibited."
        raise RequestRefused(ErrorCode.STREAMS_INVALID_TOPOLOGY, message)
    invalid = [name for name in names if topic_name_complaint(name) is not None]
    if invalid:
        raise RequestRefused(ErrorCode.STREAMS_INVALID_TOPOLOGY, f"Topic names {abbreviated(','.join(invalid))} are not valid topic names.")
    access = node.access
    if access is not None and not all(access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name) for name in names):
        raise RequestRefused(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
