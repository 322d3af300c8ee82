"""The CPU time of three machines for one load, with one node each and with several (`odradek up --nodes K --join`). Needs Linux.

    python -m benchmarks.large_machines [--nodes 4] [--rate 10000] [--linger-ms 5] [--seconds 10] [--runs 3] [--command PATH]

Each machine is a loopback address. One producer writes keyed records of 1 kB with TLS, zstd and acks=all to 36 partitions with three
replicas, and one consumer reads them. All processes share this machine's cores, so the result shows overhead, not scaling.
"""

from __future__ import annotations

import argparse
import json
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, Final

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from benchmarks.brokers.odradek_install import NotMeasurable, installed
from benchmarks.brokers.processes import cpu_s
from odradek.cli.node.security_folder import USER, read_user_password, security_folder_of
from odradek.supervisor.free_ports import free_node_ports

HOSTS: Final = ("127.0.0.11", "127.0.0.12", "127.0.0.13")
TOPIC: Final = "orders"
PARTITIONS: Final = 36
RECORD_BYTES: Final = 1_000
WARM_UP_S: Final = 3
DELAY_S_MAX: Final = 1.5
TICK_S: Final = 0.002
WAIT_S_MAX: Final = 120.0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=4, help="nodes per machine")
    parser.add_argument("--rate", type=int, default=10_000, help="records per second")
    parser.add_argument("--linger-ms", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--command", type=Path, help="an odradek command; default: a compiled install of this checkout")
    options = parser.parse_args()
    command = str(options.command or installed().command)
    totals = []
    for nodes_count in (1, options.nodes):
        with _cluster(command, nodes_count) as (client_settings, process_ids):
            runs = list(_measure(options, client_settings, process_ids))
            before_s = sum(map(cpu_s, process_ids))
            time.sleep(options.seconds)
            idle_s = sum(map(cpu_s, process_ids)) - before_s
        totals.append(statistics.median(map(sum, runs)))
        busiest_s = statistics.median(map(max, runs))
        print(f"{nodes_count * len(HOSTS)} nodes: {totals[-1]:.2f} CPU s, busiest process {busiest_s:.2f} s, without load {idle_s:.2f} s")
    print(f"ratio: {totals[1] / totals[0]:.2f}")
    return 0


@contextmanager
def _cluster(command: str, nodes_count: int) -> Iterator[tuple[dict[str, Any], list[int]]]:
    """Start the machines and create the topic. Yields a client's settings, and the nodes' process ids."""
    port = free_node_ports(nodes_count)
    bootstrap = ",".join(f"{host}:{port}" for host in HOSTS)
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        folder = security_folder_of(Path(directory, HOSTS[0]))
        shared = ["--nodes", str(nodes_count), "--port", str(port), "--join", bootstrap, "--secure", "--secret", str(folder.cluster_secret)]
        process_ids = []
        for host in HOSTS:
            words = [command, "up", "--host", host, "--data", f"{directory}/{host}", "--log-level", "ERROR", *shared]
            process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL))
            stack.callback(process.terminate)
            process_ids.append(process.pid)
            _wait(folder.cluster_secret.exists)
        as_admin = ["-b", bootstrap, "--config", str(folder.properties)]

        def is_complete() -> bool:
            done = subprocess.run([command, "cluster", "status", "-o", "json", *as_admin], capture_output=True, check=False)
            if done.returncode != 0:
                return False
            status = json.loads(done.stdout)
            return [node["state"] for node in status["nodes"]] == ["serves"] * nodes_count * len(HOSTS) and not status["warnings"]

        _wait(is_complete)
        creation = ["kafka-topics", "--create", "--topic", TOPIC, "--partitions", str(PARTITIONS), "--bootstrap-server", bootstrap]
        subprocess.run([command, *creation, "--command-config", str(folder.properties)], capture_output=True, check=True)
        children = [int(word) for pid in process_ids for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
        client_settings = {
            "bootstrap.servers": bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(folder.certificate),
            "sasl.mechanism": "PLAIN",
            "sasl.username": USER,
            "sasl.password": read_user_password(folder),
            "log_level": 0,
        }
        yield client_settings, process_ids if nodes_count == 1 else children


def _measure(options: argparse.Namespace, client_settings: dict[str, Any], process_ids: Sequence[int]) -> Iterator[list[float]]:
    """Yield the CPU seconds of every process, for each run."""
    producer = Producer(client_settings | {"enable.idempotence": True, "compression.type": "zstd", "linger.ms": options.linger_ms})
    with closing(Consumer(client_settings | {"group.id": "readers", "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        _transfer(producer, consumer, options.rate, WARM_UP_S)
        for _ in range(options.runs):
            before = {pid: cpu_s(pid) for pid in process_ids}
            started_s = time.monotonic()
            _transfer(producer, consumer, options.rate, options.seconds)
            if time.monotonic() - started_s > options.seconds + DELAY_S_MAX:
                raise NotMeasurable("the cluster did not keep up: lower --rate, or stop other programs")
            yield [cpu_s(pid) - before[pid] for pid in process_ids]


def _transfer(producer: Producer, consumer: Consumer, rate: int, seconds: int) -> None:
    rng = random.Random(0)
    total = rate * seconds
    sent = received = 0
    started_s = time.monotonic()
    while received < total:
        elapsed_s = time.monotonic() - started_s
        if elapsed_s > seconds + WAIT_S_MAX:
            raise NotMeasurable(f"only {received} of {total} records arrived")
        while sent < min(elapsed_s * rate, total):
            producer.produce(TOPIC, rng.randbytes(RECORD_BYTES // 2).hex(), str(sent))
            sent += 1
        producer.poll(0)
        received += sum(record.error() is None for record in consumer.consume(rate, 0))
        time.sleep(TICK_S)
    producer.flush(WAIT_S_MAX)


def _wait(condition: Callable[[], bool]) -> None:
    deadline_s = time.monotonic() + WAIT_S_MAX
    while not condition():
        if time.monotonic() > deadline_s:
            raise NotMeasurable("the cluster did not start")
        time.sleep(1)


if __name__ == "__main__":
    sys.exit(main())
