"""`odradek up --nodes K --join`, with one loopback address for each machine."""

import sys
from contextlib import closing

import pytest

from odradek.supervisor.free_ports import free_node_ports
from tests.support.polling import wait_until
from tests.support.shell_line import run_line
from tests.system.integration.cluster.machines import Machines

HOSTS = [f"127.0.0.{number}" for number in (11, 12, 13, 14)]


def voting_machines(status):
    return sorted(node["rack"] for node in status["nodes"] if "controller" in node["roles"])


def await_redundancy(machines, hosts):
    machines.await_health()
    status = wait_until(machines.status, accept=lambda found: (voting_machines(found), found["warnings"]) == (hosts, []))
    return {node["address"]: node["node"] for node in status["nodes"]}


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has many loopback addresses")
@pytest.mark.timeout(400)
def test_machine_is_the_unit_of_failure(tmp_path):
    port = free_node_ports(2)
    with closing(Machines(tmp_path, [f"{host}:{port}" for host in HOSTS], "--nodes", "2")) as machines:
        machines.serve(0, 1, 2)
        machines.run("topic create orders --partitions 6")
        node_ids = await_redundancy(machines, HOSTS[:3])
        assert len(node_ids) == 6

        machines.stop(0)
        for partition in range(6):
            machines.run(f"produce orders --partition {partition}", b"record\n")
        machines.lose_disk(0)
        machines.serve(0)
        assert await_redundancy(machines, HOSTS[:3]) == node_ids

        machines.stop(2)
        machines.serve(3)
        assert f"machines: {', '.join(HOSTS[:3])}" in run_line(f"odradek broker drain kafka-9 --yes -b {machines.bootstrap}").err
        wait_until(machines.status, accept=lambda found: len(found["nodes"]) == 8)
        machines.run(f"broker replace {HOSTS[2]} {HOSTS[3]} --yes")
        wait_until(machines.status, accept=lambda found: sum(node["state"].startswith("fenced") for node in found["nodes"]) == 2)
        machines.run(f"broker remove {HOSTS[2]} --yes")
        await_redundancy(machines, [*HOSTS[:2], HOSTS[3]])
        assert machines.run("consume orders -n 6") == "record\n" * 6
