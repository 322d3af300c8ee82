"""Metadata (key 3): the topics, their partitions' leaders, and the brokers' addresses.

Unknown topics are created if both the client and `auto.create.topics.enable` allow it. Kafka responds before such a topic exists, and the
client retries. Odradek waits for the topic, which saves that round trip.

Version 0: an empty list requests all topics. Offline replicas are omitted, with REPLICA_NOT_AVAILABLE.
Version 1: null requests all topics; the response has the controller, racks, and which topics are internal.
Version 2: the response has the cluster id.
Version 3: the response has a throttle time.
Version 4: the request can disallow topic creation, which older versions always allow.
Version 5: the response has the offline replicas.
Version 6: a leader without the client's listener gives LISTENER_NOT_FOUND instead of LEADER_NOT_AVAILABLE.
Version 7: the response has leader epochs.
Version 8: the request can ask for authorized operations.
Version 9: flexible (KIP-482).
Version 10: the response has topic ids.
Version 11: the cluster's authorized operations move to DescribeCluster.
Version 12: topics can be requested by id.
Version 13: the response has a top-level error code.
"""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Sequence
from typing import TYPE_CHECKING, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.base.steps import Steps, map_in_steps
from odradek.broker.access.operations import cluster_operations, operations_on
from odradek.broker.cluster_view.encoded_topics import View
from odradek.broker.cluster_view.visible_replicas import VisibleReplicas
from odradek.broker.handlers.broker_probes import choose_reachable
from odradek.broker.requests.authorized_operations import NOT_ASKED
from odradek.broker.requests.large_responses import EncodedArray
from odradek.config.broker.node_settings import AUTO_CREATE_TOPICS_ENABLE
from odradek.controller.topic_names import is_internal_topic, topic_name_complaint
from odradek.metadata.partition_registration import NO_LEADER, PartitionRegistration
from odradek.metadata.topics import TopicImage
from odradek.protocol.messages.metadata import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext

ASKS_BY_ID_SINCE = 12
KNOWS_LISTENER_NOT_FOUND_SINCE = 6
NO_CONTROLLER = -1
# A list of all topics is cached as a whole from this length on, because clients tend to request it together.
CACHED_LISTING_TOPICS_MIN = 500


def handle(node: Node, request: MetadataRequest, context: RequestContext) -> MetadataResponse | Awaitable[MetadataResponse]:
    """Respond immediately, unless there are many topics, or one must be created first."""
    return node.slices.run(_serve(node, request, context))


def _serve(node: Node, request: MetadataRequest, context: RequestContext) -> Steps[MetadataResponse | Awaitable[MetadataResponse]]:
    asked = _asked(request, context.api_version)
    refused: dict[str, ErrorCode] = {}
    if asked is not None:
        _check(asked, context.api_version)
        if node.access is not None:
            refused = yield from _refused_topics(node, node.access, asked, context)
        missing = [name for name in _names_to_create(node, request, asked) if name not in refused]
        if missing and node.access is not None:
            missing = _creatable(node.access, missing, refused, context)
        if missing:
            return _create_and_respond(node, request, context, asked, missing, refused)
    return (yield from _respond(node, request, context, asked, refused))


def _refused_topics(
    node: Node, access: Access, asked: Iterable[MetadataRequestTopic], context: RequestContext
) -> Steps[dict[str, ErrorCode]]:
    """Return an error for each topic name that the client may not describe, whether or not the topic exists."""
    names = {topic.name for topic in asked if topic.name or (topic.name == "" and topic.topic_id == ZERO_UUID)} | {
        known.name for topic in asked if (known := node.image.topics.by_id.get(topic.topic_id)) is not None
    }
    allowed = yield from map_in_steps(lambda name: access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, name), names)
    return {name: ErrorCode.TOPIC_AUTHORIZATION_FAILED for name, is_allowed in zip(names, allowed, strict=True) if not is_allowed}


def _creatable(access: Access, missing: list[str], refused: dict[str, ErrorCode], context: RequestContext) -> list[str]:
    """Return the missing topics that the client may create, and add the others to `refused`."""
    if access.suffices(context, AclOperation.CREATE, ResourceKind.CLUSTER):
        return missing
    for name in missing:
        if not access.may(context, AclOperation.CREATE, ResourceKind.TOPIC, name):
            refused[name] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    return [name for name in missing if name not in refused]


async def _create_and_respond(
    node: Node,
    request: MetadataRequest,
    context: RequestContext,
    asked: list[MetadataRequestTopic],
    missing: list[str],
    refused: dict[str, ErrorCode],
) -> MetadataResponse:
    errors = refused | await node.auto_topics.create(missing, context)
    return await node.slices.finish(_respond(node, request, context, asked, errors))


def _asked(request: MetadataRequest, api_version: int) -> list[MetadataRequestTopic] | None:
    """Return the requested topics, or None for all. Version 0 has no null and uses an empty list for all."""
    if request.topics is None or (api_version == 0 and not request.topics):
        return None
    return request.topics


def _check(asked: Sequence[MetadataRequestTopic], api_version: int) -> None:
    if api_version >= ASKS_BY_ID_SINCE:
        return
    for topic in asked:
        if topic.name is None:
            # The error response echoes the topics, and these versions cannot encode a null name.
            for nameless in asked:
                nameless.name = nameless.name or ""
            raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Topic name can not be null for version {api_version}")
        if topic.topic_id != ZERO_UUID:
            raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Topic IDs are not supported in requests for version {api_version}")


def _names_to_create(node: Node, request: MetadataRequest, asked: Iterable[MetadataRequestTopic]) -> list[str]:
    if not request.allow_auto_topic_creation or not node.settings[AUTO_CREATE_TOPICS_ENABLE]:
        return []
    if any(topic.topic_id != ZERO_UUID for topic in asked):
        return []
    topics = node.image.topics.by_name
    return [
        topic.name for topic in asked if topic.name is not None and topic.name not in topics and topic_name_complaint(topic.name) is None
    ]


def _respond(
    node: Node,
    request: MetadataRequest,
    context: RequestContext,
    asked: list[MetadataRequestTopic] | None,
    errors: dict[str, ErrorCode],
) -> Steps[MetadataResponse]:
    """`errors` holds the topics that could not be created or that the client may not describe."""
    image = node.image
    replicas = VisibleReplicas(node.endpoints, image, context)
    builder = _TopicsBuilder(node, request, context, replicas, errors)
    topics = yield from builder.all() if asked is None else builder.asked(asked)
    brokers = [
        MetadataResponseBroker(node_id=broker.node_id, host=host, port=port, rack=broker.rack)
        for broker, host, port in replicas.brokers()
        if not broker.is_fenced
    ]
    return MetadataResponse(
        brokers=brokers,
        cluster_id=node.cluster_id,
        # Clients send controller requests to this broker. Any broker forwards them, so Kafka returns a random one.
        controller_id=choose_reachable(node, [broker.node_id for broker in brokers]) if brokers else NO_CONTROLLER,
        topics=topics,
        cluster_authorized_operations=(
            cluster_operations(node.access, context) if request.include_cluster_authorized_operations else NOT_ASKED
        ),
    )


class _TopicsBuilder:
    """Builds the topic entries of one response."""

    __slots__ = ("_access", "_context", "_encoded", "_errors", "_image", "_replicas", "_tells_operations", "_view")

    def __init__(
        self,
        node: Node,
        request: MetadataRequest,
        context: RequestContext,
        replicas: VisibleReplicas,
        errors: dict[str, ErrorCode],
    ) -> None:
        self._image = node.image
        self._encoded = node.encoded_topics
        self._replicas = replicas
        self._access = node.access
        self._context = context
        self._tells_operations = request.include_topic_authorized_operations
        self._view = View(context.listener_name, context.api_version, self._operations_on(""))
        self._errors = errors

    def all(self) -> Steps[list[MetadataResponseTopic]]:
        """Return every topic that the client may describe."""
        access = self._access
        identity = self._context.identity
        key = (self._view, None if access is None else (identity.principal, identity.host))
        listings = self._encoded.listings(self._image)
        topics = []
        for topic in self._image.topics.by_name.values():
            # A concurrent request may finish first.
            if listings and key in listings:
                return cast("list[MetadataResponseTopic]", listings[key])
            if access is None or access.can(self._context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic.name):
                topics.append(self.known(topic))
            yield
        if len(topics) < CACHED_LISTING_TOPICS_MIN:
            return topics
        listings[key] = EncodedArray.of(topics, self._view.version)
        return cast("list[MetadataResponseTopic]", listings[key])

    def asked(self, asked: Iterable[MetadataRequestTopic]) -> Steps[list[MetadataResponseTopic]]:
        """Return each requested topic once. If the request has any topic ids, its names are ignored."""
        ids = {topic.topic_id: None for topic in asked if topic.topic_id != ZERO_UUID}
        if ids:
            return map_in_steps(self._by_id, ids)
        names = {topic.name: None for topic in asked if topic.name is not None}
        return map_in_steps(self._by_name, names)

    def known(self, topic: TopicImage) -> MetadataResponseTopic:
        if self._access is not None and self._tells_operations:
            self._view = self._view._replace(authorized_operations=self._operations_on(topic.name))
        return self._encoded.topic(self._view, topic, self._image.cluster, self._described)

    def _operations_on(self, name: str) -> int:
        return operations_on(self._access, self._context, ResourceKind.TOPIC, name) if self._tells_operations else NOT_ASKED

    def _described(self, topic: TopicImage) -> MetadataResponseTopic:
        return MetadataResponseTopic(
            name=topic.name,
            topic_id=topic.id,
            is_internal=is_internal_topic(topic.name),
            partitions=[self._partition(index, registration) for index, registration in topic.partitions.items()],
            topic_authorized_operations=self._view.authorized_operations,
        )

    def _by_id(self, topic_id: Uuid) -> MetadataResponseTopic:
        topic = self._image.topics.by_id.get(topic_id)
        if topic is None:
            return MetadataResponseTopic(error_code=ErrorCode.UNKNOWN_TOPIC_ID, name=None, topic_id=topic_id)
        if topic.name in self._errors:
            return MetadataResponseTopic(error_code=self._errors[topic.name], name=None, topic_id=topic_id)
        # The topic may have been created after the slice that authorized the request.
        if self._access is not None and not self._access.can(self._context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic.name):
            return MetadataResponseTopic(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED, name=None, topic_id=topic_id)
        return self.known(topic)

    def _by_name(self, name: str) -> MetadataResponseTopic:
        code = self._errors.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            return MetadataResponseTopic(error_code=code, name=name)
        topic = self._image.topics.by_name.get(name)
        if topic is not None:
            return self.known(topic)
        if topic_name_complaint(name) is not None:
            code = ErrorCode.INVALID_TOPIC_EXCEPTION
        return MetadataResponseTopic(
            error_code=code, name=name, is_internal=is_internal_topic(name), topic_authorized_operations=self._operations_on(name)
        )

    def _partition(self, index: int, registration: PartitionRegistration) -> MetadataResponsePartition:
        leader = self._replicas.leader(registration)
        code = ErrorCode.NONE
        if leader == NO_LEADER:
            is_unreachable = registration.leader in self._image.cluster.brokers
            code = ErrorCode.LEADER_NOT_AVAILABLE
            if is_unreachable and self._view.version >= KNOWS_LISTENER_NOT_FOUND_SINCE:
                code = ErrorCode.LISTENER_NOT_FOUND
        replicas, isr = list(registration.replicas), list(registration.isr)
        if self._view.version == 0:
            # Version 0 lists only live replicas, and returns an error if any were omitted.
            offline = self._replicas.offline(registration)
            replicas = [broker_id for broker_id in replicas if broker_id not in offline]
            isr = [broker_id for broker_id in isr if broker_id not in offline]
            if code is ErrorCode.NONE and (len(replicas), len(isr)) != (len(registration.replicas), len(registration.isr)):
                code = ErrorCode.REPLICA_NOT_AVAILABLE
        return MetadataResponsePartition(
            error_code=code,
            partition_index=index,
            leader_id=leader,
            leader_epoch=registration.leader_epoch,
            replica_nodes=replicas,
            isr_nodes=isr,
            offline_replicas=self._replicas.offline(registration),
        )
