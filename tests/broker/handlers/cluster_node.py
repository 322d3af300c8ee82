"""A small node that knows its cluster, for handlers that describe it."""

from __future__ import annotations

import asyncio
from typing import cast

from odradek.broker.cluster_view.auto_topic_creation import AutoTopicCreation
from odradek.broker.cluster_view.encoded_topics import EncodedTopics
from odradek.broker.handlers import metadata
from odradek.broker.quorum.producer_ids import ProducerIdSource
from odradek.broker.requests.context import RequestContext
from odradek.config.broker.listeners import Endpoint
from odradek.config.broker.settings_file import load_broker_settings
from odradek.protocol.internal_records.metadata import BrokerEndpoint, RegisterBrokerRecord
from odradek.protocol.message import Message, decode_message, encode_message
from odradek.protocol.messages.allocate_producer_ids import AllocateProducerIdsResponse
from odradek.protocol.messages.create_topics import CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.broker.small_node import NODE_ID, PLAINTEXT, SmallNode

CONTROLLER = "CONTROLLER"


class ClusterNode(SmallNode):
    """A small node with the name of its cluster, and a controller that makes every topic it is asked for."""

    def __init__(self, *, is_address_advertised: bool = True, **properties: str) -> None:
        super().__init__(
            load_broker_settings(
                {
                    "process.roles": "broker,controller",
                    "node.id": str(NODE_ID),
                    "listeners": "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093",
                    "controller.listener.names": CONTROLLER,
                    "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
                    **{name.replace("_", "."): value for name, value in properties.items()},
                }
            ),
            advertised={PLAINTEXT: Endpoint(PLAINTEXT, "broker-1", 9092)} if is_address_advertised else {},
        )
        self.cluster_id = "5L6g3nShT-eMCtK--X86sw"
        self.encoded_topics = EncodedTopics()
        self.failed_probes_ms = {}
        self.auto_topics = AutoTopicCreation(self.settings, self.metadata, self, self.clock)
        self.asked: list[CreateTopicsRequest] = []
        self.next_block = 0
        self.producer_ids = ProducerIdSource(self, NODE_ID, lambda: 0)

    async def request(self, message: object, context: RequestContext) -> Message:
        assert isinstance(message, CreateTopicsRequest)
        self.asked.append(message)
        for topic in message.topics:
            self.create_topic(topic.name)
        return CreateTopicsResponse(topics=[CreatableTopicResult(name=topic.name) for topic in message.topics])

    async def decide(self, message: Message, api_version: int) -> Message:
        if isinstance(message, CreateTopicsRequest):
            return await self.request(message, self.context(message.API_KEY, api_version))
        self.next_block += 1000
        return AllocateProducerIdsResponse(producer_id_start=self.next_block, producer_id_len=1000)

    def metadata_response(self, request: MetadataRequest, api_version: int = 13, listener: str = PLAINTEXT) -> MetadataResponse:
        outcome = metadata.handle(self.as_node, request, self.context(3, api_version, listener))
        response = outcome if isinstance(outcome, MetadataResponse) else asyncio.run(_awaited(outcome))
        # As the client reads it. What cannot be written in the version asked for would fail here.
        return decode_message(MetadataResponse, encode_message(response, api_version), api_version)

    def with_second_broker(self, *, is_fenced: bool) -> ClusterNode:
        endpoints = [BrokerEndpoint(name=PLAINTEXT, host="broker-2", port=9092)]
        self.replay(RegisterBrokerRecord(broker_id=2, end_points=endpoints, fenced=is_fenced))
        return self


async def _awaited(outcome: object) -> MetadataResponse:
    return cast(MetadataResponse, await outcome)  # type: ignore[misc]
