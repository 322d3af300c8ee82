"""A replaced machine that is started without `--join` creates a second cluster, and both clusters report that."""

import shutil
from contextlib import closing

import pytest

from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import run_line
from tests.system.integration.cluster.machines import Machines


@pytest.mark.timeout(300)
def test_second_cluster_is_reported_until_its_machine_rejoins(tmp_path):
    with closing(Machines(tmp_path, [f"127.0.0.1:{free_port()}" for _ in range(3)])) as machines:
        machines.serve(0, 1, 2)
        machines.await_health()
        machines.run("topic create orders --partitions 4 --replication-factor 3")
        machines.stop(0)
        shutil.rmtree(machines.data(0).parent)

        machines.start(0, joins=False)

        stray, member, _ = machines.addresses
        wait_until(lambda: "another cluster expects one of its controllers" in machines.output(0))
        wait_until(lambda: "problem: another cluster" in run_line(f"odradek cluster status -b {stray}").out)
        wait_until(lambda: "belong to different clusters" in run_line(f"odradek doctor -b {member}").out)

        machines.stop(0)
        machines.lose_disk(0)
        machines.serve(0)
        machines.await_health()
        assert machines.output(0).count("partition starts empty") == 1
