"""Data directories that start on other machines: as copies of a running cluster, as its forks, and as a restored cluster."""

import re
import shutil
from contextlib import closing

import pytest

from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import run_line
from tests.system.integration.cluster.machines import Machines

QUICK_RECOVERY = ("--set", "odradek.unclean.recovery.timeout.ms=1000")
pytestmark = pytest.mark.timeout(400)


def new_machines(root, count=3):
    root.mkdir()
    return closing(Machines(root, [f"127.0.0.1:{free_port()}" for _ in range(count)], *QUICK_RECOVERY))


def copy_folders(source, target):
    for index in range(len(target.addresses)):
        shutil.copytree(source.data(index), target.data(index))


def fork(data, options=""):
    return run_line(f"odradek cluster fork --data {data} --yes {options}")


def orders_of(machines):
    wait_until(lambda: machines.status()["partitions_without_leader"] == 0)
    return machines.run("consume orders -e").split()


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    """The stopped machines of a cluster with one record."""
    with new_machines(tmp_path_factory.mktemp("cluster") / "original") as machines:
        machines.serve(0, 1, 2)
        machines.await_health()
        machines.run("topic create orders --replication-factor 3")
        machines.run("produce orders", b"before\n")
        for index in range(3):
            machines.stop(index)
        yield machines


@pytest.fixture
def production(backup, tmp_path):
    """The whole cluster has moved to these machines, whose `--join` list is all that leads them to each other."""
    with new_machines(tmp_path / "production") as machines:
        copy_folders(backup, machines)
        machines.serve(0, 1, 2)
        machines.await_health()
        wait_until(machines.status, accept=lambda status: not status["problems"])
        yield machines


def test_copy_stays_out_of_its_cluster_until_it_is_moved_or_forked(production, tmp_path):
    with new_machines(tmp_path / "copies", 2) as copies:
        production.stop(1)
        assert "is not a copy" in fork(production.data(1)).err
        for index in (0, 1):
            shutil.copytree(production.data(1), copies.data(index))
        production.serve(1)
        production.run("produce orders", b"later\n")

        copies.start(0, joins=False)
        assert "is already running elsewhere" in copies.outcome(0)
        copies.start(0, "--join", production.bootstrap, joins=False)
        assert "is already running elsewhere" in copies.outcome(0)

        assert fork(copies.data(0)).code == 0
        copies.start(0, joins=False)
        assert "serves Kafka clients" in copies.outcome(0), copies.output(0)
        copies.bootstrap = copies.addresses[0]
        copies.run("produce orders", b"forked\n")
        assert orders_of(copies) == ["before", "forked"]
        status = copies.status()
        assert status["cluster_id"] != production.status()["cluster_id"]
        assert [node["address"] for node in status["nodes"]] == [copies.bootstrap]
        assert orders_of(production) == ["before", "later"]
        assert production.await_health()["problems"] == []

        # A node that was stopped and then copied has simply moved.
        production.stop(1)
        shutil.rmtree(copies.data(1))
        shutil.copytree(production.data(1), copies.data(1))
        copies.start(1, joins=False)
        assert "serves Kafka clients" in copies.outcome(1), copies.output(1)
        wait_until(production.status, accept=lambda status: copies.addresses[1] in [node["address"] for node in status["nodes"]])


def test_three_copies_become_one_fork_next_to_their_original(production, tmp_path):
    with new_machines(tmp_path / "drill") as drill:
        for index in range(3):
            production.stop(index)
        copy_folders(production, drill)
        production.serve(0, 1, 2)

        snapshot = re.search(r"Copy (\S+) to", fork(drill.data(2), "--keep 1 2 3").out)[1]
        assert "snapshot of a fork" in run_line(f"odradek cluster rebuild --data {drill.data(0)} --snapshot {snapshot} --yes").err
        for index in (0, 1):
            assert fork(drill.data(index), f"--snapshot {snapshot}").code == 0
        drill.serve(0, 1, 2)

        assert drill.await_health()["cluster_id"] != production.status()["cluster_id"]
        drill.run("produce orders", b"drill\n")
        assert orders_of(drill) == ["before", "drill"]
        assert orders_of(production) == ["before"]
        assert production.await_health()["problems"] == []


def test_backups_are_restored_on_machines_with_other_addresses(backup, tmp_path):
    with new_machines(tmp_path / "restored") as restored:
        for index in range(3):
            assert run_line(f"odradek storage restore {backup.data(index)} --data {restored.data(2 - index)} --yes").code == 0

        restored.serve(0, 1, 2)

        restored.await_health()
        restored.run("produce orders", b"after\n")
        assert orders_of(restored) == ["before", "after"]
