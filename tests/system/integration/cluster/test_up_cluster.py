"""`odradek up --nodes 3` as somebody uses it: one command, a client of others, a node that dies, one Ctrl-C."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from odradek.base.interpreted import interpreted_notice
from odradek.cli.main import main
from odradek.cli.node.port_owner import owner_of
from tests.support.metadata_propagation import wait_for_metadata
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline, wait_until

SERVES = re.compile(r"Odradek serves Kafka clients at (\S+)   ")
START_S_MAX = 60
RECORDS = 50


@contextmanager
def running_up(*arguments: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """The process of `odradek up`, and the addresses that it names once it serves."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    command = [sys.executable, "-m", "odradek", "up", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment) as process:
        try:
            assert process.stdout is not None
            line = process.stdout.readline()
            serves = SERVES.match(line)
            if serves is None:
                process.terminate()
                raise AssertionError(f"not serving: {line!r} {process.communicate(timeout=START_S_MAX)[1]}")
            yield process, serves[1]
        finally:
            # The nodes of a cluster notice and stop by themselves.
            process.kill()


@contextmanager
def cluster(folder: Path, *arguments: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """Three nodes of one command."""
    with running_up("--nodes", "3", "--data", str(folder), *arguments) as running:
        yield running


def produced(bootstrap: str, first: int) -> None:
    """Records with these numbers, acknowledged by all replicas in sync."""
    failures: list[object] = []
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 100, "acks": "all"})
    for number in range(first, first + RECORDS):
        producer.produce("orders", str(number), on_delivery=lambda error, _: failures.append(error) if error is not None else None)
    assert producer.flush(START_S_MAX) == 0
    assert failures == []


def consumed(bootstrap: str, count: int) -> list[int]:
    """The numbers of as many records."""
    configuration = {"bootstrap.servers": bootstrap, "log_level": 0, "group.id": "readers", "auto.offset.reset": "earliest"}
    consumer = Consumer(configuration | {"reconnect.backoff.max.ms": 100})
    consumer.subscribe(["orders"])
    deadline = Deadline()
    numbers: list[int] = []
    while len(numbers) < count:
        assert deadline.is_ahead, f"read {len(numbers)} of {count} records"
        message = consumer.poll(1)
        if message is not None and message.error() is None:
            numbers.append(int(message.value() or b""))
    consumer.close()
    return sorted(numbers)


@pytest.mark.timeout(5 * START_S_MAX)
def test_cluster_of_one_command_outlives_a_node_that_loses_its_data_and_stops_with_one_signal(tmp_path: Path) -> None:
    with cluster(tmp_path / "cluster", "--port", str(free_port())) as (process, bootstrap):
        assert len(bootstrap.split(",")) == 3
        produced(bootstrap, 0)
        killed = owner_of(int(bootstrap.split(",")[1].rpartition(":")[2]))
        assert killed is not None
        os.kill(killed.process_id, signal.SIGSTOP)
        shutil.rmtree(tmp_path / "cluster" / "node-2")
        os.kill(killed.process_id, signal.SIGKILL)
        produced(bootstrap, RECORDS)
        assert consumed(bootstrap, 2 * RECORDS) == list(range(2 * RECORDS))
        assert process.stderr is not None
        if interpreted_notice():
            assert "running interpreted" in process.stderr.readline()
        # The other nodes' warnings can appear between these lines.
        assert any("ERROR node 2 was killed by SIGKILL; restarting it in 0.5 s" in line for line in process.stderr)
        assert any("WARN  node 2 has lost its data: it starts empty" in line for line in process.stderr)
        assert any(f"WARN  node 2 serves at {bootstrap.split(',')[1]} again" in line for line in process.stderr)

        process.send_signal(signal.SIGINT)
        assert process.wait(START_S_MAX) == 0


@pytest.mark.timeout(5 * START_S_MAX)
def test_replica_of_a_hanging_node_is_explained_until_it_has_caught_up(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with cluster(tmp_path / "cluster", "--port", str(free_port())) as (process, bootstrap):
        nodes = bootstrap.split(",")

        def missing() -> list[dict[str, object]]:
            """What the command says of replicas that are not in sync."""
            assert main(["topic", "describe", "orders", "--why", "-o", "json", "-b", nodes[0]]) == 0
            found: list[dict[str, object]] = json.loads(capsys.readouterr().out)["missing"]
            return found

        assert main(["topic", "create", "orders", "--partitions", "1", "-b", nodes[0]]) == 0
        wait_for_metadata(bootstrap)
        capsys.readouterr()
        hanging = owner_of(int(nodes[2].rpartition(":")[2]))
        assert hanging is not None
        os.kill(hanging.process_id, signal.SIGSTOP)
        try:
            explained = wait_until(missing)
            produced(bootstrap, 0)
            (later,) = missing()
        finally:
            os.kill(hanging.process_id, signal.SIGCONT)

        assert [(one["replica"], one["cause"], one["records_behind"]) for one in explained] == [(3, "broker-gone", 0)]
        assert (later["replica"], later["cause"], later["records_behind"]) == (3, "broker-gone", RECORDS)
        assert wait_until(missing, accept=lambda found: not found) == []
        process.terminate()
        assert process.wait(START_S_MAX) == 0


@pytest.mark.timeout(3 * START_S_MAX)
def test_nodes_stop_when_the_process_that_started_them_is_killed(tmp_path: Path) -> None:
    with cluster(tmp_path / "cluster", "--port", "0", "--log-level", "INFO", "--log-format", "json") as (process, _):
        process.kill()
        # Their errors go into one pipe, which ends when the last of them does.
        _, log = process.communicate(timeout=START_S_MAX)

    events = [json.loads(line) for line in log.splitlines()]
    assert {event["source_node"] for event in events if event["message"] == "stopping"} == {1, 2, 3}
