"""The commands that move replicas, under an Apache Kafka controller.

Node 1 is Apache Kafka: the only controller, and a broker with two log directories. The other brokers are Odradek, so replicas are copied
between the products in both directions. With ODRADEK_TEST_ALL_KAFKA=1 every node is Apache Kafka.
"""

import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.client.admin import replica_mover
from odradek.client.admin.replica_layout import replica_layout
from odradek.client.producer.producer import Producer
from odradek.config.resource_type import ResourceType
from odradek.reassignment import cluster_load
from odradek.reassignment.throttle_records import read_records
from tests.cli.admin.test_drain import Operator
from tests.support.metadata_propagation import listed_brokers, wait_for_metadata
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.reference_kafka import missing_reason
from tests.system.integration.node_process import NodeProcess
from tests.system.interop.mixed_cluster import PATIENCE_S, KafkaProcess

pytestmark = [
    pytest.mark.skipif(missing_reason() is not None, reason=missing_reason() or ""),
    # As for every file in this folder, one run in three includes it.
    pytest.mark.slow,
    pytest.mark.timeout(4 * PATIENCE_S),
]
MIB = 1 << 20
RECORD_BYTES = MIB // 2
# The first fetch of a throttled replica copies one MiB, and the throttle then pauses it for many seconds.
SLOW = "10KB"
# A test run in the background inherits an ignored SIGINT.
INTERRUPTIBLE = """
import runpy, signal
signal.signal(signal.SIGINT, signal.default_int_handler)
runpy.run_module("odradek", run_name="__main__")
"""


class Cluster(Operator):
    def __init__(self, directory):
        controller, addresses = f"127.0.0.1:{free_port()}", {one: f"127.0.0.1:{free_port()}" for one in (1, 2, 3, 4)}
        super().__init__(addresses[1])
        self.nodes = {}
        for node_id, address in addresses.items():
            folder = directory / f"node-{node_id}"
            settings = {
                "node.id": str(node_id),
                "process.roles": "broker,controller" if node_id == 1 else "broker",
                "listeners": f"PLAINTEXT://{address}" + (f",CONTROLLER://{controller}" if node_id == 1 else ""),
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                "controller.quorum.voters": f"1@{controller}",
                "log.dirs": f"{folder / 'data'},{folder / 'second'}",
                "broker.heartbeat.interval.ms": "500",
                "broker.session.timeout.ms": "5000",
                "replication.quota.window.num": "3",
            }
            is_kafka = node_id == 1 or os.environ.get("ODRADEK_TEST_ALL_KAFKA") == "1"
            self.nodes[node_id] = (KafkaProcess if is_kafka else NodeProcess)(folder, settings)
        self.counts = {}

    def fill(self, *assignments, mebibytes=0):
        """Create `orders` with this much data in each partition."""
        self.create("orders", *assignments)
        self.counts = {TopicPartition("orders", index): mebibytes * MIB // RECORD_BYTES for index in range(len(assignments))}

        async def write(_):
            async with Producer(self.bootstrap) as producer:
                for partition, count in self.counts.items():
                    for _ in range(count):
                        await producer.send("orders", os.urandom(RECORD_BYTES), partition=partition.partition)

        wait_until(lambda: self.replicas("orders"))
        self(write)

    def command(self, *words):
        arguments = [sys.executable, "-c", INTERRUPTIBLE, *words, "--yes", "-b", self.bootstrap]
        return subprocess.Popen(arguments, stderr=subprocess.PIPE, text=True, env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)})

    def throttles(self):
        resources = [(ResourceType.TOPIC, "orders"), *((ResourceType.BROKER, str(one)) for one in self(replica_layout).brokers.live)]
        return {name for resource in resources for name in self.own_settings(*resource) if "throttled" in name or "io.max" in name}


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("elasticity"))
    with ExitStack() as stack:
        for node in cluster.nodes.values():
            stack.callback(node.close)
            node.start()
        for node in cluster.nodes.values():
            node.wait_for("Kafka Server started" if isinstance(node, KafkaProcess) else "broker registered")
        wait_until(lambda: listed_brokers(cluster.bootstrap).keys() == cluster.nodes.keys(), "all brokers to be unfenced")
        yield cluster


@pytest.fixture
def cluster(shared, tmp_path, monkeypatch):
    """After each test, every record is still there and no throttle is left."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    yield shared
    try:
        wait_until(lambda: shared(lambda admin: admin.log_end_offsets(shared.counts)) == shared.counts)
        assert not shared.throttles()
    finally:
        shared(lambda admin: admin.delete_topics(["orders"]))
        wait_until(lambda: not shared.replicas("orders"))


@pytest.fixture
def run(cluster, capsys):
    def run(*words, code=ExitCode.DONE):
        confirmed = [] if "list" in words else ["--yes"]
        exit_code, printed = main([*words, *confirmed, "-o", "json", "-b", cluster.bootstrap]), capsys.readouterr()
        assert exit_code == code, printed.err
        if confirmed:
            wait_for_metadata(cluster.bootstrap)
        return [json.loads(line) for line in printed.out.splitlines()], printed.err

    return run


def test_balance_and_replication_factor_changes(cluster, run):
    cluster.fill(*[[1]] * 4, mebibytes=2)

    moved, _ = run("cluster", "balance", "--throttle", "20MB")
    assert [one["size_bytes"] // MIB for one in moved] == [2, 2, 2]
    assert sorted(map(sorted, cluster.replicas("orders"))) == [[1], [2], [3], [4]]
    assert "already balanced" in run("cluster", "balance")[1]

    for factor in (3, 2):
        run("topic", "alter", "orders", "--replication-factor", str(factor), "--throttle", "50MB")
        assert [len(one) for one in cluster.replicas("orders")] == [factor] * 4


def test_balance_between_disks(cluster, run, monkeypatch):
    cluster.fill(*[[1, 2, 3, 4]] * 4, mebibytes=2)
    disks = cluster_load._disks

    async def on_two_disks(*arguments):
        """All directories are on one file system here."""
        return {
            broker_id: [replace(one, total_bytes=10 * MIB, usable_bytes=(5 if one.path.endswith("data") else 10) * MIB) for one in found]
            for broker_id, found in (await disks(*arguments)).items()
        }

    monkeypatch.setattr(cluster_load, "_disks", on_two_disks)

    moved = [one for one in run("cluster", "balance", "--throttle", "20MB")[0] if "directory" in one]

    assert [one["replicas"] for one in moved] == [[1], [2], [3], [4]]
    described = cluster(lambda admin: admin.log_directories.describe(cluster.nodes)).all()
    for one in moved:
        partition, directories = TopicPartition("orders", one["partition"]), described[one["replicas"][0]]
        assert [path for path, found in directories.items() if partition in found.replicas] == [one["new_directory"]]


def test_cordon_replace_and_drain(cluster, run):
    cluster.fill([1, 2], [2, 3], [1, 4], mebibytes=1)

    run("broker", "cordon", "1", "2")
    assert cluster(replica_layout).brokers.cordoned == {1, 2}
    assert "cannot be the replacement" in run("broker", "replace", "3", "1", code=ExitCode.REFUSED)[1]
    run("cluster", "balance")
    run("broker", "replace", "1", "3")
    assert cluster.replicas("orders") == [{3, 4}, {2, 3}, {3, 4}]

    run("broker", "uncordon", "1", "2")
    run("broker", "drain", "3", "4", "--cordon")
    assert cluster.replicas("orders") == [{1, 2}] * 3
    run("broker", "uncordon", "3", "4")


@pytest.mark.parametrize("then", ["repeat", "cancel"])
def test_interrupted_drain(cluster, run, then, tmp_path, monkeypatch):
    cluster.fill([1], [1], mebibytes=6)
    with cluster.command("broker", "drain", "1", "--throttle", SLOW) as process:
        wait_until(lambda: len(run("cluster", "moves", "list")[0]) == 2)
        process.send_signal(signal.SIGINT)
        assert "run the same command" in process.communicate()[1]
    assert process.returncode == ExitCode.INTERRUPTED
    assert [(one["state"], one["size_bytes"] // MIB) for one in run("cluster", "moves", "list")[0]] == [("copying", 6)] * 2
    assert len(cluster.throttles()) == 4
    assert cluster(read_records)

    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another machine"))
    if then == "repeat":
        run("broker", "drain", "1", "--throttle", "100MB")
        assert not any(1 in one for one in cluster.replicas("orders"))
    else:
        assert [one["state"] for one in run("cluster", "moves", "cancel")[0]] == ["cancelled"] * 2
        wait_until(lambda: cluster.replicas("orders") == [{1}, {1}])


def test_killed_target_is_replaced_and_removed(cluster, run, monkeypatch):
    cluster.fill([1, 2], mebibytes=6)
    monkeypatch.setattr(replica_mover, "STALL_MS_MAX", 200)

    def kill_target():
        wait_until(lambda: cluster(lambda admin: admin.reassignments()))
        cluster.nodes[4].kill()

    with ThreadPoolExecutor(1) as pool:
        killed = pool.submit(kill_target)
        assert "continuing with a new plan" in run("broker", "replace", "2", "4", "--throttle", "1MB")[1]
        killed.result()

    assert cluster.replicas("orders") == [{1, 3}]
    assert run("broker", "remove", "4")[0] == [{"broker": 4, "result": "removed"}]
