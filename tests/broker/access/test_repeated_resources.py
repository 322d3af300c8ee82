"""A short request cannot multiply its response by naming one resource many times."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.requests.repeats import FULL_DESCRIPTIONS_MAX, REPEATS_MAX, check_repeats
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.config.resource_type import ResourceType
from odradek.protocol import apis
from odradek.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.protocol.messages.describe_producers import DescribeProducersRequest, TopicRequest
from odradek.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from tests.support.node_in_process import NodeInProcess


def requests(count):
    """Yield a request that names one resource `count` times, its version, and a function that finds an error code in the response."""
    brokers = [DescribeConfigsResource(ResourceType.BROKER, "0" * zeros + "1", None) for zeros in range(count)]
    yield DescribeConfigsRequest(resources=brokers), 4, lambda response: response.results[0]
    yield DescribeGroupsRequest(groups=["readers"] * count), 5, lambda response: response.groups[0]
    yield ConsumerGroupDescribeRequest(group_ids=["readers"] * count), 0, lambda response: response.groups[0]
    yield DescribeTransactionsRequest(transactional_ids=["etl"] * count), 0, lambda response: response.transaction_states[0]
    yield DescribeProducersRequest(topics=[TopicRequest("orders", [0] * count)]), 0, lambda response: response.topics[0].partitions[0]
    yield OffsetFetchRequest(group_id="readers", topics=[OffsetFetchRequestTopic("orders", [0] * count)]), 7, lambda response: response
    everything = OffsetFetchRequestGroup(group_id="readers", topics=None)
    yield OffsetFetchRequest(groups=[everything] * count), 8, lambda response: response.groups[0]
    partitions = OffsetFetchRequestGroup(
        group_id="readers", topics=[OffsetFetchRequestTopics(name="orders", partition_indexes=[0] * count)]
    )
    yield OffsetFetchRequest(groups=[partitions]), 8, lambda response: response.groups[0]


@pytest.mark.parametrize("settings", [{}, {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}])
def test_request_is_rejected_only_above_the_limit(settings):
    with NodeInProcess(settings) as node:
        client = node.client()
        for count in (REPEATS_MAX, REPEATS_MAX + 1):
            for request, version, result_in in requests(count):
                code = result_in(client.request(request, apis.response_type(request.API_KEY), version)).error_code
                assert (code == ErrorCode.INVALID_REQUEST) == (count > REPEATS_MAX), (request.NAME, version, count)
        client.close()


@pytest.mark.parametrize("kind", [ResourceType.GROUP, ResourceType.CLIENT_METRICS])
def test_number_of_fully_described_names_is_limited(kind):
    def check(count, keys):
        request = DescribeConfigsRequest(resources=[DescribeConfigsResource(kind, f"name-{number}", keys) for number in range(count)])
        check_repeats(request.API_KEY, request)

    check(FULL_DESCRIPTIONS_MAX, None)
    check(FULL_DESCRIPTIONS_MAX + 1, ["consumer.session.timeout.ms"])
    for all_keys in (None, []):
        with pytest.raises(RequestRefused, match="at most"):
            check(FULL_DESCRIPTIONS_MAX + 1, all_keys)
