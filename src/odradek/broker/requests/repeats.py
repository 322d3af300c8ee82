"""Limits how often one request may name the same resource, for the APIs whose response describes each entry in full.

`odradek.request.max.names` bounds the request but not the response: five bytes that name a broker again add all its settings, and a
group id adds all its members or offsets. Apache Kafka answers every repetition. Odradek answers a few and rejects a request with more.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.resource_type import ResourceType
from odradek.protocol import api_keys

if TYPE_CHECKING:
    from odradek.protocol.message import Message
    from odradek.protocol.messages.describe_configs import DescribeConfigsRequest
    from odradek.protocol.messages.offset_fetch import OffsetFetchRequest

REPEATS_MAX: Final = 10
# Any name of these types has a full list of settings, whether the resource exists or not.
_ALWAYS_DESCRIBED: Final = (ResourceType.GROUP, ResourceType.CLIENT_METRICS)
FULL_DESCRIPTIONS_MAX: Final = 5_000


def _config_resources(request: DescribeConfigsRequest) -> Iterator[Hashable]:
    for resource in request.resources:
        is_broker = resource.resource_type in (ResourceType.BROKER, ResourceType.BROKER_LOGGER)
        yield resource.resource_type, _broker_id(resource.resource_name) if is_broker else resource.resource_name


def _broker_id(name: str) -> int | str:
    """A broker id has many spellings, such as `1`, `01` and `+1`."""
    try:
        return int(name)
    except ValueError:
        return name


def _offsets(request: OffsetFetchRequest) -> Iterator[Hashable]:
    yield from ((topic.name, index) for topic in request.topics or () for index in topic.partition_indexes)
    for group in request.groups:
        yield group.group_id
        yield from ((group.group_id, one.name, one.topic_id, index) for one in group.topics or () for index in one.partition_indexes)


# Each function takes the request of its API.
RESOURCES_BY_API: Final[Mapping[int, Callable[[Any], Iterable[Hashable]]]] = {
    api_keys.DESCRIBE_CONFIGS: _config_resources,
    api_keys.OFFSET_FETCH: _offsets,
    api_keys.DESCRIBE_GROUPS: lambda request: request.groups,
    api_keys.CONSUMER_GROUP_DESCRIBE: lambda request: request.group_ids,
    api_keys.STREAMS_GROUP_DESCRIBE: lambda request: request.group_ids,
    api_keys.SHARE_GROUP_DESCRIBE: lambda request: request.group_ids,
    api_keys.DESCRIBE_TRANSACTIONS: lambda request: request.transactional_ids,
    api_keys.DESCRIBE_PRODUCERS: lambda request: ((topic.name, index) for topic in request.topics for index in topic.partition_indexes),
}


def _check_full_descriptions(request: DescribeConfigsRequest) -> None:
    if sum(one.resource_type in _ALWAYS_DESCRIBED and not one.configuration_keys for one in request.resources) > FULL_DESCRIPTIONS_MAX:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"Describe at most {FULL_DESCRIPTIONS_MAX} groups or subscriptions per request.")


def check_repeats(api_key: int, request: Message) -> None:
    """Raises RequestRefused with INVALID_REQUEST if `request` names a resource more than `REPEATS_MAX` times, or too many groups."""
    if api_key == api_keys.DESCRIBE_CONFIGS:
        _check_full_descriptions(cast("DescribeConfigsRequest", request))
    if max(Counter(RESOURCES_BY_API[api_key](request)).values(), default=0) > REPEATS_MAX:
        raise RequestRefused(ErrorCode.INVALID_REQUEST, f"The request names a resource more than {REPEATS_MAX} times.")
