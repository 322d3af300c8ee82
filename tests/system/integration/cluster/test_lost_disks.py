"""Three machines with one `--join` list create a cluster, and each gets its id, replicas and vote back after losing its disk."""

import shutil
from contextlib import closing

import pytest

from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.integration.cluster.machines import Machines


def identity(status):
    return status["cluster_id"], {node["address"]: node["node"] for node in status["nodes"]}


@pytest.mark.timeout(300)
def test_machines_with_new_disks_get_their_replicas_back(tmp_path):
    with closing(Machines(tmp_path, [f"127.0.0.1:{free_port()}" for _ in range(3)])) as machines:
        machines.serve(2, 1, 0)
        before = identity(machines.await_health())
        machines.run("topic create orders")
        machines.run("produce orders", b"first\n")

        # Without --join, only the member file leads the first machine to its cluster.
        wait_until(machines.data(0).with_name("data.member").exists)
        machines.kill(0)
        machines.lose_disk(0)
        machines.start(0, joins=False)
        assert "node 1 has lost its data" in machines.outcome(0)
        assert identity(machines.await_health()) == before

        # Nothing is left of the machine, and it had the only replica of a partition.
        machines.run("topic create scratch --partitions 3 --replication-factor 1")
        machines.kill(0)
        shutil.rmtree(machines.data(0).parent)
        machines.start(0)
        assert "had the only replica of partitions of scratch" in machines.outcome(0)
        machines.start(0, "--accept-data-loss")
        assert "serves Kafka clients" in machines.outcome(0)
        assert identity(machines.await_health()) == before
        assert b"first" in (machines.data(0) / "orders-0" / f"{0:020}.log").read_bytes()
