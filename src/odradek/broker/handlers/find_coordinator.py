"""FindCoordinator (key 10): returns the coordinator of a group, transactional id or share partition.

The coordinator is the leader of the key's partition of an internal topic. The first request for a coordinator type creates that topic, and
clients retry until it exists. Only brokers may look up share coordinators.
"""

from __future__ import annotations

from collections.abc import Coroutine, Mapping
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.broker.access.dlq_state import may_read_dlq_state
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.requests.context import RequestContext
from odradek.controller.topic_names import GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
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
TOPIC_BY_KEY_TYPE: Final = {GROUP: GROUP_METADATA_TOPIC, TRANSACTION: TRANSACTION_STATE_TOPIC, SHARE: SHARE_GROUP_STATE_TOPIC}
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
        is_batched = context.api_version >= FIND_COORDINATOR_COORDINATOR_KEYS_SINCE
        return refusals.refusal(request, context, ErrorCode.INVALID_REQUEST, "" if is_batched else "Share keys need version 6.")
    access = node.access
    if request.key_type == SHARE and access is not None and not access.may(context, AclOperation.CLUSTER_ACTION, ResourceKind.CLUSTER):
        return refusals.refusal(request, context, ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "Only brokers may look up share coordinators.")
    topic = TOPIC_BY_KEY_TYPE[request.key_type]
    keys = request.coordinator_keys if context.api_version >= FIND_COORDINATOR_COORDINATOR_KEYS_SINCE else [request.key]
    rejected = _rejected(node, request.key_type, keys, context)
    if node.standby is not None and (reason := node.standby.write_rejection) is not None and not rejected:
        # A read-only cluster loads no coordinators. Clients retry, and continue after a promotion.
        return refusals.refusal(request, context, ErrorCode.COORDINATOR_NOT_AVAILABLE, reason)
    if topic not in node.image.topics.by_name and any(key not in rejected for key in keys):
        return _make_topic(node, topic, request, context, rejected)
    return _found(node, topic, request, context, rejected)


def _rejected(node: Node, key_type: int, keys: list[str], context: RequestContext) -> Mapping[str, ErrorCode]:
    """Return the error for each key that is invalid, or that the client may not describe."""
    if key_type == SHARE:
        return {key: ErrorCode.INVALID_REQUEST for key in keys if _canonical_share_key(key) is None}
    access = node.access
    if access is None:
        return {}
    kind, code = RIGHT_BY_KEY_TYPE[key_type]
    if key_type == GROUP:
        keys = [key for key in keys if not may_read_dlq_state(access, context, key)]
    return {key: code for key in keys if not access.may(context, AclOperation.DESCRIBE, kind, key)}


def _canonical_share_key(text: str) -> str | None:
    # A node without share groups never imports this module.
    from odradek.coordinator.share.state import coordinator_key, parse_coordinator_key

    key = parse_coordinator_key(text)
    return None if key is None else coordinator_key(key)


async def _make_topic(
    node: Node, topic: str, request: FindCoordinatorRequest, context: RequestContext, rejected: Mapping[str, ErrorCode]
) -> Message:
    await node.auto_topics.ensure(topic, context)
    return _found(node, topic, request, context, rejected)


def _found(node: Node, topic: str, request: FindCoordinatorRequest, context: RequestContext, rejected: Mapping[str, ErrorCode]) -> Message:
    def found_for(key: str) -> Coordinator:
        return _nobody(key, rejected[key]) if key in rejected else _coordinator_of(node, topic, key, context)

    if context.api_version >= FIND_COORDINATOR_COORDINATOR_KEYS_SINCE:
        return FindCoordinatorResponse(coordinators=[found_for(key) for key in request.coordinator_keys])
    found = found_for(request.key)
    if found.error_code != ErrorCode.NONE:
        return refusals.refusal(request, context, ErrorCode(found.error_code), error_entry(found.error_code).sentence)
    return FindCoordinatorResponse(error_message=ErrorCode.NONE.name, node_id=found.node_id, host=found.host, port=found.port)


def _coordinator_of(node: Node, topic_name: str, key: str, context: RequestContext) -> Coordinator:
    topic = node.image.topics.by_name.get(topic_name)
    hashed = (_canonical_share_key(key) or key) if topic_name == SHARE_GROUP_STATE_TOPIC else key
    registration = None if topic is None else topic.partitions.get(partition_of(hashed, len(topic.partitions)))
    broker = None if registration is None else node.image.cluster.brokers.get(registration.leader)
    endpoint = None if broker is None or broker.is_fenced else node.endpoints.of(broker, context)
    if broker is None or endpoint is None:
        return _nobody(key, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    host, port = endpoint
    return Coordinator(key=key, node_id=broker.node_id, host=host, port=port, error_message="")


def _nobody(key: str, code: ErrorCode) -> Coordinator:
    return Coordinator(key=key, node_id=NOBODY, host="", port=NOBODY, error_code=code, error_message="")
