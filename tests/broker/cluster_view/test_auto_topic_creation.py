"""Topics that are made because a client asked for them: what the log says about those that were deleted before."""

from __future__ import annotations

import asyncio
import logging

import pytest

from odradek.broker.cluster_view.auto_topic_creation import AutoTopicCreation
from odradek.broker.requests.context import RequestContext
from odradek.protocol.messages.create_topics import CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse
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
    creation = AutoTopicCreation(node.settings, node.metadata, Controller(node))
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
