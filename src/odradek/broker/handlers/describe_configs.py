"""DescribeConfigs (key 32): the configs of topics, brokers, groups and client metrics subscriptions, and the log levels.

Each resource has its own result or error. As in Kafka, only an unknown resource type fails the whole request.

The broker resources named in `protocol/tracing.py` carry `odradek trace`, and the queries about standby clusters.

Version 3: the response has the type of each config and, if requested, its documentation.
Version 4: flexible (KIP-482).
"""

from __future__ import annotations

from collections.abc import Awaitable
from functools import partial
from typing import Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.steps import Steps, map_in_steps
from odradek.broker.configs import description
from odradek.broker.configs.log_levels import levels
from odradek.broker.groups import positions
from odradek.broker.handlers.broker_probes import brokers_to_probe, probe_brokers
from odradek.broker.handlers.controller_probes import probe_voters, voters_to_probe
from odradek.broker.logs import cleaner_progress, write_times
from odradek.broker.logs.peer_queries import entries_of
from odradek.broker.node import Node
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.large_responses import EncodedArray
from odradek.config.resource_type import RESOURCE_TYPES, ResourceType
from odradek.controller.topic_names import topic_name_complaint
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from odradek.protocol.node_problems import PROBLEMS_KEY, encode_problems
from odradek.protocol.tracing import CREDENTIALS_KEY, STALLED_TABLES_KEY, TRACE_RESOURCES, is_standby_resource
from odradek.security.acl import AclOperation, ResourceKind

# In a request with more resources, topics with the same overrides share their encoded entries. A topic takes about a millisecond.
SEPARATE_RESOURCES_MAX: Final = 20


def handle(
    node: Node, request: DescribeConfigsRequest, context: RequestContext
) -> DescribeConfigsResponse | Awaitable[DescribeConfigsResponse]:
    """Describe each resource.

    Raises:
        RequestRefused: INVALID_REQUEST, a resource type is unknown.
    """
    for resource in request.resources:
        if resource.resource_type not in RESOURCE_TYPES:
            message = f"Unexpected resource type UNKNOWN for resource {resource.resource_name}"
            raise RequestRefused(ErrorCode.INVALID_REQUEST, message)
    if is_standby_resource(request.resources):
        from odradek.broker.handlers.standby import answer_query

        return answer_query(node, request, context)
    probed_ids = brokers_to_probe(node, request)
    if probed_ids:
        return probe_brokers(node, probed_ids)
    voters = voters_to_probe(node, request)
    if voters:
        return probe_voters(node, voters)
    # A node that is only a controller has no cleaner and no coordinator.
    if len(request.resources) == 1 and _is_peer_query(node, request.resources[0], positions.KEY_PREFIX) and node.cleaner is not None:
        return node.slices.run(_group_positions(node, request.resources[0]))
    return node.slices.run(_describe(node, request, context))


def _group_positions(node: Node, resource: DescribeConfigsResource) -> Steps[DescribeConfigsResponse]:
    values = yield from positions.position_values(node.groups, node.image, resource.configuration_keys or ())
    result = DescribeConfigsResult(resource_type=resource.resource_type, resource_name=resource.resource_name, configs=entries_of(values))
    return DescribeConfigsResponse(results=[result])


def _describe(node: Node, request: DescribeConfigsRequest, context: RequestContext) -> Steps[DescribeConfigsResponse]:
    shared: dict[object, list[DescribeConfigsResourceResult]] = {}

    def result_of(resource: DescribeConfigsResource) -> DescribeConfigsResult:
        name = resource.resource_name
        is_known_topic = resource.resource_type == ResourceType.TOPIC and name in node.image.topics.by_name
        if len(request.resources) <= SEPARATE_RESOURCES_MAX or not is_known_topic:
            return _result(node, request, resource, context)
        key = (frozenset(node.image.configs.of_topic(name).items()), frozenset(resource.configuration_keys or ()))
        if key not in shared:
            entries = _result(node, request, resource, context).configs
            shared[key] = cast("list[DescribeConfigsResourceResult]", EncodedArray.of(entries, context.api_version))
        return DescribeConfigsResult(resource_type=resource.resource_type, resource_name=name, configs=shared[key])

    return DescribeConfigsResponse(results=(yield from map_in_steps(result_of, request.resources)))


def _result(
    node: Node, request: DescribeConfigsRequest, resource: DescribeConfigsResource, context: RequestContext
) -> DescribeConfigsResult:
    result = DescribeConfigsResult(resource_type=resource.resource_type, resource_name=resource.resource_name)
    if _is_peer_query(node, resource, cleaner_progress.KEY_PREFIX):
        progress_of = None if node.cleaner is None else node.cleaner.progress_of
        result.configs = cleaner_progress.progress_entries(resource.configuration_keys or (), progress_of)
        return result
    if _is_peer_query(node, resource, write_times.KEY_PREFIX):
        result.configs = entries_of(write_times.write_time_values(resource.configuration_keys or (), node.partitions))
        return result
    wanted = description.Wanted(
        keys=frozenset(resource.configuration_keys or ()),
        synonyms=request.include_synonyms,
        documentation=request.include_documentation,
    )
    try:
        if resource.resource_type == ResourceType.BROKER and resource.resource_name in TRACE_RESOURCES:
            # A node does not need this module to start.
            from odradek.broker.handlers.trace import trace_entries

            result.configs = trace_entries(node, resource, context)
            return result
        entries = _entries(node, resource, wanted)
    except RequestRefused as refused:
        result.error_code = refused.code
        result.error_message = refused.message
        return result
    if entries is None:
        result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return result
    if resource.resource_type == ResourceType.BROKER and resource.resource_name and wanted.keys == {STALLED_TABLES_KEY}:
        entries = [_stalled_tables(node, context)]
    if resource.resource_type == ResourceType.BROKER and resource.resource_name and wanted.keys == {PROBLEMS_KEY}:
        problems = node.foreign_requests.problems(node.node_id, node.clock.monotonic_ms())
        problems += node.quorum.address_watch.problems()
        if node.problems is not None:
            problems += node.problems()
        if node.cleaner is not None:
            problems += node.cleaner.peers.problems(partial(_is_visible, node, context))
        entries = [DescribeConfigsResourceResult(name=PROBLEMS_KEY, value=encode_problems(problems), read_only=True)]
    if resource.resource_type == ResourceType.BROKER and resource.resource_name and wanted.keys == {CREDENTIALS_KEY} and node.credentials:
        entries = [DescribeConfigsResourceResult(name=CREDENTIALS_KEY, value=node.credentials.describe(), read_only=True)]
    result.configs = entries
    return result


def _is_visible(node: Node, context: RequestContext, topic: str) -> bool:
    return node.access is None or node.access.may(context, AclOperation.DESCRIBE, ResourceKind.TOPIC, topic)


def _is_peer_query(node: Node, resource: DescribeConfigsResource, prefix: str) -> bool:
    keys = resource.configuration_keys
    if not keys or resource.resource_type != ResourceType.BROKER or resource.resource_name != str(node.node_id):
        return False
    return all(key.startswith(prefix) for key in keys)


def _stalled_tables(node: Node, context: RequestContext) -> DescribeConfigsResourceResult:
    value = "{}" if node.tables is None else node.tables.describe_stalled(partial(_is_visible, node, context))
    return DescribeConfigsResourceResult(name=STALLED_TABLES_KEY, value=value, read_only=True)


def _entries(node: Node, resource: DescribeConfigsResource, wanted: description.Wanted) -> list[DescribeConfigsResourceResult] | None:
    """The settings of `resource`; None when it is a topic that does not exist."""
    name = resource.resource_name
    configs = node.image.configs
    match resource.resource_type:
        case ResourceType.TOPIC:
            complaint = topic_name_complaint(name)
            if complaint is not None:
                raise RequestRefused(ErrorCode.INVALID_TOPIC_EXCEPTION, complaint)
            if name not in node.image.topics.by_name:
                return None
            return description.describe_topic(node.configuration, configs.of_topic(name), wanted)
        case ResourceType.BROKER:
            if not name:
                return description.describe_cluster(node.configuration, wanted)
            if _broker_id(name) != node.node_id:
                raise _invalid(f"Unexpected broker id, expected {node.node_id} or empty string, but received {name}")
            return description.describe_broker(node.configuration, wanted, len(node.image.cluster.brokers))
        case ResourceType.BROKER_LOGGER:
            if not name:
                raise _invalid("Broker id must not be empty")
            if _broker_id(name) != node.node_id:
                raise _invalid(f"Unexpected broker id, expected {node.node_id} but received {name}")
            return description.describe_loggers(levels(), wanted)
        case ResourceType.CLIENT_METRICS:
            if not name:
                raise _invalid("Client metrics subscription name must not be empty")
            return description.describe_client_metrics(configs.of(ResourceType.CLIENT_METRICS, name), wanted)
        case _:
            if not name:
                raise _invalid("Group name must not be empty")
            return description.describe_group(node.configuration, configs.of(ResourceType.GROUP, name), wanted)


def _broker_id(name: str) -> int:
    try:
        return int(name)
    except ValueError:
        raise _invalid(f"Broker id must be an integer, but it is: {name}") from None


def _invalid(message: str) -> RequestRefused:
    return RequestRefused(ErrorCode.INVALID_REQUEST, message)
