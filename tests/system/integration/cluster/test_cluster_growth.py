"""However a cluster reaches three nodes, it ends up with three voters and the replication defaults of `up --nodes 3`."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, TopicPartition

from odradek.broker.quorum.stopped_node import read_stored_metadata
from odradek.cli.main import main
from odradek.storage.files.filesystem import RealFileSystem
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.integration.cluster.test_up_cluster import START_S_MAX, running_up

FEW_PARTITIONS = ("--set", "offsets.topic.num.partitions=2")
# The first node lowers this value while it is alone, so the growth has to restore it.
CHOSEN = ("--set", "min.insync.replicas=2")


@pytest.fixture
def run(capsys):
    def run(bootstrap, *words):
        assert main([*words, "-o", "json", "-b", bootstrap]) == 0
        return [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    return run


def create_offsets_topic(bootstrap):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "billing", "log_level": 0})
    consumer.committed([TopicPartition("orders", 0)], timeout=START_S_MAX)
    consumer.close()


def await_redundancy(run, bootstrap, node_ids):
    """Wait until exactly these nodes vote and `cluster status` has no warning, which covers internal topics and the minimum ISR."""

    def state():
        (status,) = run(bootstrap, "cluster", "status")
        return [node["node"] for node in status["nodes"] if "controller" in node["roles"]], status["warnings"]

    wait_until(state, accept=lambda found: found == (node_ids, []))


@pytest.mark.timeout(5 * START_S_MAX)
def test_two_nodes_join_at_the_same_time_and_a_lost_one_is_replaced(tmp_path, run):
    with ExitStack() as stack:

        def up(name, *words):
            return stack.enter_context(
                running_up("--data", str(tmp_path / name), "--port", str(free_port()), *FEW_PARTITIONS, *CHOSEN, *words)
            )

        _, first = up("first")
        create_offsets_topic(first)
        with ThreadPoolExecutor() as pool:
            joined = list(pool.map(lambda name: up(name, "--join", first), ("a", "b")))
        await_redundancy(run, first, [1, 2, 3])
        run(first, "topic", "create", "orders")
        await_redundancy(run, first, [1, 2, 3])
        wait_until(lambda: run(first, "topic", "list"), accept=lambda found: "joining" not in str(found))

        process, address = joined[0]
        (lost,) = [broker["broker"] for broker in run(first, "broker", "list") if broker["address"].endswith(address[address.index(":") :])]
        process.kill()
        up("replacement", "--join", first)
        run(first, "broker", "drain", str(lost), "--yes")
        wait_until(lambda: run(first, "cluster", "status")[0]["nodes"][lost - 1]["state"], accept=lambda state: state.startswith("fenced"))
        run(first, "broker", "remove", str(lost), "--yes")
        await_redundancy(run, first, sorted({1, 2, 3, 4} - {lost}))
        wait_until(
            lambda: read_stored_metadata(RealFileSystem(), str(tmp_path / "first")).image.cluster.controllers,
            accept=lambda controllers: controllers.keys() == {1, 2, 3, 4} - {lost},
        )


@pytest.mark.timeout(5 * START_S_MAX)
def test_two_nodes_are_restarted_as_three(tmp_path, run, monkeypatch):
    options = ("--data", str(tmp_path), "--port", "0", *FEW_PARTITIONS)
    with running_up("--nodes", "2", *options) as (process, bootstrap):
        create_offsets_topic(bootstrap)
        process.terminate()
        process.wait(START_S_MAX)

    # This start is interrupted before it can raise the replication.
    with monkeypatch.context() as patch:
        patch.setattr("odradek.cli.node.up_cluster.ClusterRun.run", lambda _: 0)
        assert main(["up", "--nodes", "3", *options]) == 0

    with running_up("--nodes", "3", *options) as (_, bootstrap):
        await_redundancy(run, bootstrap, [1, 2, 3])
