"""Rolling changes under load: the replacement of Apache Kafka and back (docs/migration.md), and an upgrade (docs/upgrade.md)."""

from __future__ import annotations

import json
import subprocess
import threading
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from odradek.base.identifiers import TopicPartition
from tests.support.reference_kafka import KAFKA_VERSION, PREVIOUS_KAFKA_VERSION, java_command, missing_reason, short_run
from tests.system.integration.account import verdict_on
from tests.system.integration.load import PRODUCER_KINDS, Load
from tests.system.integration.node_process import CLUSTER_ID, SOURCES, NodeProcess
from tests.system.integration.reading import read_everything
from tests.system.interop.mixed_cluster import PATIENCE_S, MixedCluster
from tools.check_release import LAST_RELEASE

SETTINGS = {"min.insync.replicas": "2", "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
TOPICS = ("load", "transactions", "__consumer_offsets", "__transaction_state")


class ReplaceableNode(NodeProcess):
    """A node that Apache Kafka formats and that either product runs."""

    is_kafka = True
    release = KAFKA_VERSION

    def format(self):
        arguments = ["format", "-t", CLUSTER_ID, "-c", str(self.properties)]
        subprocess.run(java_command(short_run("-Xmx256m"), "WARN", "kafka.tools.StorageTool", arguments, release=self.release), check=True)

    def _start_command(self, properties):
        if self.is_kafka:
            return java_command(short_run("-Xms256m", "-Xmx512m"), "INFO", "kafka.Kafka", [str(properties)], release=self.release)
        return super()._start_command(properties)

    def replace(self):
        if self.is_kafka:
            self._check_while_running()
        process = self._running()
        process.terminate()
        process.wait(PATIENCE_S)
        self.is_kafka = not self.is_kafka
        self.start()

    def _check_while_running(self):
        command = self._command("start", "--check", "-o", "json", str(self.properties))
        report = json.loads(subprocess.run(command, check=False, capture_output=True, env=self._environment).stdout)
        assert report["problems"]
        assert [problem for problem in report["problems"] if "cannot listen on port" not in problem] == []


class PreviousReplaceableNode(ReplaceableNode):
    release = PREVIOUS_KAFKA_VERSION


class UpgradedNode(NodeProcess):
    """A node that the last release formats and that either release runs. That release's source is next to the node's directory."""

    is_upgraded = False

    @property
    def _environment(self):
        return super()._environment | ({} if self.is_upgraded else {"PYTHONPATH": str(self.data.parents[1] / "src")})

    def replace(self):
        self.stop()
        self.is_upgraded = not self.is_upgraded
        self.start()


class Transactions(threading.Thread):
    """Writes one number to every partition in each transaction, and aborts every third."""

    def __init__(self, bootstrap):
        super().__init__(daemon=True)
        self.committed = []
        self.is_stopping = threading.Event()
        self._producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "rolling", "log_level": 0})
        self._producer.init_transactions(PATIENCE_S)

    def run(self):
        number = 0
        while not self.is_stopping.wait(0.1):
            number += 1
            self._producer.begin_transaction()
            for partition in range(3):
                self._producer.produce("transactions", str(number), partition=partition)
            self._producer.flush(PATIENCE_S)
            if number % 3 and self._commit():
                self.committed.append(number)
            else:
                self._producer.abort_transaction(PATIENCE_S)

    def _commit(self):
        try:
            self._producer.commit_transaction(PATIENCE_S)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            return False
        return True


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(ReplaceableNode, id="kafka", marks=pytest.mark.slow),
        pytest.param(PreviousReplaceableNode, id="previous-kafka", marks=pytest.mark.slow),
    ],
)
def test_nodes_are_replaced_by_odradek_and_back_under_load(kind, tmp_path: Path) -> None:
    if reason := missing_reason(kind.release):
        pytest.skip(reason)
    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), kind), SETTINGS) as cluster:
        for node in cluster.nodes.values():
            node.wait_for("Kafka Server started")
        change_under_load(cluster, [node.replace for node in cluster.nodes.values()] * 2)


def unpack_source(commit, folder):
    archive = subprocess.run(["git", "archive", commit, "src"], cwd=SOURCES.parent, capture_output=True, check=False)
    if archive.returncode != 0:
        pytest.skip("the checkout lacks the commit of the release")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)


@pytest.mark.always
@pytest.mark.timeout(900)
def test_upgrade_of_the_last_release_under_load(tmp_path: Path) -> None:
    unpack_source(LAST_RELEASE, tmp_path)
    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), UpgradedNode), SETTINGS) as cluster:
        cluster.wait_until_registered()
        first, second, third = cluster.nodes.values()
        # The second node is upgraded, downgraded and upgraded again.
        change_under_load(cluster, [node.replace for node in (first, second, second, second, third)])


def change_under_load(cluster, changes):
    """Call each of `changes`, and check that no record or transaction is lost or duplicated."""
    cluster.create_topic("load")
    cluster.create_topic("transactions")
    partitions = [TopicPartition("load", index) for index in range(3)]
    load = Load(cluster.bootstrap, partitions, seed=1, kinds=PRODUCER_KINDS[:2], rest_seconds=0.3)
    transactions = Transactions(cluster.bootstrap)
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "reader", "auto.offset.reset": "earliest", "log_level": 0})
    consumer.subscribe(["transactions"])
    consumed = {index: [] for index in range(3)}

    def has_consumed(count):
        for message in consumer.consume(1000, 0.2):
            if message.error() is None:
                consumed[message.partition()].append(int(message.value()))
        return all(len(numbers) >= count for numbers in consumed.values())

    load.start()
    transactions.start()
    try:
        cluster.wait_until(lambda: has_consumed(3), "the first transactions are read")
        for change in changes:
            change()
            for topic in TOPICS:
                cluster.wait_until_in_sync(topic, 3)
            assert load.wait_for_each(20, PATIENCE_S)
            wanted = len(transactions.committed) + 3
            cluster.wait_until(lambda wanted=wanted: has_consumed(wanted), "transactions continue")
        load.settle()
    finally:
        load.abandon()
        transactions.is_stopping.set()
        transactions.join(PATIENCE_S)
    cluster.wait_until(lambda: has_consumed(len(transactions.committed)), "all transactions are read")
    consumer.close()

    verdict = verdict_on(load.accounts, read_everything(cluster.bootstrap, partitions))
    print(f"{verdict.acknowledged} records and {len(transactions.committed)} transactions")
    assert (verdict.faults, verdict.doubled) == ([], 0)
    assert list(consumed.values()) == [transactions.committed] * 3
