"""A tombstone waits for the groups that have not read it, unless `delete.retention.ms` is set."""

import asyncio

import pytest

from odradek.broker.groups import positions
from odradek.broker.logs import cleaner_peers
from odradek.client.admin.core.config_calls import Resource
from odradek.config.broker.log_settings import LOG_CLEANER_DELETE_RETENTION_MS
from odradek.config.resource_type import ResourceType
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.config.topic.settings import DELETE_RETENTION_MS
from odradek.storage.cleaner import cleaning
from tests.broker.logs.compacted_cluster import PARTITION, compact_repeatedly, put, run, stored
from tests.simulator.lasting.cluster import NODE_IDS, TOPIC

CONFIGS = {"cleanup.policy": "compact", "max.compaction.lag.ms": "500"}
TOMBSTONE = (b"customer", None)
WAIT_S = 100


@pytest.fixture(autouse=True)
def short_times(monkeypatch):
    """A day becomes a second, and the limit of 30 days `WAIT_S`."""
    for setting in (DELETE_RETENTION_MS, LOG_CLEANER_DELETE_RETENTION_MS):
        monkeypatch.setattr(setting, "default", 1000)
    monkeypatch.setattr(cleaning, "GROUP_WAIT_MS_MAX", WAIT_S * 1000)
    monkeypatch.setattr(positions, "REUSED_MS", 1000)
    monkeypatch.setattr(cleaner_peers, "GROUP_CHECK_MS", 2000)
    monkeypatch.setattr(cleaner_peers, "GROUP_COMPACTION_MS", 60_000)


async def commit(machine, group_id, offset):
    async with machine.admin() as admin:
        assert not any((await admin.commit_offsets(group_id, {PARTITION: offset})).values())


async def delete_key(cluster, machine, offset_by_group, configs=None):
    """The tombstone has offset 1."""
    await cluster.start(configs=CONFIGS | (configs or {}))
    await put(cluster, b"customer", b"1")
    for group_id, offset in offset_by_group.items():
        await commit(machine, group_id, offset)
    await put(cluster, b"customer", None)
    await compact_repeatedly(cluster)


def replicas(cluster):
    return [stored(cluster.node(node_id)) for node_id in NODE_IDS]


def test_tombstone_stays_on_every_replica_until_the_last_group_has_passed_it():
    async def scenario(cluster, machine):
        await delete_key(cluster, machine, {"away": 1, "current": 2})
        assert replicas(cluster) == [[TOMBSTONE]] * 3

        await commit(machine, "away", 2)
        await asyncio.sleep(10)

        assert replicas(cluster) == [[]] * 3

    run(scenario)


def test_tombstone_leaves_at_the_limit_although_the_group_stays_away():
    async def scenario(cluster, machine):
        await delete_key(cluster, machine, {"away": 1})
        await asyncio.sleep(WAIT_S - 20)
        assert replicas(cluster) == [[TOMBSTONE]] * 3

        await asyncio.sleep(80)

        assert replicas(cluster) == [[]] * 3

    run(scenario)


@pytest.mark.parametrize(
    ("offset_by_group", "configs", "settings"),
    [
        ({}, {}, {}),
        ({"current": 2}, {}, {}),
        ({"away": 1}, {"delete.retention.ms": "1000"}, {}),
        ({"away": 1}, {}, {"log.cleaner.delete.retention.ms": "1000"}),
    ],
    ids=["no group", "passed", "set on the topic", "set on the broker"],
)
def test_tombstone_leaves_after_its_retention(offset_by_group, configs, settings):
    async def scenario(cluster, machine):
        await delete_key(cluster, machine, offset_by_group, configs)

        assert replicas(cluster) == [[]] * 3

    run(scenario, settings)


def test_setting_the_retention_erases_a_waiting_tombstone():
    async def scenario(cluster, machine):
        await delete_key(cluster, machine, {"away": 1})
        assert replicas(cluster) == [[TOMBSTONE]] * 3

        async with machine.admin() as admin:
            (await admin.settings.alter({Resource(ResourceType.TOPIC, TOPIC): {"delete.retention.ms": "0"}})).all()
        await asyncio.sleep(5)

        assert replicas(cluster) == [[]] * 3

    run(scenario)


def test_tombstone_stays_while_a_coordinator_does_not_report(monkeypatch):
    async def no_report(*_):
        return {}

    monkeypatch.setattr(positions.GroupPositions, "_report_of", no_report)

    async def scenario(cluster, machine):
        await delete_key(cluster, machine, {"current": 2})

        assert replicas(cluster) == [[TOMBSTONE]] * 3

    run(scenario)


def test_compaction_is_repeated_once_the_coordinator_reports_again(monkeypatch):
    """This needs neither `max.compaction.lag.ms` nor another write."""
    monkeypatch.setattr(cleaner_peers, "GROUP_CHECK_MS", 3_600_000)

    async def no_report(*_):
        return {}

    async def scenario(cluster, machine):
        with monkeypatch.context() as outage:
            outage.setattr(positions.GroupPositions, "_report_of", no_report)
            await delete_key(cluster, machine, {"current": 2}, {"max.compaction.lag.ms": str(LONG_MAX), "segment.ms": "500"})
            await asyncio.sleep(5)
            assert replicas(cluster) == [[TOMBSTONE]] * 3

        await asyncio.sleep(5)

        assert replicas(cluster) == [[]] * 3

    run(scenario)
