"""Requests about the settings of any resource: topics, brokers, their loggers, groups, client metrics
(`Admin.describeConfigs`, `incrementalAlterConfigs`, `listConfigResources`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER, WHOLE_CLUSTER
from odradek.client.admin.core.topic_calls import altered
from odradek.client.connection.core.keyed_call import ApiResult, Ask, Findings, in_parts
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.config.resource_type import CLUSTER_DEFAULT, ConfigSource, ResourceType
from odradek.protocol.field_versions import LIST_CONFIG_RESOURCES_RESOURCE_TYPES_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.protocol.messages.incremental_alter_configs import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.list_config_resources import ListConfigResourcesRequest, ListConfigResourcesResponse

# Only the broker itself knows these.
_ITS_OWN: Final = frozenset({ResourceType.BROKER, ResourceType.BROKER_LOGGER})


class Resource(NamedTuple):
    """A configurable resource. A broker's name is its id, and the empty name is the cluster-wide default."""

    kind: ResourceType
    name: str


@final
@dataclass(frozen=True, slots=True)
class SettingValue:
    """The effective value and its source. The value of a sensitive setting is None."""

    value: str | None
    source: ConfigSource
    is_read_only: bool
    is_sensitive: bool


@final
class _ResourceLookup:
    """Routes a broker's resources to that broker, and all others to the controller."""

    def __init__(self, *, is_monotonic: bool = False) -> None:
        self._others: ControllerLookup[Resource] = ControllerLookup(is_monotonic=is_monotonic)

    def fixed(self, key: Resource) -> int | None:
        is_one_broker = key.kind in _ITS_OWN and key.name != CLUSTER_DEFAULT
        return int(key.name) if is_one_broker and key.name.isdecimal() else None

    def asks(self, keys: Collection[Resource]) -> Iterator[Ask[Resource]]:
        return self._others.asks(keys)

    def read(self, ask: Ask[Resource], response: Message) -> Findings[Resource]:
        return self._others.read(ask, response)


@final
class DescribeSettings:
    """Describes the effective settings of resources."""

    def __init__(self, names: Sequence[str] | None, *, is_monotonic: bool = False) -> None:
        self.lookup = _ResourceLookup(is_monotonic=is_monotonic)
        self._names = None if names is None else list(names)

    def asks(self, keys: Collection[Resource]) -> Iterator[Ask[Resource]]:
        for part in in_parts(keys):
            resources = [DescribeConfigsResource(one.kind, one.name, self._names) for one in part]
            yield Ask(DescribeConfigsRequest(resources=resources), DescribeConfigsResponse, part)

    def read(self, node_id: int, ask: Ask[Resource], response: Message) -> ApiResult[Resource, Mapping[str, SettingValue]]:
        assert isinstance(response, DescribeConfigsResponse)
        api_result: ApiResult[Resource, Mapping[str, SettingValue]] = ApiResult()
        for found in response.results:
            resource = Resource(ResourceType(found.resource_type), found.resource_name)
            if found.error_code != ErrorCode.NONE:
                api_result.add_error(resource, found.error_code, found.error_message, AT_CONTROLLER)
                continue
            api_result.done[resource] = {
                one.name: SettingValue(one.value, ConfigSource(max(one.config_source, 0)), one.read_only, one.is_sensitive)
                for one in found.configs
            }
        return api_result


@final
class AlterSettings:
    """Changes settings incrementally. None removes a resource's own value."""

    def __init__(self, changes: Mapping[Resource, Mapping[str, object]], *, is_dry_run: bool) -> None:
        self.lookup = _ResourceLookup()
        self._changes = changes
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[Resource]) -> Iterator[Ask[Resource]]:
        for part in in_parts(keys):
            resources = [AlterConfigsResource(one.kind, one.name, altered(self._changes[one])) for one in part]
            request = IncrementalAlterConfigsRequest(resources=resources, validate_only=self._is_dry_run)
            yield Ask(request, IncrementalAlterConfigsResponse, part)

    def read(self, node_id: int, ask: Ask[Resource], response: Message) -> ApiResult[Resource, None]:
        assert isinstance(response, IncrementalAlterConfigsResponse)
        api_result: ApiResult[Resource, None] = ApiResult()
        for found in response.responses:
            resource = Resource(ResourceType(found.resource_type), found.resource_name)
            api_result.add_outcome(resource, found.error_code, found.error_message, AT_CONTROLLER)
        return api_result


@final
class ListResources:
    """Lists the configured resources of these types (KIP-1142). Before Kafka 4.1, only client metrics can be listed."""

    def __init__(self, kinds: Collection[ResourceType], *, is_monotonic: bool = False) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup(is_monotonic=is_monotonic)
        self._kinds = kinds

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        is_for_all = set(self._kinds) == {ResourceType.CLIENT_METRICS}
        yield Ask(
            ListConfigResourcesRequest(resource_types=[] if is_for_all else list(self._kinds)),
            ListConfigResourcesResponse,
            [WHOLE_CLUSTER],
            version_min=0 if is_for_all else LIST_CONFIG_RESOURCES_RESOURCE_TYPES_SINCE,
            version_max=LIST_CONFIG_RESOURCES_RESOURCE_TYPES_SINCE - 1 if is_for_all else None,
        )

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, Sequence[Resource]]:
        assert isinstance(response, ListConfigResourcesResponse)
        api_result: ApiResult[str, Sequence[Resource]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(WHOLE_CLUSTER, response.error_code, None, AT_CONTROLLER)
        else:
            api_result.done[WHOLE_CLUSTER] = [
                Resource(ResourceType(one.resource_type), one.resource_name) for one in response.config_resources
            ]
        return api_result
