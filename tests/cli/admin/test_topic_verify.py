"""`odradek topic verify` on simulated clusters whose replicas differ as those of earlier releases can."""

import argparse
import asyncio
import json

from odradek.cli.topic import verify
from odradek.reassignment.cordons import set_cordon
from tests.broker.logs.compacted_cluster import (
    CONFIGS,
    abort_during_outage,
    compact_repeatedly,
    delete_key_during_outage,
    end_outage,
    put,
    run,
    stored,
)
from tests.simulator.lasting.cluster import NODE_IDS, TOPIC
from tests.system.simulation.planted_compaction_bugs import markers_are_removed_early, tombstones_are_removed_early


async def verified(machine, *arguments):
    """The exit code, the result and the examples."""
    parser = argparse.ArgumentParser()
    verify.add_arguments(parser)
    async with machine.admin() as admin:
        report = await verify.Verification(admin, parser.parse_args([TOPIC, "-o", "json", *arguments])).run()
    (row,) = map(json.loads, report.lines)
    return report.exit_code, row["result"], row["examples"]


def test_returned_key_is_reported_and_only_the_chosen_replica_is_copied():
    examples = ["key 'customer': absent on broker 1, absent on broker 2, at offset 0 on broker 3"]

    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        with tombstones_are_removed_early():
            await delete_key_during_outage(cluster)
        assert await verified(machine) == (1, "incomplete", [])
        await end_outage(cluster)

        assert await verified(machine, "--yes") == (1, "different", examples)
        assert await verified(machine, "--copy-from", "9", "--yes") == (1, "failed", examples)
        assert await verified(machine, "--copy-from", "1", "--dry-run") == (0, "would be copied to broker 3", examples)
        async with machine.admin() as admin:
            await set_cordon(admin, [2], is_cordoned=True)
            assert await verified(machine, "--copy-from", "3", "--yes") == (1, "failed", examples)
            assert cluster.registration().replicas == NODE_IDS
            await set_cordon(admin, [2], is_cordoned=False)
        # The minority, and a follower.
        assert await verified(machine, "--copy-from", "3", "--yes") == (0, "copied to brokers 1, 2", examples)

        assert [stored(cluster.node(node_id)) for node_id in NODE_IDS] == [[(b"customer", b"1")]] * 3
        assert cluster.registration().replicas == NODE_IDS

    run(scenario)


def test_replica_that_missed_a_marker_is_copied_again_during_writes():
    example = "committed records: readable on broker 1, readable on broker 2, hidden by an unfinished transaction at offset 0 on broker 3"

    async def scenario(cluster, machine):
        await cluster.start(configs=CONFIGS)
        with markers_are_removed_early():
            await abort_during_outage(cluster, machine)
        await end_outage(cluster)

        outcome, _ = await asyncio.gather(verified(machine, "--copy-from", "2", "--yes"), compact_repeatedly(cluster))

        assert outcome == (0, "copied to broker 3", [example])
        assert await verified(machine) == (0, "equal", [])

    run(scenario)


def test_replicas_that_compact_differently_are_equal_during_writes(monkeypatch):
    monkeypatch.setattr("odradek.client.admin.core.replica_pages.PAGE_BYTES", 500)

    async def write_and_delete(cluster):
        for number in range(50):
            await put(cluster, b"%d" % (number % 5 + number // 10), None if number % 3 else b"1")
            await asyncio.sleep(0.1)

    async def scenario(cluster, machine):
        cluster.node(3).configure({"log.cleaner.enable": "false"})
        await cluster.start(configs=CONFIGS)
        await put(cluster, b"filler", b"1")
        writing = asyncio.create_task(write_and_delete(cluster))
        while not writing.done():
            assert await verified(machine) == (0, "equal", [])
            await asyncio.sleep(0.3)
        assert len(stored(cluster.node(1))) < len(stored(cluster.node(3))) == 50

    with tombstones_are_removed_early():
        run(scenario)
