"""Sends a large CreateTopics request to the controller in slices, one after the other.

The controller decides a request, and each broker applies a commit, without serving anything else. Slices let other clients in
between. Topics succeed or fail individually in Kafka too, so clients need no change. A topic is never split.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import cache
from typing import TYPE_CHECKING, Final, cast, final

from odradek.base.errors import RequestRefused
from odradek.config.broker.node_settings import NUM_PARTITIONS
from odradek.controller.refusal import RECORDS_PER_REQUEST_MAX
from odradek.protocol import api_keys
from odradek.protocol.message import Message
from odradek.protocol.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext

# Each topic takes about 0.2 ms, and each slice costs one commit of the metadata log.
PARTITIONS_PER_SLICE_MAX: Final = 50


@final
class _SharedConfig(CreatableTopicConfigs):
    """A config of many topics in one response, which is encoded only once. A thousand topics have about 37,000 configs."""

    def __init__(self, name: str, value: str | None, read_only: bool, config_source: int, is_sensitive: bool) -> None:
        super().__init__(name, value, read_only, config_source, is_sensitive)
        self._encoded = bytearray()

    def encode(self, out: bytearray, version: int) -> None:
        if not self._encoded:
            super().encode(self._encoded, version)
        out += self._encoded


def _share_configs(results: list[CreatableTopicResult]) -> None:
    shared = cache(_SharedConfig)
    # A controller in this process gives one list to all topics with the same configs.
    original: list[CreatableTopicConfigs] | None = None
    replacement: list[CreatableTopicConfigs] = []
    for result in results:
        if result.configs:
            if result.configs is not original:
                original = result.configs
                replacement = [shared(one.name, one.value, one.read_only, one.config_source, one.is_sensitive) for one in original]
            result.configs = replacement


async def send_to_controller(node: Node, request: Message, context: RequestContext) -> Message:
    """Return the controller's response to any forwarded request. Only CreateTopics is sliced.

    New partitions have their logs on this node when the response is sent.
    """
    if isinstance(request, CreateTopicsRequest):
        response = await create_in_slices(request, node.settings[NUM_PARTITIONS], lambda part: node.controller.request(part, context))
    else:
        response = await node.controller.request(request, context)
    if context.api_key in (api_keys.CREATE_TOPICS, api_keys.CREATE_PARTITIONS):
        await node.deferred_logs.wait()
    return response


def slices_of(request: CreateTopicsRequest, default_partition_count: int) -> list[list[CreatableTopic]]:
    """Split the topics, unless the result depends on the request as a whole: it has duplicate or colliding names, or is too large."""
    topics = request.topics
    counts = [len(topic.assignments) or (topic.num_partitions if topic.num_partitions > 0 else default_partition_count) for topic in topics]
    records_count = sum(counts) + sum(1 + len(topic.configs) for topic in topics)
    has_distinct_names = len({topic.name.replace(".", "_") for topic in topics}) == len(topics)
    if request.validate_only or not has_distinct_names or records_count > RECORDS_PER_REQUEST_MAX:
        return [topics]
    slices: list[list[CreatableTopic]] = [[]]
    size = 0
    for topic, count in zip(topics, counts, strict=True):
        if size and size + count > PARTITIONS_PER_SLICE_MAX:
            slices.append([])
            size = 0
        slices[-1].append(topic)
        size += count
    return slices


async def create_in_slices(
    request: CreateTopicsRequest, default_partition_count: int, send: Callable[[Message], Awaitable[Message]]
) -> Message:
    """Return the combined response. If a later slice fails as a whole, its topics and the remaining ones get that error.

    Raises:
        RequestRefused: the first slice failed as a whole.
    """
    slices = slices_of(request, default_partition_count)
    if len(slices) == 1:
        return await send(request)
    response = CreateTopicsResponse()
    for number, topics in enumerate(slices):
        try:
            part = cast(CreateTopicsResponse, await send(CreateTopicsRequest(topics=topics, timeout_ms=request.timeout_ms)))
        except RequestRefused as error:
            if number == 0:
                raise
            response.topics += [
                CreatableTopicResult(name=topic.name, error_code=int(error.code), error_message=error.message)
                for rest in slices[number:]
                for topic in rest
            ]
            break
        _share_configs(part.topics)
        response.topics += part.topics
        response.throttle_time_ms = max(response.throttle_time_ms, part.throttle_time_ms)
    return response
