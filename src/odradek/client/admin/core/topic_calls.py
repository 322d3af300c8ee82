"""Requests that create, change and delete topics, and describe their settings (`KafkaAdminClient.createTopics` and related methods).

They are all sent to the controller. Its errors are not retried, because a request that timed out may have been applied.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import field
from functools import partial
from typing import Final, NoReturn, final

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.client.errors import UnsupportedByBroker
from odradek.config.resource_type import AlterOperation, ConfigSource, ResourceType
from odradek.config.value_text import given_text
from odradek.protocol.field_versions import DELETE_TOPICS_TOPIC_NAMES_UNTIL, DELETE_TOPICS_TOPICS_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.create_partitions import (
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
)
from odradek.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse, DeleteTopicState
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)

# Selects the cluster's default, from Kafka 2.4 on.
DEFAULT: Final = -1
_DEFAULTS_SINCE: Final = 4
# How long the controller may take; a client waits as long for a response.
CHANGE_TIMEOUT_MS: Final = 30_000


@final
@dataclass(frozen=True, slots=True)
class NewTopic:
    """A topic to create. `DEFAULT` selects the cluster's default. `assignments` has the replicas of each partition."""

    partition_count: int = DEFAULT
    replication_factor: int = DEFAULT
    settings: Mapping[str, object] = field(default_factory=dict)
    assignments: Sequence[Sequence[int]] = ()


@final
@dataclass(frozen=True, slots=True)
class CreatedTopic:
    """The created topic. The values are None if the broker is too old to report them."""

    partition_count: int | None
    replication_factor: int | None


@final
class CreateTopics:
    """Creates topics. With `is_dry_run` it only validates the request."""

    def __init__(self, topics: Mapping[str, NewTopic], *, is_dry_run: bool) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()
        self._topics = topics
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            topics = [
                CreatableTopic(
                    name=name,
                    num_partitions=self._topics[name].partition_count,
                    replication_factor=self._topics[name].replication_factor,
                    assignments=[
                        CreatableReplicaAssignment(index, list(brokers)) for index, brokers in enumerate(self._topics[name].assignments)
                    ],
                    configs=[CreatableTopicConfig(one, given_text(one, value)) for one, value in self._topics[name].settings.items()],
                )
                for name in part
            ]
            has_defaults = any(DEFAULT in (topic.num_partitions, topic.replication_factor) for topic in topics)
            request = CreateTopicsRequest(topics=topics, timeout_ms=CHANGE_TIMEOUT_MS, validate_only=self._is_dry_run)
            yield Ask(request, CreateTopicsResponse, part, version_min=_DEFAULTS_SINCE if has_defaults else 0, instead=_refuse_defaults)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, CreatedTopic]:
        assert isinstance(response, CreateTopicsResponse)
        api_result: ApiResult[str, CreatedTopic] = ApiResult()
        for topic in response.topics:
            if topic.error_code == ErrorCode.NONE:
                counts = (topic.num_partitions, topic.replication_factor)
                api_result.done[topic.name] = CreatedTopic(*(count if count >= 0 else None for count in counts))
            else:
                api_result.add_error(topic.name, topic.error_code, topic.error_message, AT_CONTROLLER)
        return api_result


def _refuse_defaults() -> NoReturn:
    raise UnsupportedByBroker(
        "the broker is older than Kafka 2.4 and has no defaults for new topics: specify the partition count and replication factor"
    )


@final
class DeleteTopics:
    """Deletes topics with all that is in them."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            request = DeleteTopicsRequest(topics=[DeleteTopicState(name=name) for name in part], timeout_ms=CHANGE_TIMEOUT_MS)
            yield Ask(request, DeleteTopicsResponse, part, version_min=DELETE_TOPICS_TOPICS_SINCE, instead=partial(self._by_name, part))

    def _by_name(self, names: list[str]) -> Iterator[Ask[str]]:
        request = DeleteTopicsRequest(topic_names=names, timeout_ms=CHANGE_TIMEOUT_MS)
        yield Ask(request, DeleteTopicsResponse, names, version_max=DELETE_TOPICS_TOPIC_NAMES_UNTIL)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, DeleteTopicsResponse)
        api_result: ApiResult[str, None] = ApiResult()
        for topic in response.responses:
            api_result.add_outcome(topic.name or "", topic.error_code, topic.error_message, AT_CONTROLLER)
        return api_result


@final
class AddPartitions:
    """Increases the total partition count of topics. `assignments` has the replicas of each new partition."""

    def __init__(
        self, count_by_topic: Mapping[str, int], *, is_dry_run: bool, assignments: Mapping[str, Sequence[Sequence[int]]] | None = None
    ) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()
        self._count_by_topic = count_by_topic
        self._assignments = assignments
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            topics = [CreatePartitionsTopic(name, self._count_by_topic[name], self._assigned(name)) for name in part]
            request = CreatePartitionsRequest(topics=topics, timeout_ms=CHANGE_TIMEOUT_MS, validate_only=self._is_dry_run)
            yield Ask(request, CreatePartitionsResponse, part)

    def _assigned(self, name: str) -> list[CreatePartitionsAssignment] | None:
        return None if self._assignments is None else [CreatePartitionsAssignment(list(brokers)) for brokers in self._assignments[name]]

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, CreatePartitionsResponse)
        api_result: ApiResult[str, None] = ApiResult()
        for result in response.results:
            api_result.add_outcome(result.name, result.error_code, result.error_message, AT_CONTROLLER)
        return api_result


@final
class AlterTopicSettings:
    """Changes topic settings (KIP-339). None removes a topic's override, so that the cluster default applies."""

    def __init__(self, changes_by_topic: Mapping[str, Mapping[str, object]], *, is_dry_run: bool = False) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()
        self._changes_by_topic = changes_by_topic
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            resources = [AlterConfigsResource(ResourceType.TOPIC, topic, altered(self._changes_by_topic[topic])) for topic in part]
            request = IncrementalAlterConfigsRequest(resources=resources, validate_only=self._is_dry_run)
            yield Ask(request, IncrementalAlterConfigsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, IncrementalAlterConfigsResponse)
        api_result: ApiResult[str, None] = ApiResult()
        for found in response.responses:
            api_result.add_outcome(found.resource_name, found.error_code, found.error_message, AT_CONTROLLER)
        return api_result


@final
@dataclass(frozen=True, slots=True)
class ListChange:
    """An APPEND to a list setting or a SUBTRACT from it, which the controller applies atomically."""

    operation: AlterOperation
    entries: Sequence[str]


def altered(changes: Mapping[str, object]) -> list[AlterableConfig]:
    """Convert changes to their request form. None removes the resource's own value."""
    return [_alterable(name, value) for name, value in changes.items()]


def _alterable(name: str, value: object) -> AlterableConfig:
    if value is None:
        return AlterableConfig(name, AlterOperation.DELETE, None)
    if isinstance(value, ListChange):
        return AlterableConfig(name, value.operation, ",".join(value.entries))
    return AlterableConfig(name, AlterOperation.SET, given_text(name, value))


@final
@dataclass(frozen=True, slots=True)
class TopicSetting:
    """A topic's effective value. `is_own` marks a topic override, and `is_default` a value that is not set anywhere."""

    value: str | None
    is_own: bool
    is_default: bool = False


@final
class DescribeTopicSettings:
    """The settings of topics: every one, or those that are named."""

    def __init__(self, names: Sequence[str] | None = None) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()
        self._names = names

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            resources = [
                DescribeConfigsResource(ResourceType.TOPIC, topic, None if self._names is None else list(self._names)) for topic in part
            ]
            yield Ask(DescribeConfigsRequest(resources=resources), DescribeConfigsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, dict[str, TopicSetting]]:
        assert isinstance(response, DescribeConfigsResponse)
        api_result: ApiResult[str, dict[str, TopicSetting]] = ApiResult()
        for found in response.results:
            if found.error_code == ErrorCode.NONE:
                settings = {
                    one.name: TopicSetting(one.value, one.config_source == ConfigSource.TOPIC, one.config_source == ConfigSource.DEFAULT)
                    for one in found.configs
                }
                api_result.done[found.resource_name] = settings
            else:
                api_result.add_error(found.resource_name, found.error_code, found.error_message, AT_CONTROLLER)
        return api_result
