"""Creates the missing internal topics of a streams group on behalf of the member whose heartbeat found them missing.

The member needs the same ACLs and uses the same mutation quota as for CreateTopics. Failures are appended to the MISSING_INTERNAL_TOPICS
status, and the group retries after two heartbeat intervals.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers import forwarding
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.group.streams.status import StatusCode
from odradek.coordinator.group.streams.streams_groups import TopicsMissing
from odradek.coordinator.group.streams.topology import InternalTopic
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

log = logging.getLogger(__name__)

ERRORS_IN_STATUS_MAX: Final = 3
RETRY_INTERVALS: Final = 2
# The heartbeat waits for the controller at most this long, so that a slow controller does not cost the member its session.
WAIT_MS_MAX: Final = 2_000
DEFAULT_REPLICATION_FACTOR: Final = -1


async def create_internal_topics(node: Node, group_id: str, missing: TopicsMissing, context: RequestContext) -> None:
    """Start an attempt if one is due, and add the reason for a failure to `missing.response`."""
    status = next(status for status in missing.response.status or () if status.status_code == StatusCode.MISSING_INTERNAL_TOPICS)
    names = [topic.name for topic in missing.topics]
    denied = _denied_topics(node, names, context)
    if denied:
        status.status_detail += f"; Unauthorized to CREATE on topics {', '.join(denied)}."
        return
    creation = missing.creation
    now_ms = node.clock.monotonic_ms()
    if now_ms >= creation.retry_at_ms:
        creation.retry_at_ms = now_ms + RETRY_INTERVALS * missing.interval_ms
        errors = await _create(node, missing.topics, min(missing.interval_ms, WAIT_MS_MAX), context)
        if errors and errors != creation.error_by_topic:
            topic, reason = next(iter(errors.items()))
            log.warning(
                "cannot create the internal topics of a streams group",
                extra={
                    "group": group_id,
                    "topic": topic,
                    "reason": reason,
                    "help": "check that replication.factor does not exceed the number of brokers; the group retries",
                },
            )
        creation.error_by_topic = errors
    failures = [f"{name} ({creation.error_by_topic[name]})" for name in names if name in creation.error_by_topic]
    if failures:
        more = len(failures) - ERRORS_IN_STATUS_MAX
        status.status_detail += f"; Creation failed: {', '.join(failures[:ERRORS_IN_STATUS_MAX])}{f' and {more} more' if more > 0 else ''}."


def _denied_topics(node: Node, names: Sequence[str], context: RequestContext) -> list[str]:
    access = node.access
    if access is None or access.suffices(context, AclOperation.CREATE, ResourceKind.CLUSTER):
        return []
    return [name for name in names if not access.may(context, AclOperation.CREATE, ResourceKind.TOPIC, name)]


async def _create(node: Node, topics: Sequence[InternalTopic], wait_ms: int, context: RequestContext) -> Mapping[str, str]:
    """Return the error message of each topic that failed within `wait_ms`."""
    try:
        async with asyncio.timeout(wait_ms / 1000):
            # Cancelling would withdraw the request, so a controller that stays busy would never create the topics.
            return await asyncio.shield(_request_creation(node, topics, context))
    except TimeoutError:
        # The controller may still create the topics. If it does not, the next attempt does.
        return {}


async def _request_creation(node: Node, topics: Sequence[InternalTopic], context: RequestContext) -> Mapping[str, str]:
    """Send CreateTopics as the member's principal. A rejection is returned, because nobody may be waiting for an exception."""
    creatable = [
        CreatableTopic(
            name=topic.name,
            num_partitions=topic.partitions,
            replication_factor=topic.replication_factor or DEFAULT_REPLICATION_FACTOR,
            configs=[CreatableTopicConfig(name=config.key, value=config.value) for config in topic.topic_configs],
        )
        for topic in topics
    ]
    try:
        response = await forwarding.handle(node, CreateTopicsRequest(topics=creatable), _as_create_topics(context))
    except RequestRefused as refused:
        return {topic.name: str(refused) for topic in topics}
    return {
        result.name: result.error_message or ErrorCode(result.error_code).name
        for result in cast(CreateTopicsResponse, response).topics
        if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS)
    }


def _as_create_topics(context: RequestContext) -> RequestContext:
    return RequestContext(
        api_key=CreateTopicsRequest.API_KEY,
        api_version=CreateTopicsRequest.VERSION_MAX,
        correlation_id=context.correlation_id,
        client_id=context.client_id,
        listener_name=context.listener_name,
        client_host=context.client_host,
        client_port=context.client_port,
        dialled_host=context.dialled_host,
        dialled_port=context.dialled_port,
        connection_id=context.connection_id,
        identity=context.identity,
    )
