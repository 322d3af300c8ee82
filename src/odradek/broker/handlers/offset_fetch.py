"""OffsetFetch (key 9): returns committed offsets. Version 8 adds several groups per request, and version 10 topic ids.

`broker.groups.offsets_path` serves most requests for all offsets of a group.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import ZERO_UUID
from odradek.base.steps import Steps, filter_in_steps, map_in_steps
from odradek.broker.access.dlq_state import may_read_dlq_state
from odradek.broker.groups.offsets_path import offset_fetch_error
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.shard import Unfinished
from odradek.protocol.field_versions import OFFSET_FETCH_GROUPS_SINCE, OFFSET_FETCH_RESPONSE_ERROR_CODE_SINCE, OFFSET_FETCH_TOPIC_ID_SINCE
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node

INVALID_OFFSET: Final = -1


async def handle(node: Node, request: OffsetFetchRequest, context: RequestContext) -> OffsetFetchResponse:
    """One result for each group."""
    if context.api_version >= OFFSET_FETCH_GROUPS_SINCE:
        groups = [await _fetch(node, group, context, is_stable_required=request.require_stable) for group in request.groups]
        return OffsetFetchResponse(groups=groups)
    topics = (
        None
        if request.topics is None
        else [OffsetFetchRequestTopics(topic.name, ZERO_UUID, topic.partition_indexes) for topic in request.topics]
    )
    single = OffsetFetchRequestGroup(group_id=request.group_id, topics=topics)
    fetched = await _fetch(node, single, context, is_stable_required=request.require_stable)
    return OffsetFetchResponse(error_code=fetched.error_code, topics=await node.slices.finish(map_in_steps(_for_one_group, fetched.topics)))


async def _fetch(
    node: Node, group: OffsetFetchRequestGroup, context: RequestContext, *, is_stable_required: bool
) -> OffsetFetchResponseGroup:
    access = node.access
    if access is not None and not _may_fetch(access, group, context):
        return _refused_group(group, ErrorCode.GROUP_AUTHORIZATION_FAILED, context)
    has_topic_ids = context.api_version >= OFFSET_FETCH_TOPIC_ID_SINCE
    unknown: list[OffsetFetchResponseTopics] = []
    asked = group
    if has_topic_ids and group.topics is not None:
        asked = OffsetFetchRequestGroup(group.group_id, group.member_id, group.member_epoch, [])
        for topic in group.topics:
            found = node.image.topics.by_id.get(topic.topic_id)
            if found is None:
                unknown.append(_refused_topic(topic, ErrorCode.UNKNOWN_TOPIC_ID))
            else:
                assert asked.topics is not None
                asked.topics.append(OffsetFetchRequestTopics(found.name, topic.topic_id, topic.partition_indexes))
    if access is not None and asked.topics is not None:
        asked, hidden = await node.slices.finish(_without_hidden(access, asked, context))
        unknown += hidden
    try:
        response = await node.groups.ask(
            group.group_id, lambda shard, ticket, now: shard.fetch_offsets(ticket, asked, is_stable_required=is_stable_required)
        )
    except RequestRefused as refused:
        return _refused_group(group, offset_fetch_error(refused.code), context)
    if isinstance(response, Unfinished):
        response = await node.slices.finish(response.steps)
    fetched = cast(OffsetFetchResponse, response).groups[0]
    if has_topic_ids and group.topics is None:
        fetched.topics = [topic for topic in fetched.topics if _has_id(node, topic)]
    if access is not None and group.topics is None:
        is_visible = partial(access.can, context, AclOperation.DESCRIBE, ResourceKind.TOPIC)
        fetched.topics = await node.slices.finish(filter_in_steps(lambda topic: is_visible(topic.name), fetched.topics))
    fetched.topics += unknown
    return fetched


def _may_fetch(access: Access, group: OffsetFetchRequestGroup, context: RequestContext) -> bool:
    """A request with topic ids has no names, so it needs an ACL of the group itself."""
    topics = group.topics
    if topics is not None and len(topics) == 1 and may_read_dlq_state(access, context, group.group_id, topics[0].name or ""):
        return True
    return access.may(context, AclOperation.DESCRIBE, ResourceKind.GROUP, group.group_id)


def _without_hidden(
    access: Access, group: OffsetFetchRequestGroup, context: RequestContext
) -> Steps[tuple[OffsetFetchRequestGroup, list[OffsetFetchResponseTopics]]]:
    """Return the request without the topics that the client may not describe, and error results for those."""
    visible, hidden = [], []
    for topic in group.topics or ():
        if access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic.name):
            visible.append(topic)
        else:
            hidden.append(_refused_topic(topic, ErrorCode.TOPIC_AUTHORIZATION_FAILED))
        yield
    return OffsetFetchRequestGroup(group.group_id, group.member_id, group.member_epoch, visible), hidden


def _has_id(node: Node, topic: OffsetFetchResponseTopics) -> bool:
    """Fill in the topic's id. Returns False if it has none, in which case the response cannot include it."""
    found = node.image.topics.by_name.get(topic.name)
    if found is not None and topic.topic_id == ZERO_UUID:
        topic.topic_id = found.id
    return topic.topic_id != ZERO_UUID


def _refused_topic(topic: OffsetFetchRequestTopics, code: ErrorCode) -> OffsetFetchResponseTopics:
    partitions = [
        OffsetFetchResponsePartitions(partition_index=index, committed_offset=INVALID_OFFSET, error_code=code)
        for index in topic.partition_indexes
    ]
    return OffsetFetchResponseTopics(name=topic.name, topic_id=topic.topic_id, partitions=partitions)


def _refused_group(group: OffsetFetchRequestGroup, code: ErrorCode, context: RequestContext) -> OffsetFetchResponseGroup:
    """Before version 2 only partitions have an error code."""
    if context.api_version >= OFFSET_FETCH_RESPONSE_ERROR_CODE_SINCE:
        return OffsetFetchResponseGroup(group_id=group.group_id, error_code=code)
    return OffsetFetchResponseGroup(group_id=group.group_id, topics=[_refused_topic(topic, code) for topic in group.topics or ()])


def _for_one_group(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic:
    partitions = [
        OffsetFetchResponsePartition(it.partition_index, it.committed_offset, it.committed_leader_epoch, it.metadata, it.error_code)
        for it in topic.partitions
    ]
    return OffsetFetchResponseTopic(name=topic.name, partitions=partitions)
