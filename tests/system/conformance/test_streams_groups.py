"""Java's Kafka Streams with `group.protocol=streams` and exactly-once processing: its counts survive a crash of itself or of a node."""

from __future__ import annotations

import random
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from tests.support.reference_kafka import compiled_classes, java_command, missing_reason, short_run
from tests.support.wire_client import WireClient
from tests.system.conformance.nodes import ODRADEK, make_node
from tests.system.conformance.test_streams import LINE_MS, PARTITIONS, VOCABULARY, WORD_COUNT, Reader
from tests.system.integration.node_process import NodeProcess
from tests.system.interop.mixed_cluster import KafkaProcess, MixedCluster

USUAL_TARGETS = (ODRADEK,)
pytestmark = pytest.mark.timeout(300)
APPLICATION = "counter"
SETTINGS = {
    "auto.create.topics.enable": "false",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.min.heartbeat.interval.ms": "500",
    "group.streams.heartbeat.interval.ms": "500",
    "group.streams.min.session.timeout.ms": "6000",
    "group.streams.session.timeout.ms": "6000",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
}
ONE_NODE = {"offsets.topic.replication.factor": "1", "transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1"}
THREE_NODES = {"default.replication.factor": "3", "min.insync.replicas": "2"}


class WordCount:
    """The application's topics, its runs, and the counts that it should produce."""

    def __init__(self, bootstrap: str, directory: Path, stack: ExitStack) -> None:
        self._bootstrap, self._directory, self._stack = bootstrap, directory, stack
        self._rng = random.Random(20261227)
        self._expected: Counter[str] = Counter()
        admin = AdminClient({"bootstrap.servers": bootstrap})
        for future in admin.create_topics([NewTopic(name, PARTITIONS) for name in ("lines", "counts")]).values():
            future.result(60)
        self.committed = self.reader("read_committed")

    def reader(self, isolation_level: str) -> Reader:
        return self._stack.enter_context(closing(Reader(self._bootstrap, "counts", isolation_level)))

    def write(self, lines_count: int) -> None:
        producer = Producer({"bootstrap.servers": self._bootstrap, "enable.idempotence": True})
        for number in range(lines_count):
            words = self._rng.choices(VOCABULARY, k=3)
            self._expected.update(words)
            producer.produce("lines", " ".join(words).encode(), partition=number % PARTITIONS)
        assert producer.flush(60) == 0

    def start(self) -> subprocess.Popen[bytes]:
        arguments = [self._bootstrap, APPLICATION, str(self._directory / "state"), "lines", "counts", str(LINE_MS), "streams"]
        command = java_command(short_run("-Xmx256m"), "WARN", "WordCount", arguments, classes=compiled_classes(WORD_COUNT))
        with (self._directory / "word-count.log").open("ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def catch_up(self, process: subprocess.Popen[bytes]) -> None:
        self.committed.read_until(self._expected.total(), process)

    def finish(self, process: subprocess.Popen[bytes]) -> None:
        self.catch_up(process)
        process.communicate(timeout=60)
        assert process.returncode == 0
        self.committed.read(1.0)
        assert self.committed.counts == {word: list(range(1, count + 1)) for word, count in self._expected.items()}


@pytest.fixture
def stack(absent) -> Iterator[ExitStack]:
    if reason := missing_reason():
        absent(reason)
    with ExitStack() as stack:
        yield stack


def test_counts_are_exact_after_the_application_is_killed(target: str, tmp_path: Path, stack: ExitStack) -> None:
    node = make_node(target, tmp_path / "node", SETTINGS | ONE_NODE)
    node.start()
    stack.callback(node.stop)
    application = WordCount(node.bootstrap, tmp_path, stack)
    application.write(400)

    killed = application.start()
    application.reader("read_uncommitted").read_until(1, killed)
    killed.kill()
    killed.wait()

    application.finish(application.start())


def test_counts_are_exact_after_the_group_coordinator_is_killed(target: str, tmp_path: Path, stack: ExitStack) -> None:
    kinds = dict.fromkeys((1, 2, 3), NodeProcess if target == ODRADEK else KafkaProcess)
    cluster = stack.enter_context(MixedCluster(tmp_path, kinds, SETTINGS | THREE_NODES))
    cluster.wait_until_registered()
    application = WordCount(cluster.bootstrap, tmp_path, stack)
    application.write(50)
    running = application.start()
    application.catch_up(running)
    host, port = cluster.addresses[1].split(":")
    with closing(WireClient(host, int(port))) as client:
        found = client.request(FindCoordinatorRequest(key=APPLICATION), FindCoordinatorResponse, 3)

    cluster.nodes[found.node_id].kill()
    application.write(50)

    application.finish(running)
