"""Reading a topic back from a local S3 server through a broker, beside a plain client that gets the same objects from that server.

    python -m benchmarks.tiered_reading [--megabytes 512] [--rounds 3] [--server versitygw]

The topic is copied to the server, and its segments leave the local disk. Then, in turns, three read all of it:

- the plain client: the library obstore, which the node reads with, gets each object whole, one after the other, and throws it away;
- a bare consumer (`benchmarks.load.batch_reader`), which fetches from the node and looks at nothing but the heads of batches;
- a consumer of librdkafka, which hands every record to Python.

Printed are the bytes a second of each, how much of the plain client's both consumers get, and what a megabyte costs each process. The
floor, 0.8, is for the bare consumer: what a client library does with the records is not the node's. Server, node and consumer share the
processors of one machine, so the ratio is lower than where each has its own. The node keeps 128 MiB of what it has read, so the topic has
to be larger. `tests/support/s3_server.py` says which servers there are.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

import confluent_kafka
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks.brokers.processes import cpu_s
from benchmarks.load.batch_reader import BatchReader
from odradek.buckets.object_bucket import ObjectBucket
from tests.support.odradek_node import OdradekNode
from tests.support.s3_server import SERVERS, RunningServer, ServerFailure, installed_servers, s3_server

TOPIC: Final = "history"
VALUE_BYTES: Final = 100_000
SEGMENT_BYTES: Final = 32 << 20
WAIT_S_MAX: Final = 120.0
FLOOR: Final = 0.8
# Of processor time in a second, by a node that has nothing to do.
IDLE_S_MAX: Final = 0.02
BUCKET: Final = "s3://archive/kafka"
# Segments go to the store, and from the disk, as soon as they can.
HURRIED: Final = {
    "remote.log.manager.task.interval.ms": "200",
    "log.initial.task.delay.ms": "500",
    "log.retention.check.interval.ms": "500",
}


class Reading(NamedTuple):
    """All of the topic, read by one client: bytes a second, and what a megabyte costs each process."""

    rate: float
    server_cpu_ms: float
    node_cpu_ms: float
    client_cpu_ms: float

    def __str__(self) -> str:
        costs = f"server {self.server_cpu_ms:.2f}, node {self.node_cpu_ms:.2f}, client {self.client_cpu_ms:.2f}"
        return f"{self.rate / 1e6:.0f} MB/s (ms of processor time a MB: {costs})"


class Round(NamedTuple):
    plain: Reading
    bare: Reading
    librdkafka: Reading


def fill(node: OdradekNode, count: int) -> int:
    """Write the topic, and wait until all but its last segment is only in the store; how many records are."""
    settings = {
        "remote.storage.enable": "true",
        "internal.segment.bytes": str(SEGMENT_BYTES),
        "retention.ms": "-1",
        "local.retention.bytes": "1",
    }
    admin = AdminClient({"bootstrap.servers": node.bootstrap})
    admin.create_topics([NewTopic(TOPIC, 1, 1, config=settings)])[TOPIC].result()
    producer = confluent_kafka.Producer({"bootstrap.servers": node.bootstrap, "queue.buffering.max.kbytes": 1 << 20})
    for _ in range(count):
        producer.produce(TOPIC, os.urandom(VALUE_BYTES), partition=0)
    producer.flush(WAIT_S_MAX)
    deadline = time.monotonic() + WAIT_S_MAX
    while len(local := list(node.data_directory.glob(f"**/{TOPIC}-0/*.log"))) > 1:
        if time.monotonic() > deadline:
            sys.exit("error: the local segments did not go")
        time.sleep(0.2)
    return int(local[0].stem)


def read_plainly(options: dict[str, str]) -> int:
    """Get whole objects, one after the other; how many bytes they have."""
    bucket = ObjectBucket(BUCKET, options)
    objects = [found for found in bucket.objects() if found.name.endswith(".log") and TOPIC in found.name]
    return sum(len(bucket.read(found.name, 0, found.size)) for found in objects)


def read_barely(bootstrap: str, count: int) -> int:
    """Fetch all batches; how many bytes they have."""
    reader = BatchReader(bootstrap, TOPIC)
    size = 0
    while reader.offset < count:
        size += reader.read()
    reader.close()
    return size


def read_with_librdkafka(bootstrap: str, count: int) -> int:
    """Consume all records; how many bytes their values have."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "readers", "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, 0)])
    deadline, size, received = time.monotonic() + WAIT_S_MAX, 0, 0
    while received < count:
        if time.monotonic() > deadline:
            sys.exit(f"error: {received} of {count} records came in time")
        for message in consumer.consume(100, 0.2):
            value = message.value()
            if message.error() is None and value is not None:
                received += 1
                size += len(value)
    consumer.close()
    return size


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="benchmarks.tiered_reading", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--megabytes", type=int, default=512, help="size of the topic; default: 512")
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    parser.add_argument("--server", choices=list(SERVERS), help="default: the first that is installed")
    options = parser.parse_args()
    server = options.server or next(iter(installed_servers()), "moto_server")
    # A client of S3 would find credentials in them.
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    with tempfile.TemporaryDirectory(prefix="odradek-tiered-") as directory:
        objects = Path(directory) / "objects"
        objects.mkdir()
        try:
            with s3_server(server, objects) as running:
                rounds = _measure(Path(directory), running, options.megabytes * 1_000_000 // VALUE_BYTES, options.rounds)
        except ServerFailure as failure:
            sys.exit(f"error: {failure}")
    for it in rounds:
        print(f"plain client    {it.plain}\nbare consumer   {it.bare}\nlibrdkafka      {it.librdkafka}")
    bare = statistics.median(it.bare.rate / it.plain.rate for it in rounds)
    librdkafka = statistics.median(it.librdkafka.rate / it.plain.rate for it in rounds)
    print(f"{server}: median of the ratios to the plain client: bare consumer {bare:.2f} (floor {FLOOR}), librdkafka {librdkafka:.2f}")
    return 0 if bare >= FLOOR else 1


def _measure(directory: Path, server: RunningServer, count: int, rounds: int) -> list[Round]:
    settings = {
        "remote.log.storage.system.enable": "true",
        "odradek.remote.store.url": BUCKET,
        **{f"rsm.config.{name}": value for name, value in server.address.items()},
    }
    node = OdradekNode(directory, settings | HURRIED)
    node.start()
    try:
        count = fill(node, count)
        # Looking for work all the time would take from what is measured.
        node.stop()
        node = OdradekNode(directory, settings)
        node.start()
        _wait_until_idle(node.process_id)
        read_barely(node.bootstrap, count)
        return [_round(node, server, count) for _ in range(rounds)]
    finally:
        node.stop()


def _wait_until_idle(process_id: int) -> None:
    """A node that has just started still loads what it may need later."""
    deadline = time.monotonic() + WAIT_S_MAX
    spent_s = cpu_s(process_id)
    while time.monotonic() < deadline:
        time.sleep(1)
        before_s, spent_s = spent_s, cpu_s(process_id)
        if spent_s - before_s < IDLE_S_MAX:
            return


def _round(node: OdradekNode, server: RunningServer, count: int) -> Round:
    def measured(read: Callable[[], int]) -> Reading:
        before = cpu_s(server.process_id), cpu_s(node.process_id), time.process_time()
        began = time.monotonic()
        size = read()
        rate = size / (time.monotonic() - began)
        after = cpu_s(server.process_id), cpu_s(node.process_id), time.process_time()
        return Reading(rate, *(1e9 * (end - begin) / size for begin, end in zip(before, after, strict=True)))

    return Round(
        measured(lambda: read_plainly(server.address)),
        measured(lambda: read_barely(node.bootstrap, count)),
        measured(lambda: read_with_librdkafka(node.bootstrap, count)),
    )


if __name__ == "__main__":
    sys.exit(main())
