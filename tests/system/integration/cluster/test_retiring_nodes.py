"""Nodes are retired as the guide describes, and the quorum and the writes continue."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
from confluent_kafka import Producer

from odradek.cli.main import main
from tests.support.metadata_propagation import wait_for_metadata
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.integration.cluster.test_cluster_growth import FEW_PARTITIONS
from tests.system.integration.cluster.test_up_cluster import START_S_MAX, consumed, running_up


@pytest.fixture
def run(capsys):
    def run(bootstrap, line):
        assert main([*line.split(), "-o", "json", "-b", bootstrap]) == 0
        return [json.loads(row) for row in capsys.readouterr().out.splitlines()]

    return run


@pytest.fixture
def up(tmp_path):
    with ExitStack() as stack:

        def up(name, *words, port=None):
            options = ("--data", str(tmp_path / name), "--port", str(free_port() if port is None else port), *FEW_PARTITIONS)
            return stack.enter_context(running_up(*options, *words))

        yield up


def voters(run, bootstrap):
    return sorted(node["node"] for node in run(bootstrap, "quorum describe")[0]["nodes"] if node["role"] != "observer")


def stop(process):
    process.terminate()
    process.wait(START_S_MAX)


@contextmanager
def steady_writes(bootstrap):
    """Write consecutive numbers. The list gets the error of each write, or None."""
    results, is_done = [], threading.Event()

    def write():
        producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, "enable.idempotence": True})
        while not is_done.wait(0.05):
            producer.produce("orders", str(len(results)), on_delivery=lambda error, _: results.append(error))
            assert producer.flush(START_S_MAX) == 0

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            yield results
        finally:
            is_done.set()
        writing.result()


@pytest.mark.slow
@pytest.mark.timeout(5 * START_S_MAX)
def test_all_nodes_are_replaced_under_traffic(run, up):
    """The old nodes have auto-join, so they must not take their votes back."""
    old, first = up("old", "--nodes", "3", port=0)
    run(first, "topic create orders --partitions 3")
    with steady_writes(first) as results:
        joined = [up(name, "--join", first) for name in "abc"]
        new = ",".join(address for _, address in joined)
        run(new, "broker cordon 1 2 3 --yes")
        run(new, "broker drain 1 2 3 --yes")
        assert voters(run, new) == [4, 5, 6]
        stop(old)
        run(new, "broker remove 1 2 3 --yes")
        # Every address that this node was given when it joined is now gone.
        process, address = joined[0]
        stop(process)
        up("a", "--join", first, port=address.rpartition(":")[2])
        run(new, "topic create afterwards")

    assert set(results) == {None}
    assert consumed(new, len(results)) == list(range(len(results)))


@pytest.mark.timeout(5 * START_S_MAX)
def test_only_voter_hands_over_its_vote_and_leaves_no_cordon_for_its_id(run, up):
    old, first = up("old")
    _, second = up("second", "--join", first)
    wait_for_metadata(second)
    run(second, "broker replace 1 2 --dry-run")
    run(second, "broker replace 1 2 --keep-vote --yes")
    assert voters(run, second) == [1]

    run(second, "broker replace 1 2 --cordon --yes")
    assert voters(run, second) == [2]
    assert [broker["cordoned"] for broker in run(second, "broker list")] == [True, False]
    stop(old)
    run(second, "broker remove 1 --yes")
    up("heir", "--join", second, "--set", "node.id=1")

    brokers = wait_until(lambda: run(second, "broker list"), accept=lambda rows: [row["state"] for row in rows] == ["serves"] * 2)
    assert [broker["cordoned"] for broker in brokers] == [False, False]
