"""Runs the procedures of docs/elasticity.md on real processes: three nodes become five and three again under transactional load."""

import json
import os
import shlex
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from odradek.cli.main import main
from odradek.cli.node.port_owner import owner_of
from odradek.cli.problems import ExitCode
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.integration.cluster.test_up_cluster import START_S_MAX, running_up

PAGE = (Path(__file__).parents[2] / "docs" / "elasticity.md").read_text(encoding="utf-8")
PARTITIONS = 10
SMALL = ["--set", "offsets.topic.num.partitions=3", "--set", "transaction.state.log.num.partitions=3"]


def commands(heading):
    section = PAGE.split(f"## {heading}\n")[1].split("\n## ")[0]
    found = [shlex.split(line, comments=True)[1:] for line in section.splitlines() if line.startswith("    odradek ")]
    assert found
    return found


def write_transactions(bootstrap, stop):
    """Commit two of three transactions, each with a record in every partition. Returns the numbers of the committed ones."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "writer", "log_level": 0, "reconnect.backoff.max.ms": 100})
    producer.init_transactions(START_S_MAX)
    committed, number = [], 0
    while not stop.wait(0.05):
        number += 1
        producer.begin_transaction()
        try:
            for partition in range(PARTITIONS):
                producer.produce("orders", str(number), partition=partition)
            producer.flush(START_S_MAX)
            if number % 3:
                producer.commit_transaction()
                committed.append(number)
                continue
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        producer.abort_transaction()
    return committed


def read_committed(bootstrap):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "log_level": 0, "enable.partition.eof": True})
    consumer.assign([TopicPartition("orders", partition, 0) for partition in range(PARTITIONS)])
    numbers, ended = [[] for _ in range(PARTITIONS)], set()
    while len(ended) < PARTITIONS:
        message = consumer.poll(START_S_MAX)
        if message.error() is None:
            numbers[message.partition()].append(int(message.value()))
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
    consumer.close()
    return numbers


@pytest.mark.slow
@pytest.mark.timeout(8 * START_S_MAX)
def test_procedures_lose_and_duplicate_nothing(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with ExitStack() as stack:
        _, bootstrap = stack.enter_context(running_up("--nodes", "3", "--data", str(tmp_path / "cluster"), "--port", "0", *SMALL))
        joined = []

        def run(*words):
            if words[0] == "up":
                arguments = ("--join", bootstrap, "--data", str(tmp_path / words[4]), "--port", str(free_port()))
                return joined.append(stack.enter_context(running_up(*arguments))[0])
            confirmed = [] if {"list", "create", "status"} & set(words) else ["--yes"]
            code, printed = main([*words, *confirmed, "-o", "json", "-b", bootstrap]), capsys.readouterr()
            assert code == ExitCode.DONE, printed.err
            return [json.loads(line) for line in printed.out.splitlines()]

        def follow(heading):
            for words in commands(heading):
                run(*words)

        def replicas():
            return {broker["broker"]: broker["replicas"] for broker in run("broker", "list")}

        run("topic", "create", "orders", "--partitions", str(PARTITIONS))
        stop = threading.Event()
        writer = stack.enter_context(ThreadPoolExecutor(1)).submit(write_transactions, bootstrap, stop)
        stack.callback(stop.set)

        follow("Grow a cluster")
        wait_until(replicas, accept=lambda found: len(found) == 5 and min(found.values()) >= 5)
        follow("Change a replication factor")
        run("topic", "alter", "orders", "--replication-factor", "3", "--wait")
        follow("Watch and cancel moves")
        follow("Replace a broker")
        wait_until(replicas, accept=lambda found: found[3] == 0)
        run("broker", "uncordon", "3")

        # `up` restarts the node that is killed.
        port = int(bootstrap.split(",")[1].rpartition(":")[2])
        killed = owner_of(port).process_id
        os.kill(killed, signal.SIGKILL)
        wait_until(lambda: owner_of(port), accept=lambda found: found is not None and found.process_id != killed)
        wait_until(lambda: run("broker", "list"), accept=lambda found: all(broker["state"] == "serves" for broker in found))

        *emptying, remove = commands("Shrink a cluster")
        for words in emptying:
            run(*words)
        for process in joined:
            process.terminate()
            assert process.wait(START_S_MAX) == 0
        run(*remove)
        wait_until(replicas, accept=lambda found: list(found) == [1, 2, 3])

        stop.set()
        committed = writer.result()
        assert len(committed) > PARTITIONS
        wait_until(lambda: read_committed(bootstrap), accept=lambda found: found == [committed] * PARTITIONS)
