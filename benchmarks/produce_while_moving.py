"""Producer latency with and without a throttled replica move, on three nodes of Odradek and of Apache Kafka.

    python -m benchmarks.produce_while_moving [--only odradek|kafka] [--odradek COMMAND] [--runs 2]

Node 1 leads six partitions of 16 MB with two replicas. librdkafka writes 500 records of 1 kB per second to them, with `acks=all`. Then all
followers move from node 2 to node 3 at 10 MB/s, with the settings that `kafka-reassign-partitions --throttle` makes. The leader stays,
because the cost of a leader change depends on the client's backoff. A record's latency runs from the time at which it is due.

Each product first has one unmeasured run. The percentiles are over the records of all other runs. It takes about four minutes.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from confluent_kafka import KafkaError, Producer

from benchmarks.brokers import clusters, odradek_install
from benchmarks.brokers.clusters import ClusterCandidate
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load.restart_load import wait_until
from benchmarks.report import machine
from benchmarks.rolling_restart import is_in_sync
from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.admin.replica_mover import limit_copying
from tests.support import reference_kafka

PARTITIONS: Final = 6
BEFORE: Final = (1, 2)
AFTER: Final = (1, 3)
BACKLOG_RECORDS: Final = 160 * PARTITIONS
BACKLOG_VALUE_BYTES: Final = 100_000
VALUE_BYTES: Final = 1_000
RECORDS_PER_S: Final = 500
THROTTLE_BYTES_PER_S: Final = 10_000_000
SETTLE_S: Final = 2
# With `SETTLE_S` this exceeds the 11 s of quota windows, so that a run is not throttled for the previous one.
BASELINE_S: Final = 10
POLL_S: Final = 0.5
TIMEOUT_S: Final = 60


@dataclass(frozen=True, slots=True)
class Run:
    """The latencies before and during the move, and the duration of the move."""

    baseline_ms: list[float]
    moving_ms: list[float]
    move_s: float


class Writer:
    """`latencies_ms` has the latency of each record by the time at which it was due."""

    def __init__(self, address: str, topic: str) -> None:
        self.latencies_ms: dict[float, float] = {}
        self.stop = threading.Event()
        self._topic = topic
        self._errors: list[KafkaError] = []
        self._producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "linger.ms": 0, "log_level": 0})

    def fill(self) -> None:
        value = os.urandom(BACKLOG_VALUE_BYTES)
        for number in range(BACKLOG_RECORDS):
            self._send(number, value, time.monotonic())
        self._flush()

    def write_until_stopped(self) -> None:
        value = os.urandom(VALUE_BYTES)
        start_s = time.monotonic()
        number = 0
        while not self.stop.is_set():
            due_s = start_s + number / RECORDS_PER_S
            if time.monotonic() < due_s:
                # The shortest timeout that librdkafka sleeps for.
                self._producer.poll(0.001)
            else:
                self._send(number, value, due_s)
                number += 1
        self._flush()

    def between(self, start_s: float, end_s: float) -> list[float]:
        return [latency_ms for due_s, latency_ms in self.latencies_ms.items() if start_s <= due_s < end_s]

    def _send(self, number: int, value: bytes, due_s: float) -> None:
        self._producer.produce(self._topic, value, partition=number % PARTITIONS, on_delivery=partial(self._on_delivery, due_s))

    def _on_delivery(self, due_s: float, error: KafkaError | None, _: object) -> None:
        self.latencies_ms[due_s] = 1_000 * (time.monotonic() - due_s)
        if error is not None:
            self._errors.append(error)

    def _flush(self) -> None:
        if self._producer.flush(TIMEOUT_S) or self._errors:
            raise NotMeasurable(f"records were not acknowledged: {self._errors[:1]}")


async def _run(address: str, topic: str) -> Run:
    async with Admin(address) as admin:
        (await admin.create_topics({topic: NewTopic(assignments=[BEFORE] * PARTITIONS)})).all()
        writer = Writer(address, topic)
        writer.fill()
        os.sync()
        writing = asyncio.create_task(asyncio.to_thread(writer.write_until_stopped))
        try:
            await asyncio.sleep(SETTLE_S + BASELINE_S)
            start_s = time.monotonic()
            await _move(admin, topic)
            end_s = time.monotonic()
        finally:
            writer.stop.set()
            await writing
    return Run(writer.between(start_s - BASELINE_S, start_s), writer.between(start_s, end_s), end_s - start_s)


async def _move(admin: Admin, topic: str) -> None:
    moves = [Move(TopicPartition(topic, index), BEFORE, AFTER) for index in range(PARTITIONS)]
    await limit_copying(admin, moves, clusters.NODE_IDS, THROTTLE_BYTES_PER_S)
    (await admin.reassign_replicas({move.partition: move.after for move in moves})).all()
    deadline_s = time.monotonic() + TIMEOUT_S
    while await admin.reassignments():
        if time.monotonic() > deadline_s:
            raise NotMeasurable(f"the move did not finish within {TIMEOUT_S} s")
        await asyncio.sleep(POLL_S)


def _measure(candidate: ClusterCandidate, runs_count: int) -> list[Run]:
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        cluster = candidate.start(Path(directory))
        try:
            wait_until(lambda: is_in_sync(cluster), "the cluster to start")
            _, *runs = (asyncio.run(_run(cluster.address, f"moved-{number}")) for number in range(1 + runs_count))
        finally:
            cluster.kill()
    return runs


def _row(name: str, runs: Sequence[Run]) -> str:
    baseline = sorted(latency_ms for run in runs for latency_ms in run.baseline_ms)
    moving = sorted(latency_ms for run in runs for latency_ms in run.moving_ms)
    baseline_p99, moving_p99 = (latencies[len(latencies) * 99 // 100] for latencies in (baseline, moving))
    move_s = sum(run.move_s for run in runs) / len(runs)
    return (
        f"| {name} | {baseline_p99:.1f} ms | {moving_p99:.1f} ms | {moving_p99 / baseline_p99:.1f} | {moving[-1]:.0f} ms | {move_s:.0f} s |"
    )


def _candidates(options: argparse.Namespace) -> list[ClusterCandidate]:
    candidates = []
    if options.only != "kafka":
        command = options.odradek or odradek_install.installed(allow_interpreted=False).command
        candidates.append(clusters.odradek_cluster(command.absolute(), None))
    if options.only != "odradek":
        if reason := reference_kafka.missing_reason():
            raise NotMeasurable(reason)
        candidates.append(clusters.kafka_cluster(None))
    return candidates


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.produce_while_moving", description=__doc__)
    parser.add_argument("--only", choices=("odradek", "kafka"), help="measure one product")
    parser.add_argument("--odradek", type=Path, metavar="COMMAND", help="an installed odradek, instead of installing this checkout")
    parser.add_argument("--runs", type=int, choices=range(1, 10), default=2, help="measured runs for each product; default: 2")
    options = parser.parse_args()
    try:
        candidates = _candidates(options)
        print("| | p99 without a move | p99 during the move | ratio | slowest write | move |\n|---|--:|--:|--:|--:|--:|")
        for candidate in candidates:
            print(_row(candidate.name, _measure(candidate, options.runs)), flush=True)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    print(f"\n{machine.description()}; {machine.today()}; runs: {options.runs}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
