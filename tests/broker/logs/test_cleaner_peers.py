"""A tombstone or marker stays until no replica has its records, and the brokers name the replica that it waits for."""

import asyncio

import pytest

from tests.broker.logs.compacted_cluster import (
    CONFIGS,
    PARTITION,
    abort_during_outage,
    compact_repeatedly,
    delete_key_during_outage,
    end_outage,
    put,
    run,
    stored,
    warnings_of,
)
from tests.simulator.lasting.cluster import NODE_IDS

WARNING = "broker 1 keeps 1 expired tombstones and transaction markers until broker 3 has compacted orders"


@pytest.mark.parametrize("reports_progress", [True, False], ids=["Odradek", "as Apache Kafka"])
def test_tombstone_waits_for_an_absent_replica_and_is_then_erased_without_another_write(monkeypatch, reports_progress):
    if not reports_progress:
        monkeypatch.setattr("odradek.broker.logs.cleaner_progress.progress_entries", lambda keys, progress_of: [])

    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        await delete_key_during_outage(cluster)
        assert stored(cluster.node(1)) == stored(cluster.node(2)) == [(b"customer", None)]
        assert await warnings_of(cluster, 1) == [WARNING]
        await asyncio.sleep(5)

        await end_outage(cluster)
        await asyncio.sleep(5)

        assert [stored(cluster.node(node_id)) for node_id in NODE_IDS] == [[], [], []]
        assert await warnings_of(cluster, 1) == []

    run(scenario)


def test_marker_waits_for_an_absent_replica():
    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        await abort_during_outage(cluster, machine)
        assert await warnings_of(cluster, 1) == [WARNING]

        await end_outage(cluster)
        await compact_repeatedly(cluster)

        assert [stored(cluster.node(node_id)) for node_id in NODE_IDS] == [[], [], []]

    run(scenario)


def test_removing_the_dead_replica_releases_the_tombstone():
    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        await delete_key_during_outage(cluster)
        assert stored(cluster.node(1)) == [(b"customer", None)]

        async with machine.admin() as admin:
            (await admin.reassign_replicas({PARTITION: [1, 2]})).all()
        await asyncio.sleep(5)

        assert stored(cluster.node(1)) == stored(cluster.node(2)) == []

    run(scenario)


@pytest.mark.parametrize("has_returned", [True, False], ids=["returned", "removed"])
def test_warning_ends_before_the_next_query_of_the_replicas(monkeypatch, has_returned):
    async def no_query(*_):
        await asyncio.Event().wait()

    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        await delete_key_during_outage(cluster)
        assert await warnings_of(cluster, 1) == [WARNING]
        monkeypatch.setattr("odradek.broker.logs.cleaner_peers.CleanerPeers._query", no_query)

        if has_returned:
            await end_outage(cluster)
        else:
            async with machine.admin() as admin:
                (await admin.reassign_replicas({PARTITION: [1, 2]})).all()
        await asyncio.sleep(5)

        assert await warnings_of(cluster, 1) == []

    run(scenario)


def test_tombstone_waits_for_an_in_sync_replica_that_does_not_compact():
    """A new replica could copy the record from that replica, and the rest of the log from another leader."""

    async def scenario(cluster, machine):
        cluster.node(3).configure({"log.cleaner.enable": "false"})
        await cluster.start(configs=CONFIGS)
        await put(cluster, b"customer", b"1")
        await put(cluster, b"customer", None)

        await compact_repeatedly(cluster)

        assert stored(cluster.node(1)) == [(b"customer", None)]
        assert await warnings_of(cluster, 1) == [WARNING]

    run(scenario)
