"""`kafka-configs` for config resources: topics, brokers, broker loggers, groups and client metrics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.kafka_scripts.common.cluster_access import ClusterAccess
from odradek.cli.kafka_scripts.configs.configured_entities import BROKERS, CLIENT_METRICS, DEFAULT, GROUPS, LOGGERS, TOPICS, Entities
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER
from odradek.client.admin.core.config_calls import AlterSettings, ListResources, Resource
from odradek.client.errors import BrokerError
from odradek.config.resource_type import ConfigSource, ResourceType
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
)

_KINDS: Final[Mapping[str, ResourceType]] = {
    TOPICS: ResourceType.TOPIC,
    BROKERS: ResourceType.BROKER,
    LOGGERS: ResourceType.BROKER_LOGGER,
    CLIENT_METRICS: ResourceType.CLIENT_METRICS,
    GROUPS: ResourceType.GROUP,
}
_SOURCES: Final[Mapping[int, str]] = {
    ConfigSource.UNKNOWN: "UNKNOWN",
    ConfigSource.TOPIC: "DYNAMIC_TOPIC_CONFIG",
    ConfigSource.DYNAMIC_BROKER: "DYNAMIC_BROKER_CONFIG",
    ConfigSource.DYNAMIC_DEFAULT_BROKER: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    ConfigSource.STATIC_BROKER: "STATIC_BROKER_CONFIG",
    ConfigSource.DEFAULT: "DEFAULT_CONFIG",
    ConfigSource.DYNAMIC_BROKER_LOGGER: "DYNAMIC_BROKER_LOGGER_CONFIG",
    ConfigSource.CLIENT_METRICS: "DYNAMIC_CLIENT_METRICS_CONFIG",
    ConfigSource.GROUP: "DYNAMIC_GROUP_CONFIG",
}


def _own_source(kind: ResourceType, name: str) -> int | None:
    """Return the config source of a resource's dynamic settings, or None if all of its settings count as dynamic."""
    if kind is ResourceType.BROKER:
        return ConfigSource.DYNAMIC_DEFAULT_BROKER if name == DEFAULT else ConfigSource.DYNAMIC_BROKER
    if kind is ResourceType.BROKER_LOGGER:
        return None
    return {
        ResourceType.TOPIC: ConfigSource.TOPIC,
        ResourceType.CLIENT_METRICS: ConfigSource.CLIENT_METRICS,
        ResourceType.GROUP: ConfigSource.GROUP,
    }[kind]


async def describe_resources(cluster: ClusterAccess, entities: Entities, *, is_all: bool) -> None:
    """Print the settings of one resource, or of all resources of a type. Raises ClientError."""
    kind = _KINDS[entities.first_type]
    singular = entities.first_type.removesuffix("s")
    for name in entities.names or await names_of(cluster, kind):
        if kind is ResourceType.TOPIC and not await _exists(cluster, name):
            print(f"The {singular} '{name}' doesn't exist and doesn't have dynamic config.")
            continue
        settings = await settings_of(cluster, Resource(kind, name), is_all=is_all)
        if name == DEFAULT:
            print(f"Default configs for {entities.first_type} in the cluster are:")
        else:
            print(f"{'All' if is_all else 'Dynamic'} configs for {singular} {name} are:")
        for one in settings:
            synonyms = ", ".join(f"{_SOURCES[synonym.source]}:{synonym.name}={_shown(synonym.value)}" for synonym in one.synonyms)
            is_sensitive = str(one.is_sensitive).lower()
            print(f"  {one.name}={_shown(one.value)} sensitive={is_sensitive} synonyms={{{synonyms}}}")


def _shown(value: str | None) -> str:
    return "null" if value is None else value


async def _exists(cluster: ClusterAccess, topic: str) -> bool:
    found = (await cluster.topics([topic])).topics.get(topic)
    return found is not None and found.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def names_of(cluster: ClusterAccess, kind: ResourceType) -> Sequence[str]:
    """Return the names of all config resources of a type. Raises ClientError."""
    if kind is ResourceType.TOPIC:
        return sorted((await cluster.topics()).topics)
    if kind is ResourceType.BROKER:
        return [*map(str, sorted((await cluster.topics([])).brokers)), DEFAULT]
    listed = (await cluster.ask(ListResources([kind]), [WHOLE_CLUSTER])).single()
    return sorted(one.name for one in listed)


async def settings_of(cluster: ClusterAccess, resource: Resource, *, is_all: bool) -> list[DescribeConfigsResourceResult]:
    """Return the settings with their synonyms, sorted by name. Without `is_all`, only dynamic settings. Raises ClientError."""
    broker_id = None
    if resource.kind in (ResourceType.BROKER, ResourceType.BROKER_LOGGER) and resource.name != DEFAULT:
        broker_id = int(resource.name)
        await cluster.topics([])
    request = DescribeConfigsRequest(resources=[DescribeConfigsResource(resource.kind, resource.name, None)], include_synonyms=True)
    response = await cluster.request(request, DescribeConfigsResponse, broker_id=broker_id)
    (found,) = response.results
    if found.error_code != ErrorCode.NONE:
        raise BrokerError(found.error_code, found.error_message)
    own = None if is_all else _own_source(resource.kind, resource.name)
    return sorted((one for one in found.configs if own is None or one.config_source == own), key=lambda one: one.name)


async def alter_resource(cluster: ClusterAccess, entities: Entities, added: Mapping[str, str], deleted: Sequence[str]) -> None:
    """Set and delete settings. Raises ClientError."""
    resource = Resource(_KINDS[entities.first_type], entities.names[0])
    if resource.kind in (ResourceType.BROKER, ResourceType.BROKER_LOGGER):
        # Fetch metadata first to learn the broker's address.
        await cluster.topics([])
    changes: dict[str, str | None] = {**added, **dict.fromkeys(deleted)}
    (await cluster.ask(AlterSettings({resource: changes}, is_dry_run=False), [resource])).single()
