"""The pause check covers the API table, and its cases work. Durations are not asserted."""

import asyncio
import os
import sys
from dataclasses import replace
from pathlib import Path

from benchmarks.brokers.clusters import odradek_cluster
from benchmarks.pauses import probe
from benchmarks.pauses.cases import WITHOUT_CASE, case
from benchmarks.pauses.cluster import running
from benchmarks.pauses.measurement import CASES, measure
from benchmarks.pauses.scene import TIMEOUT
from odradek.protocol.apis import API_BY_KEY

# A loaded machine must not cause an election or fence a broker.
SETTINGS = {"controller.quorum.fetch.timeout.ms": 60_000, "broker.session.timeout.ms": 60_000} | {
    f"group.{kind}.assignment.interval.ms": 0 for kind in ("consumer", "share", "streams")
}


def test_every_api_has_either_a_case_or_a_reason():
    covered = {api for one in CASES for api in one.apis}

    assert sorted([*covered, *WITHOUT_CASE]) == sorted(api.name for api in API_BY_KEY.values())


@case("AlterPartitionReassignments Vote", "planted faults", needs_acls=True)
async def planted(scene):
    topics = [{"name": probe.TOPIC, "partitions": [{"partition_index": 0, "replicas": [1, 2]}]}]
    await scene.client.call("AlterPartitionReassignments", {"topics": topics, **TIMEOUT})


def test_cases_succeed_at_a_small_scale_and_planted_faults_are_reported(tmp_path):
    product = replace(odradek_cluster(Path(sys.executable).with_name("odradek"), None), environment=dict(os.environ))
    with running(product, tmp_path / "nodes", SETTINGS) as ports:
        results = asyncio.run(measure(ports, tmp_path / "nodes", [*CASES, planted], 0.004))

    assert {title: result.faults for (title, _), result in results.items() if result.faults} == {
        planted.title: ("Vote was not sent", "ISR change")
    }
