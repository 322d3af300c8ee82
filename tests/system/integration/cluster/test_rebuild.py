"""`odradek cluster rebuild` on real nodes: the survivor serves its records, old members stop, and replacements get their replicas."""

import re
import shutil
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer

from odradek.base.restored_history import is_restored_between
from odradek.cli.node.properties import up_properties
from odradek.config.properties import format_properties
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.shell_line import run_line
from tests.system.integration.cluster.machines import Machines

QUICK_RECOVERY = ("--set", "odradek.unclean.recovery.timeout.ms=1000")
ONE_TRANSACTION_LOG = ("--set", "transaction.state.log.num.partitions=1")


def rebuild(data, options="--yes"):
    return run_line(f"odradek cluster rebuild --data {data} {options}")


def files_in(directory):
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in directory.rglob("*")}


def begin_payment(machines, transactional_id, value):
    producer = Producer({"bootstrap.servers": machines.bootstrap, "transactional.id": transactional_id, "log_level": 0})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("payments", value)
    assert producer.flush(TIMEOUT_S) == 0
    return producer


def next_payment(machines):
    """Read and commit the group's next record, with `read_committed`."""
    settings = {"bootstrap.servers": machines.bootstrap, "group.id": "billing", "auto.offset.reset": "earliest", "log_level": 0}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["payments"])
        record = consumer.poll(TIMEOUT_S)
        consumer.commit(record, asynchronous=False)
        return record.value()


@pytest.mark.timeout(300)
def test_one_of_three_machines_rebuilds_the_cluster(tmp_path):
    with closing(Machines(tmp_path, [f"127.0.0.1:{free_port()}" for _ in range(3)], *QUICK_RECOVERY, *ONE_TRANSACTION_LOG)) as machines:
        machines.serve(0, 1, 2)
        cluster_id = machines.await_health()["cluster_id"]
        machines.run("topic create orders")
        machines.run("produce orders", b"before\n")
        machines.run("topic create payments")
        begin_payment(machines, "shop", b"first").commit_transaction(TIMEOUT_S)
        assert next_payment(machines) == b"first"
        begin_payment(machines, "abandoned", b"never committed")
        survivor = machines.data(2)
        assert "a node is running" in rebuild(survivor).err
        machines.kill(2)
        assert "still accepts connections" in rebuild(survivor).err
        machines.run("produce orders", b"lost\n")
        machines.kill(0, 1)

        before = files_in(survivor)
        assert "partitions in sync: " in rebuild(survivor, "--dry-run").out
        assert "needs confirmation" in rebuild(survivor, "").err
        assert "needs no rebuild" in rebuild(survivor, "--keep 1 --yes").err
        assert files_in(survivor) == before
        snapshot = re.search("wrote (.*)", rebuild(survivor).out)[1]
        assert "needs no rebuild" in rebuild(survivor).err
        machines.serve(2)
        wait_until(lambda: machines.status()["partitions_without_leader"] == 0)

        # The old majority returns, and tries again while the survivor is down.
        for _ in range(2):
            machines.start(0, joins=False)
            machines.start(1)
            for index in (0, 1):
                assert "missed the restore of its cluster, or its rebuild" in machines.outcome(index)
            machines.stop(2)

        machines.serve(2)
        shutil.rmtree(machines.data(0).parent)
        assert rebuild(machines.data(1), f"--snapshot {snapshot} --yes").code == 0
        machines.serve(0, 1)
        assert machines.await_health()["cluster_id"] == cluster_id
        machines.run("produce orders", b"after\n")
        assert machines.run("consume orders -n 2") == "before\nafter\n"
        begin_payment(machines, "shop", b"second").commit_transaction(TIMEOUT_S)
        assert next_payment(machines) == b"second"
        assert len({(machines.data(index) / "orders-0" / f"{0:020}.log").read_bytes() for index in range(3)}) == 1

        machines.stop(1)
        assert "is not from a rebuild that node" in rebuild(machines.data(1), f"--snapshot {snapshot} --yes").err
        _, _, first, *_, last = (machines.data(1) / "orders-0" / "leader-epoch-checkpoint").read_text().splitlines()
        assert is_restored_between(int(first.split()[0]), int(last.split()[0]))


@pytest.mark.timeout(300)
def test_only_voter_cannot_return_after_its_observer_was_rebuilt(tmp_path, monkeypatch):
    with closing(Machines(tmp_path, [f"127.0.0.1:{free_port()}" for _ in range(2)])) as machines:
        machines.serve(0, 1)
        machines.stop(1)
        machines.stop(0)
        assert "node 2 was not a voter" in rebuild(machines.data(1), "--dry-run").out
        file = tmp_path / "server.properties"
        port = int(machines.addresses[1].rpartition(":")[2])
        for node_id, expected in ((7, "belongs to node 2, but node.id is 7"), (2, "wrote ")):
            settings = up_properties(host="127.0.0.1", port=port, data=machines.data(1), file={}, assignments={"node.id": str(node_id)})
            file.write_text(format_properties(settings))
            ran = run_line(f"odradek cluster rebuild -c {file} --yes")
            assert expected in ran.out + ran.err
        machines.serve(1)

        monkeypatch.setattr("odradek.cli.node.peer_history.CHECK_TIMEOUT_S", 60)
        monkeypatch.setattr("odradek.cli.node.up.run_node", lambda *_, **__: 0)
        assert run_line(f"odradek up --data {machines.data(0)} --port 0").code == 0
        machines.stop(1)
        machines.start(0, joins=False)
        assert "or its rebuild" in machines.outcome(0)
