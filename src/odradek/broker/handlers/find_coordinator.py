"""FindCoordinator (key 10): returns the coordinator of a group or transactional id, which is the leader of its state partition.

The first request for a coordinator type creates its internal topic, and clients retry until that exists. This release has no share
coordinator: such requests get a retriable error and create no topic.
"""

from __future__ import annotations

from collections.abc import Coroutine, Set
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC
from odradek.coordinator.placement import partition_of
from odradek.protocol.field_versions import FIND_COORDINATOR_COORDINATOR_KEYS_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node

GROUP: Final = 0
TRANSACTION: Final = 1
SHARE: Final = 2
SHARE_VERSION_MIN: Final = 6
TOPIC_BY_KEY_TYPE: Final = {GROUP: GROUP_METADATA_TOPIC, TRANSACTION: TRANSACTION_STATE_TOPIC}
# The ACL resource type and authorization error of each key type.
RIGHT_BY_KEY_TYPE: Final = {
    GROUP: (ResourceKind.GROUP, ErrorCode.GROUP_AUTHORIZATION_FAILED),
    TRANSACTION: (ResourceKind.TRANSACTIONAL_ID, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
}
NOBODY: Final = -1


def handle(node: Node, request: FindCoordinatorRequest, context: RequestContext) -> Message | Coroutine[None, None, Message]:
    """One coordinator for each key."""
    if request.key_type not in (GROUP, TRANSACTION, SHARE):
        return refusals.refusal(request, context, ErrorCode.INVALID_REQUEST, None)
    if request.key_type == SHARE and context.api_version < SHARE_VERSION_MIN:
        # As an error for each key rather than for the request, this has no message.
        return refusals.refusal(request, context, ErrorCode.INVALID_REQUEST, "")
    topic = TOPIC_BY_KEY_TYPE.get(request.key_type)
    if topic is None:
        if node.access is not None and not node.access.may(context, AclOperation.CLUSTER_ACTION, ResourceKind.CLUSTER):
            return refusals.refusal(request, context, ErrorCode.CLUSTER_AUTHORIZATION_FAILED, None)
        return refusals.refusal(request, context, ErrorCode.COORDINATOR_NOT_AVAILABLE, None)
    keys = request.coordinator_keys if context.api_version >= FIND_COORDINATOR_COORDINATOR_KEYS_SINCE else [request.key]
    hidden = _hidden(node, request.key_type, keys, context)
    if topic not in node.image.topics.by_name and len(hidden) < len(keys):
        return _make_topic(node, topic, request, context, hidden)
    return _found(node, topic, request, context, hidden)


def _hidden(node: Node, key_type: int, keys: list[str], context: RequestContext) -> Set[str]:
    """Return the groups or transactional ids that the client may not describe."""
    access = node.access
    if access is None:
        return frozenset()
    kind, _ = RIGHT_BY_KEY_TYPE[key_type]
    return {key for key in keys if not access.may(context, AclOperation.DESCRIBE, kind, key)}


async def _make_topic(node: Node, topic: str, request: FindCoordinatorRequest, context: RequestContext, hidden: Set[str]) -> Message:
    await node.auto_topics.ensure(topic, context)
    return _found(node, topic, request, context, hidden)


def _found(node: Node, topic: str, request: FindCoordinatorRequest, context: RequestContext, hidden: Set[str]) -> Message:
    _, code = RIGHT_BY_KEY_TYPE[request.key_type]

    def found_for(key: str) -> Coordinator:
        return _nobody(key, code) if key in hidden else _coordinator_of(node, topic, key, context)

    if context.api_version >= FIND_COORDINATOR_COORDINATOR_KEYS_SINCE:
        return FindCoordinatorResponse(coordinators=[found_for(key) for key in request.coordinator_keys])
    found = found_for(request.key)
    if found.error_code != ErrorCode.NONE:
        return refusals.refusal(request, context, ErrorCode(found.error_code), None)
    return FindCoordinatorResponse(error_message=ErrorCode.NONE.name, node_id=found.node_id, host=found.host, port=found.port)


def _coordinator_of(node: Node, topic_name: str, key: str, context: RequestContext) -> Coordinator:
    topic = node.image.topics.by_name.get(topic_name)
    registration = None if topic is None else topic.partitions.get(partition_of(key, len(topic.partitions)))
    broker = None if registration is None else node.image.cluster.brokers.get(registration.leader)
    endpoint = None if broker is None or broker.is_fenced else node.endpoints.of(broker, context)
    if broker is None or endpoint is None:
        return _nobody(key, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    host, port = endpoint
    return Coordinator(key=key, node_id=broker.node_id, host=host, port=port, error_message="")


def _nobody(key: str, code: ErrorCode) -> Coordinator:
    return Coordinator(key=key, node_id=NOBODY, host="", port=NOBODY, error_code=code, error_message="")
