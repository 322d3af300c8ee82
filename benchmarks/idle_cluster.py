"""Five combined nodes with many idle partitions: Odradek and Apache Kafka in turns, as ratios.

    python -m benchmarks.idle_cluster [--partitions 5000] [--rows empty,written] [--runs 3]

Topics have ten partitions with three replicas. In the row `written`, every partition gets one record before the cluster idles, and another
one before each stop, so that every log has to be flushed. One node is stopped while the others run, and is started again. Then all nodes
are stopped together.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from confluent_kafka import KafkaError, Producer

from benchmarks import command, topics
from benchmarks.brokers.clusters import Cluster, ClusterCandidate, cluster_of
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.report.comparison import less
from benchmarks.rows.row import LIBRDKAFKA, ONE_CONNECTION, Row
from benchmarks.rows.table import chosen_rows
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse

NODE_IDS: Final = (1, 2, 3, 4, 5)
PARTITIONS_PER_TOPIC: Final = 10
REPLICAS: Final = 3
SETTLE_S: Final = 15.0
# Long enough to include the checkpoints that are written once a minute.
IDLE_S: Final = 60.0
WAIT_S_MAX: Final = 300.0


def main() -> int:
    return command.run_rows("benchmarks.idle_cluster", __doc__, _add_arguments, _rows)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--partitions", type=int, default=5_000, metavar="N", help="default: 5000")
    parser.add_argument("--rows", metavar="NAME,NAME", help="only these of empty, written")


def _rows(options: argparse.Namespace) -> Sequence[Row]:
    names = [f"idle-{number}" for number in range(max(1, options.partitions // PARTITIONS_PER_TOPIC))]
    rows = [
        Row(
            name=name,
            title=f"Five nodes with {len(names) * PARTITIONS_PER_TOPIC:,} {name} partitions",
            load=load,
            metrics=(less("idle node", "% of a core"), less("stop one", "s"), less("stop all", "s")),
            measure=partial(_measure, names=names, writes=name == "written"),
            starts=True,
        )
        for name, load in (("empty", ONE_CONNECTION), ("written", LIBRDKAFKA))
    ]
    return chosen_rows(options.rows, rows)


def _product(session: Session) -> ClusterCandidate:
    product = cluster_of(session.candidate)
    # Without fixed replicas, the controller places the partitions.
    return replace(product, node_ids=NODE_IDS, copies=0)


def _await_in_sync(cluster: Cluster, partition_count: int) -> None:
    """Wait until every node reports all brokers, and `partition_count` partitions with a full ISR."""
    until = time.monotonic() + WAIT_S_MAX
    for node in cluster.nodes:
        while True:
            with suppress(OSError), closing(node.as_broker().client()) as client:
                metadata = client.request(MetadataRequest(topics=None), MetadataResponse, 12)
                in_sync = sum(len(partition.isr_nodes) == REPLICAS for topic in metadata.topics for partition in topic.partitions)
                if len(metadata.brokers) == len(NODE_IDS) and in_sync == partition_count:
                    break
            if node.as_broker().has_ended or time.monotonic() > until:
                raise NotMeasurable(f"node {node.node_id} does not report a healthy cluster: {node.log.read_text()[-1500:]}")
            time.sleep(0.5)


def _write_everywhere(cluster: Cluster, names: Sequence[str]) -> None:
    errors: list[KafkaError | None] = []
    producer = Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True, "log_level": 0})
    for name in names:
        for index in range(PARTITIONS_PER_TOPIC):
            producer.produce(name, b"x" * 100, partition=index, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(WAIT_S_MAX) or any(errors):
        raise NotMeasurable(f"not every partition accepted a record: {next(filter(None, errors), 'timed out')}")


def _timed_stop(cluster: Cluster, node_ids: Sequence[int]) -> float:
    stopping = [node for node in cluster.nodes if node.node_id in node_ids and node.process is not None]
    started = time.perf_counter()
    for node in stopping:
        assert node.process is not None
        node.process.send_signal(signal.SIGTERM)
    for node in stopping:
        assert node.process is not None
        node.process.wait(WAIT_S_MAX)
        node.process = None
    elapsed_s = time.perf_counter() - started
    for node in stopping:
        if not (node.log.parent / f"data-{node.node_id}" / ".kafka_cleanshutdown").exists():
            raise NotMeasurable(f"node {node.node_id} did not stop cleanly: {node.log.read_text()[-1500:]}")
    return elapsed_s


def _measure(session: Session, *, names: list[str], writes: bool) -> Mapping[str, float]:
    directory = session.directory / session.fresh_name("idle")
    partition_count = len(names) * PARTITIONS_PER_TOPIC
    cluster = _product(session).start(directory)
    try:
        _await_in_sync(cluster, 0)
        for first in range(0, len(names), 100):
            topics.create_topics(cluster, names[first : first + 100], PARTITIONS_PER_TOPIC, replication_factor=REPLICAS)
        _await_in_sync(cluster, partition_count)
        if writes:
            _write_everywhere(cluster, names)
        time.sleep(session.effort.seconds(SETTLE_S))
        cpu_s, started = cluster.cpu_s(), time.perf_counter()
        time.sleep(session.effort.seconds(IDLE_S))
        figures = {"idle node": 100 * (cluster.cpu_s() - cpu_s) / (time.perf_counter() - started) / len(NODE_IDS)}
        if writes:
            _write_everywhere(cluster, names)
        figures["stop one"] = _timed_stop(cluster, NODE_IDS[-1:])
        cluster.start_node(cluster.nodes[-1])
        _await_in_sync(cluster, partition_count)
        if writes:
            _write_everywhere(cluster, names)
        figures["stop all"] = _timed_stop(cluster, NODE_IDS)
        return figures
    finally:
        cluster.kill()
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
