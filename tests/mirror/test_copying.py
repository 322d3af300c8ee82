"""Two clusters: what is written into one is in the other, once, and as it was."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress

import pytest

from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.producer.producer import Producer
from odradek.client.producer.transactions import Fenced
from odradek.mirror.running import FlowRun
from odradek.security.acl import Acl, AclOperation, Permission, ResourceKind
from odradek.testing import Kafka
from tests.mirror.mirrored import WAIT_S, Clusters, flow, mirroring
from tests.support.shared_broker import NO_RETENTION

ACCESS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}


@pytest.fixture(scope="module")
def clusters() -> Iterator[Clusters]:
    with Kafka(NO_RETENTION | ACCESS) as east, Kafka(NO_RETENTION | ACCESS) as west:
        yield east, west


def seen(kafka: Kafka, name: str) -> list[tuple[object, ...]]:
    """Everything of the records but their offsets."""
    return [(one.partition, one.timestamp_ms, one.key, one.value, one.headers) for one in kafka.topic(name).records()]


def test_a_mirror_copies_records_as_they_are_and_goes_on_where_another_has_stopped(clusters: Clusters) -> None:
    east, west = clusters
    orders = east.create_topic("orders", partitions=2)
    orders.send("first", key="a", headers={"trace": b"\x00\x01", "none": None}, partition=1, timestamp_ms=1_700_000_000_000)
    orders.send(None, key="a")

    async def mirror(expected: int) -> None:
        async with mirroring(flow(clusters)):
            await asyncio.to_thread(west.topic("east.orders").records, at_least=expected, timeout_s=WAIT_S)

    asyncio.run(mirror(2))
    orders.send("third", partition=1)
    asyncio.run(mirror(3))

    assert len(seen(west, "east.orders")) == 3
    assert seen(west, "east.orders") == seen(east, "orders")


def test_a_mirror_copies_each_record_once_when_others_take_over_again_and_again(clusters: Clusters) -> None:
    east, west = clusters
    east.create_topic("events", partitions=3)

    async def write() -> None:
        async with Producer(east.bootstrap, {"transactional.id": "writer", "batch.size": 200}) as producer:
            for part in range(20):
                with suppress(ZeroDivisionError):
                    async with producer.transaction():
                        for number in range(50):
                            producer.send("events", f"{part}-{number}", partition=number % 3)
                        # Every fourth is taken back.
                        1 // (part % 4)
                await asyncio.sleep(0.02)

    async def mirror() -> None:
        writing = asyncio.create_task(write())
        runs = [FlowRun(flow(clusters)) for _ in range(3)]
        tasks = []
        for run in runs:
            tasks.append(asyncio.create_task(run.run()))
            while not run.copied:
                await asyncio.sleep(0.01)
        await writing
        await asyncio.to_thread(west.topic("east.events").records, at_least=15 * 50, timeout_s=WAIT_S)
        tasks[-1].cancel()
        ends = await asyncio.gather(*tasks, return_exceptions=True)
        assert [type(end) for end in ends] == [Fenced, Fenced, asyncio.CancelledError]

    asyncio.run(mirror())

    assert seen(west, "east.events") == seen(east, "events")


def test_a_mirror_keeps_partitions_and_settings_like_those_of_the_source(clusters: Clusters) -> None:
    east, west = clusters
    east.create_topic("kept", settings={"retention.ms": "5000", "min.insync.replicas": "1", "max.message.bytes": "2000000"})

    async def described(admin: AdminClient) -> tuple[int, dict[str, str | None]]:
        settings = (await admin.topic_settings(["east.kept"])).done.get("east.kept", {})
        topic = (await admin.describe_topics(["east.kept"])).topics["east.kept"]
        return len(topic.partitions), {name: one.value for name, one in settings.items() if one.is_own}

    async def reached(admin: AdminClient, partitions: int, settings: dict[str, str]) -> None:
        while await described(admin) != (partitions, settings):
            await asyncio.sleep(0.02)

    async def scenario() -> None:
        async with mirroring(flow(clusters)), Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:
            await reached(target, 1, {"retention.ms": "5000", "max.message.bytes": "2000000"})
            (await source.add_partitions({"kept": 2})).single()
            (await source.alter_settings_by_topic({"kept": {"retention.ms": "7000", "max.message.bytes": None}})).single()
            await reached(target, 2, {"retention.ms": "7000"})

    asyncio.run(asyncio.wait_for(scenario(), 60))


def test_who_may_read_a_topic_may_read_its_copy(clusters: Clusters) -> None:
    east, west = clusters
    operation, deny = AclOperation, Permission.DENY

    def entry(name: str, principal: str, operation: AclOperation, permission: Permission = Permission.ALLOW) -> Acl:
        return Acl(resource=ResourceKind.TOPIC, name=name, principal=f"User:{principal}", operation=operation, permission=permission)

    given = [
        entry("open", "ann", operation.READ), entry("open", "ann", operation.WRITE), entry("open", "ben", operation.ALL),
        entry("open", "cat", operation.WRITE, deny), entry("west.open", "ann", operation.READ), entry("*", "dan", operation.READ),
    ]  # fmt: skip
    expected = {
        entry("east.open", "ann", operation.READ), entry("east.open", "ben", operation.READ),
        entry("east.open", "cat", operation.WRITE, deny),
    }  # fmt: skip

    async def scenario() -> None:
        async with Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:
            await source.acls.create(given)
            async with mirroring(flow(clusters)):
                while set(await target.acls.list()) != expected:
                    await asyncio.sleep(0.02)

    asyncio.run(asyncio.wait_for(scenario(), 60))
