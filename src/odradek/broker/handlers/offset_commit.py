"""OffsetCommit (key 8): commits a group's offsets.

Versions 2 to 4: the request can set a retention time.
Version 10: topics are identified by id. Offsets are stored with the id, so that a recreated topic does not inherit them.

`broker.groups.commit_path` serves nearly all requests. Those that come here may list unknown topics or partitions, which are rejected
individually; the coordinator handles the rest together.
"""

from __future__ import annotations

from itertools import repeat
from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import ZERO_UUID
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.coordinator.group.offsets.commit_request import NotedOffsets
from odradek.metadata.image import MetadataImage
from odradek.protocol.field_versions import OFFSET_COMMIT_TOPIC_ID_SINCE
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node


async def handle(node: Node, request: OffsetCommitRequest, context: RequestContext) -> OffsetCommitResponse:
    """Return an error code for each partition."""
    known: list[OffsetCommitRequestTopic] = []
    refused: list[OffsetCommitResponseTopic] = []
    for topic in request.topics:
        _sort_out(topic, node.image, known, refused, has_topic_ids=context.api_version >= OFFSET_COMMIT_TOPIC_ID_SINCE)
    if not known:
        return OffsetCommitResponse(topics=refused)
    request.topics = known
    await node.auto_topics.ensure(GROUP_METADATA_TOPIC, context)
    version = context.api_version
    try:
        response = await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.commit_offsets(ticket, request, version, now))
        codes = iter(cast(NotedOffsets, response).codes)
    except RequestRefused as error:
        codes = repeat(error.code)
    noted = [
        OffsetCommitResponseTopic(
            topic.name, topic.topic_id, [OffsetCommitResponsePartition(it.partition_index, next(codes)) for it in topic.partitions]
        )
        for topic in known
    ]
    return OffsetCommitResponse(topics=_merged([*refused, *noted]))


def _sort_out(
    topic: OffsetCommitRequestTopic,
    image: MetadataImage,
    known: list[OffsetCommitRequestTopic],
    refused: list[OffsetCommitResponseTopic],
    *,
    has_topic_ids: bool,
) -> None:
    found = image.topics.by_id.get(topic.topic_id) if has_topic_ids else image.topics.by_name.get(topic.name)
    if found is None:
        code = ErrorCode.UNKNOWN_TOPIC_ID if has_topic_ids else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        result = OffsetCommitResponseTopic(name=topic.name, topic_id=topic.topic_id if has_topic_ids else ZERO_UUID)
        result.partitions = [OffsetCommitResponsePartition(partition.partition_index, code) for partition in topic.partitions]
        refused.append(result)
        return
    topic.name, topic.topic_id = found.name, found.id
    absent = [partition.partition_index for partition in topic.partitions if partition.partition_index not in found.partitions]
    if absent:
        result = OffsetCommitResponseTopic(name=found.name, topic_id=found.id)
        result.partitions = [OffsetCommitResponsePartition(index, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION) for index in absent]
        refused.append(result)
        topic.partitions = [partition for partition in topic.partitions if partition.partition_index in found.partitions]
    if topic.partitions:
        known.append(topic)


def _merged(topics: list[OffsetCommitResponseTopic]) -> list[OffsetCommitResponseTopic]:
    """Merge the entries of each topic into one."""
    by_topic: dict[tuple[bytes, str], OffsetCommitResponseTopic] = {}
    for topic in topics:
        first = by_topic.setdefault((topic.topic_id, topic.name), topic)
        if first is not topic:
            first.partitions += topic.partitions
    return list(by_topic.values())
