"""Topics that nobody creates on purpose: those of coordinators come with the first request that needs them, whoever sends it; and of a
topic that comes because a client asked for it, the log says which client that was.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.controller.topic_names import GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC
from odradek.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse, DeleteTopicState
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
)
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline
from tests.support.wire_client import WireClient

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
}
NOT_YET = (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.NOT_COORDINATOR)


def settled(ask: Callable[[], int]) -> int:
    """The code of a request that is sent again for as long as its coordinator is not ready, and nothing else is ever asked."""
    deadline = Deadline()
    while (code := ask()) in NOT_YET:
        assert deadline.is_ahead, f"still {ErrorCode(code).name}"
    return code


def join_group(client: WireClient) -> int:
    protocol = JoinGroupRequestProtocol(name="range", metadata=b"")
    request = JoinGroupRequest(
        group_id="g", session_timeout_ms=10_000, rebalance_timeout_ms=10_000, protocol_type="consumer", protocols=[protocol]
    )
    return client.request(request, JoinGroupResponse, 3).error_code


def heartbeat(client: WireClient) -> int:
    request = ConsumerGroupHeartbeatRequest(
        group_id="g", member_id="m", member_epoch=0, rebalance_timeout_ms=10_000, subscribed_topic_names=["orders"], topic_partitions=[]
    )
    return client.request(request, ConsumerGroupHeartbeatResponse, 1).error_code


def commit_offset(client: WireClient) -> int:
    topic = OffsetCommitRequestTopic(name="orders", partitions=[OffsetCommitRequestPartition(partition_index=0, committed_offset=3)])
    response = client.request(OffsetCommitRequest(group_id="g", topics=[topic]), OffsetCommitResponse, 8)
    return response.topics[0].partitions[0].error_code


def begin(client: WireClient) -> tuple[int, int]:
    request = InitProducerIdRequest(transactional_id="copier", transaction_timeout_ms=60_000)
    producers: list[tuple[int, int]] = []

    def ask() -> int:
        response = client.request(request, InitProducerIdResponse, 4)
        producers.append((response.producer_id, response.producer_epoch))
        return response.error_code

    assert settled(ask) == ErrorCode.NONE
    return producers[-1]


def add_offsets(client: WireClient) -> int:
    producer_id, epoch = begin(client)
    request = AddOffsetsToTxnRequest(transactional_id="copier", producer_id=producer_id, producer_epoch=epoch, group_id="g")
    return client.request(request, AddOffsetsToTxnResponse, 3).error_code


def commit_offset_in_transaction(client: WireClient) -> int:
    producer_id, epoch = begin(client)
    partition = TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=3)
    request = TxnOffsetCommitRequest(
        transactional_id="copier",
        group_id="g",
        producer_id=producer_id,
        producer_epoch=epoch,
        topics=[TxnOffsetCommitRequestTopic(name="orders", partitions=[partition])],
    )
    return settled(lambda: client.request(request, TxnOffsetCommitResponse, 5).topics[0].partitions[0].error_code)


@pytest.mark.parametrize("ask", [join_group, heartbeat, commit_offset, add_offsets, commit_offset_in_transaction])
def test_topic_of_the_groups_comes_with_the_first_request_that_needs_it(ask: Callable[[WireClient], int]) -> None:
    """A client that commits offsets in a transaction asks for the group's coordinator only after the response to AddOffsetsToTxn."""
    with NodeInProcess(SETTINGS) as node:
        client = node.client()
        client.request(
            CreateTopicsRequest(topics=[CreatableTopic(name="orders", num_partitions=1, replication_factor=1)]), CreateTopicsResponse, 7
        )

        assert settled(lambda: ask(client)) == ErrorCode.NONE
        assert GROUP_METADATA_TOPIC in topics_of(client)
        client.close()


def test_topic_of_the_transactions_comes_with_the_first_producer() -> None:
    with NodeInProcess(SETTINGS) as node:
        client = node.client()

        assert begin(client)[1] == 0
        assert TRANSACTION_STATE_TOPIC in topics_of(client)
        client.close()


@pytest.mark.parametrize("name", [GROUP_METADATA_TOPIC, "orders"])
def test_log_says_once_which_setting_keeps_a_topic_from_being_made(name: str, caplog: pytest.LogCaptureFixture) -> None:
    """One node from an ordinary server.properties: its consumers ask again and again, and read nothing."""
    setting = "offsets.topic.replication.factor" if name == GROUP_METADATA_TOPIC else "default.replication.factor"
    with NodeInProcess({**SETTINGS, setting: "3"}) as node:
        client = node.client()
        for _ in range(3):
            if name == GROUP_METADATA_TOPIC:
                response = client.request(FindCoordinatorRequest(coordinator_keys=["readers"]), FindCoordinatorResponse, 4)
                assert response.coordinators[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
            else:
                client.request(MetadataRequest(topics=[MetadataRequestTopic(name=name)]), MetadataResponse, 12)
        client.close()

    (warning,) = [record for record in caplog.records if record.levelno == logging.WARNING and hasattr(record, "topic")]
    fields = warning.__dict__
    assert setting in warning.getMessage()
    assert (fields["topic"], fields["replication_factor"], fields["brokers_up"]) == (name, 3, 1)


def topics_of(client: WireClient) -> set[str | None]:
    return {topic.name for topic in client.request(MetadataRequest(topics=None), MetadataResponse, 12).topics}


def test_log_says_whose_request_made_a_topic_and_warns_where_it_had_been_deleted(caplog: pytest.LogCaptureFixture) -> None:
    """A producer that knew the topic refreshes its metadata: the topic is there again, and somebody will ask why."""
    caplog.set_level(logging.INFO, "odradek.broker.cluster_view.auto_topic_creation")
    refresh = MetadataRequest(topics=[MetadataRequestTopic(name="orders")], allow_auto_topic_creation=True)
    with NodeInProcess(SETTINGS) as node:
        client = node.client()
        for _ in range(3):
            assert client.request(refresh, MetadataResponse, 12).topics[0].error_code == ErrorCode.NONE
            assert client.request(refresh, MetadataResponse, 12).topics[0].error_code == ErrorCode.NONE
            client.request(DeleteTopicsRequest(topics=[DeleteTopicState(name="orders")], timeout_ms=10_000), DeleteTopicsResponse, 6)
        client.close()

    logged = [record for record in caplog.records if record.name == "odradek.broker.cluster_view.auto_topic_creation"]
    assert [record.levelno for record in logged] == [logging.INFO, logging.WARNING, logging.WARNING]
    assert {(record.__dict__["topic"], record.__dict__["client_id"], record.__dict__["client_host"]) for record in logged} == {
        ("orders", "wire-client", "127.0.0.1")
    }
