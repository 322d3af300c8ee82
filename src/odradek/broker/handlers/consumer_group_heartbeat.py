"""ConsumerGroupHeartbeat (key 68): a member joins a group, stays in it or leaves it, and receives its assignment (KIP-848)."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.steps import Steps
from odradek.broker.handlers.group_asking import caller_of
from odradek.broker.handlers.protocol_gates import require_offsets_topic, require_protocol
from odradek.broker.requests.context import RequestContext
from odradek.coordinator.group.consumer.re2j_syntax import NotAnExpression
from odradek.coordinator.group.consumer.subscription_hash import prepare_hash
from odradek.coordinator.group.consumer.topic_regex import matching_topics
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

# With more topics in the cluster, a new subscription is matched and hashed in slices, before the coordinator needs the results.
INLINE_TOPICS_MAX: Final = 200


async def handle(node: Node, request: ConsumerGroupHeartbeatRequest, context: RequestContext) -> ConsumerGroupHeartbeatResponse:
    """The response includes the member's assignment if it has changed."""
    require_protocol(node, "consumer", is_heartbeat=True)
    has_subscription = request.subscribed_topic_names or request.subscribed_topic_regex
    if has_subscription and not await node.slices.finish(_prepare_subscription(node, request, context)):
        return ConsumerGroupHeartbeatResponse(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, error_message=None)
    await require_offsets_topic(node, context)
    caller = caller_of(context, node.access)
    response = await node.groups.ask(request.group_id, lambda shard, ticket, now: shard.consumer_heartbeat(ticket, request, caller, now))
    return cast(ConsumerGroupHeartbeatResponse, response)


def _prepare_subscription(node: Node, request: ConsumerGroupHeartbeatRequest, context: RequestContext) -> Steps[bool]:
    """Return whether the client may describe the topics that it names."""
    names = request.subscribed_topic_names or []
    if node.access is not None:
        for name in names:
            if not node.access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name):
                return False
            yield
    if len(node.image.topics.by_name) > INLINE_TOPICS_MAX:
        yield from prepare_hash(frozenset(names), node.image)
        if request.subscribed_topic_regex:
            # The coordinator reports an invalid expression.
            with suppress(NotAnExpression):
                yield from prepare_hash(matching_topics(request.subscribed_topic_regex, node.image.topics.by_name), node.image)
    return True
