"""Runs the rolling restart of docs/operations.md on three nodes, under producers, transactions, consumer groups and a share group."""

import os
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import confluent_kafka
import pytest

from benchmarks.brokers.clusters import odradek_cluster
from benchmarks.load import restart_load
from benchmarks.rolling_restart import SETTINGS, bootstrap_of, cluster_under_load, wait_for_progress
from odradek.client.blocking import Admin

PAGE = Path(__file__).parents[3] / "docs" / "operations.md"
ODRADEK = Path(sys.executable).with_name("odradek")
QUICK_JOINS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.share.min.heartbeat.interval.ms": "1000",
    "group.share.heartbeat.interval.ms": "1000",
}


def has_preferred_leaders(bootstrap):
    with Admin(bootstrap) as admin:
        topics = admin.describe_topics(None).topics.values()
    return all(one.leader_id == one.replica_ids[0] for topic in topics for one in topic.partitions.values())


@pytest.mark.timeout(400)
@pytest.mark.skipif(not hasattr(confluent_kafka, "ShareConsumer"), reason="this confluent-kafka has no share consumer")
def test_documented_rolling_restart_loses_no_record_and_fails_no_write(tmp_path):
    section = PAGE.read_text().partition("## Rolling restart\n")[2].partition("\n## ")[0]
    on_each_node, at_the_end = (block.splitlines() for block in section.split("\n\n") if block.startswith("    "))
    candidate = replace(odradek_cluster(ODRADEK, None), settings=SETTINGS | QUICK_JOINS, environment=os.environ)

    with cluster_under_load(candidate, {"librdkafka": restart_load.librdkafka()}, tmp_path) as (cluster, applications):
        environment = os.environ | {"BROKERS": bootstrap_of(cluster), "PATH": f"{ODRADEK.parent}{os.pathsep}{os.environ['PATH']}"}
        for node, lines in [*((node, on_each_node) for node in cluster.nodes), (None, at_the_end)]:
            for line in lines:
                if line.strip() == "systemctl restart odradek":
                    process = node.process
                    node.end(signal.SIGTERM)
                    assert process.returncode == 0
                    cluster.start_node(node)
                else:
                    subprocess.run(["sh", "-c", line], env=environment, check=True, timeout=120)
        restart_load.wait_until(lambda: has_preferred_leaders(bootstrap_of(cluster)), "the preferred leaders")
        wait_for_progress(applications)

    (application,) = applications
    assert application.lost_count() == 0
    assert [error for role in restart_load.WRITERS for error in application.roles[role].errors] == []
