"""Topics that are made because a client asked for them: what the log says about those that were deleted before."""

from __future__ import annotations

import asyncio
import logging

import pytest

from odradek.broker.cluster_view.auto_topic_creation import AutoTopicCreation
from odradek.broker.cluster_view.deleted_topics import HELD_MS
from odradek.broker.requests.context import RequestContext
from odradek.config.resource_type import ResourceType
from odradek.protocol.internal_records.metadata import ConfigRecord
from odradek.protocol.messages.create_topics import CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse
from tests.broker.handlers.cluster_node import ClusterNode
from tests.broker.small_node import SmallNode

METADATA = 3


class Controller:
    """Makes every topic on `node`."""

    def __init__(self, node: SmallNode) -> None:
        self._node = node

    async def request(self, message: object, context: RequestContext) -> CreateTopicsResponse:
        assert isinstance(message, CreateTopicsRequest)
        for topic in message.topics:
            self._node.create_topic(topic.name)
        return CreateTopicsResponse(topics=[CreatableTopicResult(name=topic.name) for topic in message.topics])

    async def decide(self, message: object, api_version: int) -> CreateTopicsResponse:
        return await self.request(message, self._node.context(CreateTopicsRequest.API_KEY, api_version))


def test_log_warns_once_when_a_client_brings_a_deleted_topic_back(caplog: pytest.LogCaptureFixture) -> None:
    node = SmallNode()
    creation = AutoTopicCreation(node.settings, node.metadata, Controller(node), node.clock)
    node.metadata.add(creation)

    with caplog.at_level(logging.INFO, "odradek.broker.cluster_view.auto_topic_creation"):
        for _ in range(2):
            asyncio.run(creation.create(["orders"], node.context(METADATA, 12)))
            node.delete_topic(node.image.topics.by_name["orders"].id)
        node.create_topic("orders")
        asyncio.run(creation.create(["bills"], node.context(METADATA, 12)))

    assert [(record.levelname, record.__dict__["topic"]) for record in caplog.records] == [
        ("INFO", "orders"),
        ("WARNING", "orders"),
        ("INFO", "bills"),
    ]


@pytest.mark.parametrize(("given", "is_held"), [({}, True), ({"auto_create_topics_enable": "true"}, False)])
def test_deleted_compacted_topic_does_not_return_uncompacted_for_a_running_client(given, is_held):
    node = ClusterNode(**given)
    creation = AutoTopicCreation(node.settings, node.metadata, Controller(node), node.clock)
    node.metadata.add(creation)
    topic_id = node.create_topic("customers")
    node.replay(ConfigRecord(resource_type=ResourceType.TOPIC, resource_name="customers", name="cleanup.policy", value="compact"))
    node.delete_topic(topic_id)

    asyncio.run(creation.create(["customers", "orders"], node.context(METADATA, 12)))
    assert set(node.image.topics.by_name) == ({"orders"} if is_held else {"customers", "orders"})
    if is_held:
        node.advance(HELD_MS)
        asyncio.run(creation.create(["customers"], node.context(METADATA, 12)))
        assert "customers" in node.image.topics.by_name
