"""DescribeTopicPartitions (key 75): topics in name order, paginated by partition (KIP-966).

A page ends at the partition limit, and a cursor marks the start of the next. This is the only API that returns eligible leader replicas
(ELR).
"""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.steps import Steps, filter_in_steps
from odradek.broker.access.operations import operations_on
from odradek.broker.cluster_view.visible_replicas import VisibleReplicas
from odradek.config.broker.network_settings import MAX_REQUEST_PARTITION_SIZE_LIMIT
from odradek.controller.topic_names import is_internal_topic, topic_name_complaint
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.topics import TopicImage
from odradek.protocol.messages.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponseCursor,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


def handle(
    node: Node, request: DescribeTopicPartitionsRequest, context: RequestContext
) -> DescribeTopicPartitionsResponse | Awaitable[DescribeTopicPartitionsResponse]:
    """Return one page."""
    return node.slices.run(_describe(node, request, context))


def _describe(node: Node, request: DescribeTopicPartitionsRequest, context: RequestContext) -> Steps[DescribeTopicPartitionsResponse]:
    names = _names_from_cursor(request, list(node.image.topics.by_name))
    limit = max(min(node.settings[MAX_REQUEST_PARTITION_SIZE_LIMIT], request.response_partition_limit), 1)
    page = _Page(node, context, limit)
    hidden = yield from _hidden(node, names, context, is_asked=bool(request.topics))
    for name in names:
        if name in hidden:
            continue
        first_index = request.cursor.partition_index if request.cursor is not None and name == request.cursor.topic_name else 0
        if not page.add(name, first_index):
            break
        yield
    if request.topics:
        page.response.topics += [_refused(name) for name in hidden]
    return page.response


def _hidden(node: Node, names: list[str], context: RequestContext, *, is_asked: bool) -> Steps[dict[str, None]]:
    """Return the topics that the client may not describe. Only those that it requested by name get an error."""
    access = node.access
    if access is None:
        return {}
    is_visible = access.may if is_asked else access.can
    return dict.fromkeys(
        (yield from filter_in_steps(lambda name: not is_visible(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name), names))
    )


def _names_from_cursor(request: DescribeTopicPartitionsRequest, all_names: list[str]) -> list[str]:
    asked = [topic.name for topic in request.topics]
    if request.cursor is None:
        return sorted(set(asked or all_names))
    names = sorted({name for name in (asked or all_names) if name >= request.cursor.topic_name})
    if asked and request.cursor.topic_name not in names:
        raise RequestRefused(
            ErrorCode.INVALID_REQUEST,
            f"DescribeTopicPartitionsRequest topic list should contain the cursor topic: {request.cursor.topic_name}",
        )
    if request.cursor.partition_index < 0:
        raise RequestRefused(
            ErrorCode.INVALID_REQUEST,
            "DescribeTopicPartitionsRequest cursor partition must be valid: "
            f"Cursor(topicName='{request.cursor.topic_name}', partitionIndex={request.cursor.partition_index})",
        )
    return names


class _Page:
    """Fills one response up to a number of partitions."""

    __slots__ = ("_access", "_context", "_image", "_remaining", "_replicas", "response")

    def __init__(self, node: Node, context: RequestContext, limit: int) -> None:
        self._image = node.image
        self._access = node.access
        self._context = context
        self._replicas = VisibleReplicas(node.endpoints, self._image, context)
        self._remaining = limit
        self.response = DescribeTopicPartitionsResponse()

    def add(self, name: str, first_index: int) -> bool:
        """Add the topic's partitions from `first_index`. Returns False when the page is complete."""
        if self._remaining == 0:
            self.response.next_cursor = DescribeTopicPartitionsResponseCursor(topic_name=name, partition_index=0)
            return False
        topic = self._image.topics.by_name.get(name)
        if topic is None:
            self.response.topics.append(_unknown(name, self._operations_on(name)))
            return True
        end_index = min(first_index + self._remaining, len(topic.partitions))
        self.response.topics.append(self._described(topic, first_index, end_index))
        if end_index < len(topic.partitions):
            self.response.next_cursor = DescribeTopicPartitionsResponseCursor(topic_name=name, partition_index=end_index)
            return False
        self._remaining -= max(end_index - first_index, 0)
        return True

    def _described(self, topic: TopicImage, first_index: int, end_index: int) -> DescribeTopicPartitionsResponseTopic:
        return DescribeTopicPartitionsResponseTopic(
            name=topic.name,
            topic_id=topic.id,
            is_internal=is_internal_topic(topic.name),
            partitions=[self._partition(index, topic.partitions[index]) for index in range(first_index, end_index)],
            topic_authorized_operations=self._operations_on(topic.name),
        )

    def _operations_on(self, name: str) -> int:
        return operations_on(self._access, self._context, ResourceKind.TOPIC, name)

    def _partition(self, index: int, registration: PartitionRegistration) -> DescribeTopicPartitionsResponsePartition:
        return DescribeTopicPartitionsResponsePartition(
            partition_index=index,
            leader_id=self._replicas.leader(registration),
            leader_epoch=registration.leader_epoch,
            replica_nodes=list(registration.replicas),
            isr_nodes=list(registration.isr),
            eligible_leader_replicas=list(registration.eligible_leader_replicas),
            last_known_elr=list(registration.last_known_elr),
            offline_replicas=self._replicas.offline(registration),
        )


def _unknown(name: str, operations: int) -> DescribeTopicPartitionsResponseTopic:
    is_legal = topic_name_complaint(name) is None
    return DescribeTopicPartitionsResponseTopic(
        error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if is_legal else ErrorCode.INVALID_TOPIC_EXCEPTION,
        name=name,
        is_internal=is_internal_topic(name),
        topic_authorized_operations=operations,
    )


def _refused(name: str) -> DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponseTopic(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, name=name)
