"""An error for one partition of an OffsetFetch response does not mean that the partition has no committed offset."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client import Consumer, TopicPartition
from odradek.client.errors import BrokerError
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
)
from tests.client.scripted_broker import ScriptedBroker
from tests.support.polling import TIMEOUT_S

ORDERS, BILLS = TopicPartition("orders", 0), TopicPartition("bills", 0)
COMMITTED = 7


def run(scenario, error_by_topic):
    def topic(name):
        code = error_by_topic.get(name, ErrorCode.NONE)
        partition = OffsetFetchResponsePartitions(partition_index=0, committed_offset=-1 if code else COMMITTED, error_code=code)
        return OffsetFetchResponseTopics(name=name, partitions=[partition])

    def respond(request, version):
        match request:
            case FindCoordinatorRequest():
                return FindCoordinatorResponse(coordinators=[Coordinator("readers", 1, "127.0.0.1", broker.port)])
            case OffsetFetchRequest(groups=[group]):
                return OffsetFetchResponse(groups=[OffsetFetchResponseGroup("readers", [topic(one.name) for one in group.topics])])
        return None

    async def connected():
        settings = {"group.id": "readers", "enable.auto.commit": False, "auto.offset.reset": "none"}
        async with broker, Consumer(f"127.0.0.1:{broker.port}", settings) as consumer:
            await scenario(consumer)

    broker = ScriptedBroker(respond)
    asyncio.run(asyncio.wait_for(connected(), TIMEOUT_S))


@pytest.mark.parametrize("code", [ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.UNKNOWN_SERVER_ERROR])
def test_committed_raises_the_error_of_a_partition(code):
    async def scenario(consumer):
        with pytest.raises(BrokerError, match="bills-0") as raised:
            await consumer.committed([ORDERS, BILLS])
        assert raised.value.code == code

    run(scenario, {"bills": code})


def test_denied_topic_is_not_reset_and_other_topics_get_their_positions():
    errors = {"bills": ErrorCode.TOPIC_AUTHORIZATION_FAILED}

    async def scenario(consumer):
        await consumer.assign([BILLS, ORDERS])
        assert await consumer.position(ORDERS) == COMMITTED
        with pytest.raises(BrokerError, match="bills-0"):
            await consumer.position(BILLS)
        errors.clear()
        assert await consumer.position(BILLS) == COMMITTED

    run(scenario, errors)
