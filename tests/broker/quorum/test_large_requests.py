"""Work that is too large for one step: a CreateTopics request with many topics, and many expired sessions."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.topic_slices import create_in_slices, slices_of
from odradek.broker.quorum.controller_schedule import MORE_WORK_PAUSE_MS
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from tests.broker.quorum.test_controller_driver import Subscriber, formatted, in_a_loop, running
from tests.controller.a_cluster import registration

NAMES = [f"t{number}" for number in range(120)]


def request_of(names, partitions=1, **fields):
    return CreateTopicsRequest(topics=[CreatableTopic(name, partitions, 1) for name in names], timeout_ms=1_000, **fields)


@pytest.mark.parametrize(
    "whole",
    [request_of([*NAMES, "t0"]), request_of(["a.b", *NAMES, "a_b"]), request_of(NAMES, 83), request_of(NAMES, validate_only=True)],
    ids=["duplicate", "collision", "too many records", "validate only"],
)
def test_request_that_is_judged_as_a_whole_is_not_split(whole):
    assert slices_of(whole, 1) == [whole.topics]


def test_slices_count_partitions_and_keep_topics_whole():
    assert [len(part) for part in slices_of(request_of(NAMES[:5], -1), 20)] == [2, 2, 1]
    assert [len(part) for part in slices_of(request_of(NAMES[:2], 500), 1)] == [1, 1]


@in_a_loop
async def test_each_slice_is_published_separately_and_a_failure_affects_only_the_rest():
    async with running(formatted()) as node:
        subscriber = Subscriber()
        node.publisher.add(subscriber)

        async def send(part):
            if part.topics[0].name == "t100":
                raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, "No controller is active.")
            return await node.driver.decide(part, 7)

        response = await create_in_slices(request_of(NAMES), 1, send)

        assert [len(names) for names in subscriber.topics if names] == [50, 50]
        assert [topic.name for topic in response.topics] == NAMES
        assert [topic.error_code for topic in response.topics] == [ErrorCode.NONE] * 100 + [ErrorCode.REQUEST_TIMED_OUT] * 20


@in_a_loop
async def test_sliced_response_reports_each_topics_own_configs():
    request = request_of(NAMES)
    for number, topic in enumerate(request.topics):
        topic.configs = [CreatableTopicConfig("retention.ms", str(1_000 + number // 2))]
    async with running(formatted()) as node:
        response = await create_in_slices(request, 1, lambda part: node.driver.decide(part, 7))

    encoded = bytearray()
    response.encode(encoded, 7)
    decoded, _ = CreateTopicsResponse.decode(bytes(encoded), 0, 7)
    retentions = [config.value for topic in decoded.topics for config in topic.configs if config.name == "retention.ms"]
    assert retentions == [topic.configs[0].value for topic in request.topics]


@in_a_loop
async def test_lost_brokers_are_fenced_without_a_session_check_interval_between_them():
    lost = range(2, 7)
    async with running(formatted()) as node:
        node.clock.advance(2_000)
        for broker in lost:
            epoch = (await node.driver.decide(registration(broker), 4)).broker_epoch
            await node.driver.decide(BrokerHeartbeatRequest(broker_id=broker, broker_epoch=epoch, current_metadata_offset=epoch), 1)
        for broker in lost:
            node.driver.on_node_ended(broker)

        async with asyncio.timeout(20):
            for broker in lost:
                while not node.publisher.image.cluster.brokers[broker].is_fenced:
                    await asyncio.sleep(0.005)
                node.clock.advance(MORE_WORK_PAUSE_MS)
