"""Applies the controller mutation quota to CreateTopics, DeleteTopics and CreatePartitions (KIP-599).

Topics are accepted in order until the quota is exhausted. The rest are rejected, and the client retries after the response's throttle time.
Older clients have all their topics accepted and are throttled afterwards.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.handlers.topic_slices import send_to_controller
from odradek.config.broker.node_settings import NUM_PARTITIONS
from odradek.protocol import api_keys, apis
from odradek.protocol.field_versions import DELETE_TOPICS_TOPICS_SINCE

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext
    from odradek.protocol.message import Message

# By API: the first version that supports THROTTLING_QUOTA_EXCEEDED.
STRICT_SINCE: Final[Mapping[int, int]] = {api_keys.CREATE_TOPICS: 6, api_keys.DELETE_TOPICS: 5, api_keys.CREATE_PARTITIONS: 3}
REFUSED: Final = "The throttling quota has been exceeded."


async def decide_within_limits(node: Node, request: Message, context: RequestContext) -> Message:
    """Forward the topics that fit into the quota to the controller, and add errors for the rest."""
    # A forwarded request arrives on a node's connection, but belongs to a client.
    is_exempt = not context.is_forwarded and node.cluster_connections.is_exempt(context.connection_id, context.identity)
    permits = None if is_exempt else node.mutations.of(context)
    if permits is None or getattr(request, "validate_only", False):
        return await send_to_controller(node, request, context)
    list_name = _list_of(context)
    counts: dict[str, int] = {}
    decided, refused = [], []
    for topic in getattr(request, list_name):
        if context.api_version >= STRICT_SINCE[context.api_key] and permits.wait_ms > 0:
            refused.append(topic)
            continue
        name, count = _change(node, topic, context)
        counts[name] = count
        permits.take(count)
        decided.append(topic)
    only_refused = copy.copy(request)
    setattr(only_refused, list_name, refused)
    setattr(request, list_name, decided)
    response = await send_to_controller(node, request, context) if decided else apis.response_type(context.api_key)()
    for result in _results(response):
        if result.error_code != ErrorCode.NONE:
            permits.take(-counts.pop(result.name or "", 0))
    if refused:
        code = ErrorCode.THROTTLING_QUOTA_EXCEEDED
        refusals.add_items(response, refusals.refusal_of_items(only_refused, context, code, REFUSED), context)
    cast(Any, response).throttle_time_ms = permits.wait_ms
    return response


def _list_of(context: RequestContext) -> str:
    is_by_name_alone = context.api_key == api_keys.DELETE_TOPICS and context.api_version < DELETE_TOPICS_TOPICS_SINCE
    return "topic_names" if is_by_name_alone else "topics"


def _results(response: Message) -> list[Any]:
    """Return the per-topic results of any of the three response types."""
    name = next(name for name in ("topics", "responses", "results") if hasattr(response, name))
    return cast(list[Any], getattr(response, name))


def _change(node: Node, topic: Any, context: RequestContext) -> tuple[str, int]:
    """Return the topic's name and the number of partitions that the request creates or deletes."""
    if context.api_key == api_keys.CREATE_TOPICS:
        return topic.name, len(topic.assignments) or (topic.num_partitions if topic.num_partitions > 0 else node.settings[NUM_PARTITIONS])
    topics = node.image.topics
    known = topics.by_name.get(topic if isinstance(topic, str) else topic.name or "")
    if known is None and context.api_key == api_keys.DELETE_TOPICS and not isinstance(topic, str):
        known = topics.by_id.get(topic.topic_id)
    if known is None:
        return "", 0
    count = len(known.partitions)
    return known.name, max(topic.count - count, 0) if context.api_key == api_keys.CREATE_PARTITIONS else count
