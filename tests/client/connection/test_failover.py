"""What other brokers must report before a client stops waiting for a silent one."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import NO_LEADER, Broker, Cluster, PartitionDescription, TopicDescription
from odradek.client.connection.core.failover import DIRECT, Route, failover_reason
from odradek.client.connection.failover_check import FailoverCheck
from odradek.client.consumer.core.quiet_brokers import REFRESHES_MS, QuietBrokers
from odradek.protocol.messages.metadata import MetadataResponse, MetadataResponseBroker

SILENT, SECOND, THIRD = (Broker(node_id, Address(f"broker-{node_id}", 9092)) for node_id in (1, 2, 3))
ROUTE = Route([TopicPartition("orders", 0)], lambda partition: 5)


def cluster(brokers=(SILENT, SECOND), leader_id=1, leader_epoch=5):
    partition = PartitionDescription(0, leader_id, (1, 2), 0, leader_epoch=leader_epoch)
    return Cluster({broker.node_id: broker for broker in brokers}, {"orders": TopicDescription("orders", False, 0, {0: partition})})


@pytest.mark.parametrize(
    ("reported", "coordinator_id", "reason"),
    [
        (cluster(), 1, None),
        (cluster(leader_epoch=6), None, None),
        (cluster(leader_id=NO_LEADER, leader_epoch=6), None, None),
        (cluster([SECOND], leader_id=2, leader_epoch=4), None, None),
        (cluster(leader_id=2, leader_epoch=6), None, "broker 2 now leads orders-0"),
        (cluster([SECOND]), None, "the cluster no longer lists broker 1"),
        (cluster([Broker(1, Address("new", 9092)), SECOND]), None, "broker 1 has moved to new:9092"),
        (cluster(), 2, "broker 2 is now the coordinator"),
    ],
)
def test_only_a_current_report_of_a_failover_is_a_reason(reported, coordinator_id, reason):
    assert failover_reason(SILENT, ROUTE, reported, coordinator_id) == reason


@pytest.mark.parametrize(
    ("listed_by_third", "is_abandoned"),
    [((SILENT, SECOND, THIRD), False), ((SECOND, THIRD), True), (None, True)],
    ids=["overruled", "confirmed", "unreachable"],
)
def test_second_broker_can_overrule_the_first(listed_by_third, is_abandoned):
    async def open_connection(address):
        listed = (SECOND, THIRD) if address == SECOND.address else listed_by_third
        if listed is None:
            raise ConnectionRefusedError

        async def request(*_, **__):
            return MetadataResponse(brokers=[MetadataResponseBroker(it.node_id, it.address.host, it.address.port) for it in listed])

        return SimpleNamespace(is_usable=True, request=request)

    reason = asyncio.run(FailoverCheck(open_connection).reason_to_abandon(SILENT, DIRECT, [SECOND.address, THIRD.address]))

    assert (reason is not None) == is_abandoned


def test_quiet_broker_causes_a_bounded_number_of_refreshes():
    quiet = QuietBrokers()
    assert not quiet.on_empty_response(1, 60_000)

    quiet.on_records(1, 0)

    assert tuple(now_ms for now_ms in range(0, 600_000, 500) if quiet.on_empty_response(1, now_ms)) == REFRESHES_MS
