"""Members with a `group.instance.id`: their partitions wait for them while they are restarted (KIP-345, KIP-848)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import BrokerError
from odradek.testing import Kafka

PARTITIONS = 4


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    settings = {"group.consumer.min.heartbeat.interval.ms": "50", "group.consumer.heartbeat.interval.ms": "50"}
    with Kafka({"group.initial.rebalance.delay.ms": "0", **settings}) as kafka:
        kafka.create_topic("orders", partitions=PARTITIONS)
        yield kafka


def member(kafka: Kafka, protocol: str, instance_id: str, group_id: str = "sharing") -> Consumer:
    # Members that were closed are still waited for, so that each test has its own groups.
    group = {"group.id": f"{group_id}-{protocol}", "group.protocol": protocol, "group.instance.id": instance_id}
    return Consumer(kafka.bootstrap, group | ({"heartbeat.interval.ms": 50} if protocol == "classic" else {}))


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_static_member_comes_back_to_its_partitions_and_the_others_notice_nothing(kafka: Kafka, protocol: str) -> None:
    changes: list[Collection[TopicPartition]] = []

    async def scenario() -> None:
        async with member(kafka, protocol, "stays") as other:
            async with member(kafka, protocol, "restarts") as before:
                await other.subscribe("orders", on_assigned=changes.append, on_revoked=changes.append)
                await before.subscribe("orders")
                while len(before.assignment) != PARTITIONS // 2 or len(other.assignment) != PARTITIONS // 2:
                    await asyncio.gather(*(one.get_many(timeout_s=0.02) for one in (before, other)))
                had, generation = before.assignment, other.membership.generation
                changes.clear()
            async with member(kafka, protocol, "restarts") as after:
                await after.subscribe("orders")
                while not after.assignment:
                    await asyncio.gather(*(one.get_many(timeout_s=0.02) for one in (after, other)))
                assert (after.assignment, other.membership.generation, changes) == (had, generation, [])

    asyncio.run(asyncio.wait_for(scenario(), 30))


def test_member_hears_that_another_has_its_instance_id_now(kafka: Kafka) -> None:
    async def scenario() -> None:
        one, other = (member(kafka, "classic", "twice", "fencing") for _ in range(2))
        async with one as first, other as second:
            await first.subscribe("orders")
            while not first.assignment:
                await first.get_many(timeout_s=0.02)
            await second.subscribe("orders")
            while not second.assignment:
                await second.get_many(timeout_s=0.02)
            with pytest.raises(BrokerError, match="FENCED_INSTANCE_ID"):
                await first.get_many()

    asyncio.run(asyncio.wait_for(scenario(), 30))


def test_static_member_is_gone_when_it_leaves_for_good_while_it_joins() -> None:
    """It has no member id yet. Nobody could change the offsets of the group until its session is over."""

    async def members_left(bootstrap: str) -> int:
        async with Admin(bootstrap) as admin:

            async def members() -> int:
                found = (await admin.describe_groups(["readers"])).done.get("readers")
                return 0 if found is None else len(found.members)

            consumer = Consumer(bootstrap, {"group.id": "readers", "group.instance.id": "one"})
            await consumer.start()
            await consumer.subscribe("orders")
            while not await members():
                await consumer.get_many(timeout_s=0.01)
            await consumer.close(is_for_good=True)
            return await members()

    # The first member waits for more, and so does its request to join.
    with Kafka({"group.initial.rebalance.delay.ms": "600000"}) as kafka:
        kafka.create_topic("orders")
        assert asyncio.run(members_left(kafka.bootstrap)) == 0
