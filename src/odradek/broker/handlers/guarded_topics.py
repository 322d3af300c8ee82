"""The ACL rules specific to CreateTopics and DeleteTopics, including what their responses may reveal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.protocol.field_versions import DELETE_TOPICS_TOPICS_SINCE
from odradek.protocol.messages.create_topics import CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsResponse
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext
    from odradek.protocol.message import Message

UNKNOWN_COUNT: Final = -1


def list_of_deleted(context: RequestContext) -> str:
    """Return the name of the DeleteTopics field that lists the topics in this version."""
    return "topics" if context.api_version >= DELETE_TOPICS_TOPICS_SINCE else "topic_names"


def deletion_by_name(access: Access, node: Node, name: str, context: RequestContext) -> ErrorCode:
    """Authorize deleting a topic by name, in Kafka's order: DESCRIBE, then whether the topic exists, then DELETE."""
    if not access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name):
        # Record the permission that is missing in the audit log.
        has_delete = access.can(context, AclOperation.DELETE, ResourceKind.TOPIC, name)
        access.may(context, AclOperation.DESCRIBE if has_delete else AclOperation.DELETE, ResourceKind.TOPIC, name)
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    if access.may(context, AclOperation.DELETE, ResourceKind.TOPIC, name):
        return ErrorCode.NONE
    # An unknown topic is not passed on to the controller, where it might exist by then.
    return ErrorCode.TOPIC_AUTHORIZATION_FAILED if name in node.image.topics.by_name else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def hide_settings(access: Access, response: Message, context: RequestContext) -> None:
    """Remove a created topic's configs and counts from the response if the client lacks DESCRIBE_CONFIGS."""
    for topic in cast(CreateTopicsResponse, response).topics:
        is_made = topic.error_code == ErrorCode.NONE
        if is_made and not access.can(context, AclOperation.DESCRIBE_CONFIGS, ResourceKind.TOPIC, topic.name):
            topic.topic_config_error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            topic.num_partitions = topic.replication_factor = UNKNOWN_COUNT
            topic.configs = []


def name_known(access: Access, node: Node, response: Message, context: RequestContext) -> None:
    """Add the name to each denied deletion by topic id, if the client may describe that topic."""
    for result in cast(DeleteTopicsResponse, response).responses:
        topic = node.image.topics.by_id.get(result.topic_id) if result.name is None else None
        if topic is not None and access.can(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic.name):
            result.name = topic.name
