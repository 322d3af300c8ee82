"""Records with old timestamps stay for the retention after their write, and no rewrite or copy starts that time again."""

import asyncio

from odradek.client.admin.core.config_calls import Resource
from odradek.config.resource_type import ResourceType
from tests.broker.logs.compacted_cluster import PARTITION, run, stored
from tests.simulator.lasting.cluster import TOPIC

RETENTION_S = 600
CONFIGS = {"retention.ms": str(RETENTION_S * 1000)}
SETTINGS = {"log.retention.check.interval.ms": "5000", "log.initial.task.delay.ms": "0"}
RECORD = (b"order", b"1")


async def backfill(machine, key=b"order"):
    async with machine.producer() as producer:
        await producer.send(TOPIC, b"1", key=key, timestamp_ms=1000)


def test_backfill_stays_for_the_retention_and_then_expires():
    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        await backfill(machine)

        await asyncio.sleep(RETENTION_S - 20)
        assert stored(cluster.node(1)) == stored(cluster.node(2)) == [RECORD]

        await asyncio.sleep(40)
        assert stored(cluster.node(1)) == stored(cluster.node(2)) == []

    run(scenario, SETTINGS)


def test_new_replica_expires_records_when_the_original_would():
    async def scenario(cluster, machine):
        await cluster.start([[1]], configs=CONFIGS)
        await backfill(machine)
        await asyncio.sleep(RETENTION_S / 2)
        async with machine.admin() as admin:
            (await admin.reassign_replicas({PARTITION: [1, 2]})).all()
            await asyncio.sleep(30)
            (await admin.reassign_replicas({PARTITION: [2]})).all()

        await asyncio.sleep(RETENTION_S / 2 - 60)
        assert stored(cluster.node(2)) == [RECORD]

        await asyncio.sleep(60)
        assert stored(cluster.node(2)) == []

    run(scenario, SETTINGS)


def test_compaction_does_not_renew_a_segment():
    async def scenario(cluster, machine):
        await cluster.start([[1]], configs=CONFIGS)
        await backfill(machine)
        await backfill(machine)
        await asyncio.sleep(RETENTION_S / 2)
        async with machine.admin() as admin:
            compacted = {"cleanup.policy": "compact,delete", "max.compaction.lag.ms": "500"}
            (await admin.settings.alter({Resource(ResourceType.TOPIC, TOPIC): compacted})).all()

        await asyncio.sleep(RETENTION_S / 2 - 20)
        assert stored(cluster.node(1)) == [RECORD]

        await asyncio.sleep(40)
        assert stored(cluster.node(1)) == []

    run(scenario, SETTINGS)


def test_backfill_expires_although_old_timestamps_keep_arriving():
    async def scenario(cluster, machine):
        await cluster.start([[1]], configs={"retention.ms": "60000", "segment.ms": "30000"})
        await backfill(machine)

        for _ in range(15):
            await asyncio.sleep(10)
            await backfill(machine, b"filler")

        assert stored(cluster.node(1)) == []

    run(scenario, SETTINGS)
