"""OffsetDelete (key 47): deletes a group's committed offsets for topics that its members do not subscribe to."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: OffsetDeleteRequest, context: RequestContext) -> OffsetDeleteResponse:
    """Return an error code for each partition. Unknown partitions are rejected before the request reaches the coordinator."""
    known: list[OffsetDeleteRequestTopic] = []
    by_name: dict[str, OffsetDeleteResponseTopic] = {}
    for topic in request.topics:
        found = node.image.topics.by_name.get(topic.name)
        existing = [partition for partition in topic.partitions if found is not None and partition.partition_index in found.partitions]
        if existing:
            known.append(OffsetDeleteRequestTopic(name=topic.name, partitions=existing))
        if len(existing) < len(topic.partitions):
            by_name[topic.name] = OffsetDeleteResponseTopic(
                name=topic.name,
                partitions=[
                    OffsetDeleteResponsePartition(partition.partition_index, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
                    for partition in topic.partitions
                    if partition not in existing
                ],
            )
    request.topics = known
    response = cast(
        OffsetDeleteResponse, await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.delete_offsets(ticket, request))
    )
    if response.error_code != ErrorCode.NONE:
        return response
    for decided in response.topics:
        refused = by_name.get(decided.name)
        if refused is None:
            by_name[decided.name] = decided
        else:
            refused.partitions += decided.partitions
    response.topics = list(by_name.values())
    return response
